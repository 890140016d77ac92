"""IsoLoss and DirectPred, trained on digits (Halvagal et al. 2023, section 4)."""

from typing import Any

from stopgrad.lab.ledger.rules import NARROWED, All, Greater, Survives
from stopgrad.lab.ledger.schema import Arm, Trained

PROBE = "linear_probe"

EPS: dict[str, Any] = {"predictor": {"eps": 0.0}}
"""The paper adds nothing to the eigenvalues. Our default is 0.1, the best of Tian et al. 2021, Table 6."""
SAME = {"target": {"kind": "same"}}
"""No EMA: the target is the online network. The stop-gradient stays."""
NO_LOSS = 0.03
"""IsoLoss counts as working without EMA if its accuracy is lower by at most this."""

ISOLOSS = Trained(
    id="halvagal2023-isoloss",
    section="section 4, Eq. 17; abstract",
    title="IsoLoss and DirectPred, with and without EMA",
    claim="IsoLoss is better than DirectPred and does without an EMA target. (That it equalises the rates "
    "of modes is part of halvagal2023-thm1 and -thm2.)",
    arms=(
        Arm("DirectPred", {"method": "directpred", **EPS}),
        Arm("IsoLoss", {"method": "isoloss", **EPS}),
        Arm("DirectPred, no EMA", {"method": "directpred", **EPS, **SAME}),
        Arm("IsoLoss, no EMA", {"method": "isoloss", **EPS, **SAME}),
    ),
    compared="It holds on both. DirectPred without EMA fails on digits, but not on CIFAR-10. With the "
    "learning rate of CIFAR-10, 0.025 instead of 0.2, it learns on digits too (docs/papers/halvagal2023.md).",
    rule=All(
        Greater("IsoLoss", "DirectPred", PROBE),
        Greater("IsoLoss, no EMA", "DirectPred, no EMA", PROBE),
        Greater("IsoLoss, no EMA", "IsoLoss", PROBE, by=-NO_LOSS),
        Survives("IsoLoss, no EMA"),
    ),
    corrected=f"eps was 0.1, and the paper has none; {NARROWED}",
)
