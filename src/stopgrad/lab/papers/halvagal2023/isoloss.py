"""IsoLoss and DirectPred, trained on digits (Halvagal et al. 2023, section 4)."""

from dataclasses import replace
from typing import Any

from stopgrad.lab.ledger.rules import NARROWED, All, Greater, Survives, Tuned
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.papers.tuning import CHOSEN_ON, candidate, validation_knn

PROBE = "linear_probe"

EPS: dict[str, Any] = {"predictor": {"eps": 0.0}}
"""The paper adds nothing to the eigenvalues. Our default is 0.1, the best of Tian et al. 2021, Table 6."""
SAME = {"target": {"kind": "same"}}
"""No EMA: the target is the online network. The stop-gradient stays."""
NO_LOSS = 0.03
"""IsoLoss counts as working without EMA if its accuracy is lower by at most this."""

ARMS = (
    Arm("DirectPred", {"method": "directpred", **EPS}),
    Arm("IsoLoss", {"method": "isoloss", **EPS}),
    Arm("DirectPred, no EMA", {"method": "directpred", **EPS, **SAME}),
    Arm("IsoLoss, no EMA", {"method": "isoloss", **EPS, **SAME}),
)
CLAIM = All(
    Greater("IsoLoss", "DirectPred", PROBE),
    Greater("IsoLoss, no EMA", "DirectPred, no EMA", PROBE),
    Greater("IsoLoss, no EMA", "IsoLoss", PROBE, by=-NO_LOSS),
    Survives("IsoLoss, no EMA"),
)

RATES = (0.1, 0.4, 1.6)
"""Learning rates on photographs beside the scale's 0.025. DirectPred's own recipe has a constant 0.12."""
CHOSEN = {"DirectPred": 0.4, "IsoLoss": 0.4, "DirectPred, no EMA": 0.1, "IsoLoss, no EMA": 0.4}
"""The rates that the first seed chose on `CHOSEN_ON`. Only there, the other `RATES` have no further seeds."""
SEEDS = {"DirectPred": 6, "IsoLoss": 6, "DirectPred, no EMA": 3, "IsoLoss, no EMA": 3}
"""Numbers of seeds on photographs. With EMA, the gap between the methods is smaller."""


def _at_rate(arm: Arm, lr: float) -> Arm:
    changes, seeds = {**arm.changes, "optimizer": {"lr": lr}}, SEEDS[arm.name]
    stored = seeds if lr == CHOSEN[arm.name] else 1
    return candidate(f"{arm.name}, rate {lr}", changes, seeds, stored)


SLOWEST = tuple(replace(arm, seeds=SEEDS[arm.name], seeds_on={CHOSEN_ON: 3}) for arm in ARMS)
FASTER = {arm.name: [_at_rate(arm, lr) for lr in RATES] for arm in ARMS}
CANDIDATES = {name: (name, *(arm.name for arm in arms)) for name, arms in FASTER.items()}

ISOLOSS = Trained(
    id="halvagal2023-isoloss",
    section="section 4, Eq. 17; abstract",
    title="IsoLoss and DirectPred, with and without EMA",
    claim="IsoLoss is better than DirectPred and does without an EMA target. (That it equalises the rates "
    "of modes is part of halvagal2023-thm1 and -thm2.)",
    arms=ARMS,
    arms_at={"photographs": (*SLOWEST, *(arm for arms in FASTER.values() for arm in arms))},
    seeds_at={"photographs": max(SEEDS.values())},
    compared="On both, IsoLoss beats DirectPred. Without EMA, DirectPred learns at a learning rate of 0.025, "
    "but fails at 0.2 on digits, and at 0.4 and 1.6 on CIFAR-10 (docs/papers/halvagal2023.md).",
    rule=CLAIM,
    rule_at={"photographs": Tuned(CANDIDATES, "validation_knn", CLAIM)},
    derived={"validation_knn": validation_knn},
    corrected=f"eps was 0.1, and the paper has none; {NARROWED}; on photographs, both methods had the "
    "same learning rate, and three seeds with EMA were added after three had left that check open; the "
    "rate 1.6 was added because the highest rate had won",
)
