"""Is it the images or the settings? Digits with the settings of `--scale photographs`.

    python benchmarks/same_settings.py

Two methods without EMA end differently on digits and on CIFAR-10. A symmetric predictor collapses only on
CIFAR-10, and DirectPred only on digits. Here they train on digits with the projector, optimizer, batch size
and number of steps of CIFAR-10. If they then end as on CIFAR-10, the settings explain the difference.

The trials are kept in benchmarks/results/same_settings. Delete that folder to train them again. The results
are in docs/papers/tian2021.md and docs/papers/halvagal2023.md.
"""

from typing import Any

from findings import ROOT, completed, table, verdict
from stopgrad.config.parse import merge
from stopgrad.lab.ledger.rules import All, Collapses, Survives
from stopgrad.lab.ledger.scale import SCALES
from stopgrad.lab.ledger.schema import DIGITS, Arm, Trained
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.papers.halvagal2023.isoloss import EPS, SAME
from stopgrad.lab.papers.tian2021.arms import column_arm

STORE = TrialStore(ROOT / "benchmarks/results/same_settings")
SEEDS = (1, 2, 3)
EPOCH = 11
"""Epochs of digits (32 steps each) that are as long as one epoch of CIFAR-10 (351 steps)."""


def as_on_photographs(paper: str) -> dict[str, Any]:
    """Return a paper's settings on photographs, with the images and views of digits."""
    there = SCALES["photographs"].base(paper)
    lengths = {"epochs": EPOCH * there["epochs"], "evaluation": {"every": EPOCH}}
    if "schedule" in there:
        lengths["schedule"] = {"warmup_epochs": EPOCH * there["schedule"]["warmup_epochs"]}
    return merge(there | DIGITS | {"views": "digits", "view_size": 16}, lengths)


SYMMETRIC = Trained(
    id="tian2021-same-settings",
    section="Table 3",
    title="Linear predictors without EMA",
    claim="With the settings of CIFAR-10, a symmetric predictor can collapse on digits. A free one does not.",
    base=as_on_photographs("tian2021"),
    arms=(
        Arm("free", column_arm("no EMA, no bias", False).changes),
        Arm("symmetric", column_arm("no EMA, no bias", True).changes),
    ),
    seeds=SEEDS,
    rule=All(Collapses("symmetric", fraction=0.3), Survives("free")),
)

DIRECTPRED = Trained(
    id="halvagal2023-same-settings",
    section="section 4",
    title="DirectPred without EMA",
    claim="With the settings of CIFAR-10, DirectPred without EMA does not collapse on digits.",
    base={**DIGITS, "method": "directpred", **EPS, **SAME},
    arms=(
        Arm("all settings", as_on_photographs("halvagal2023")),
        Arm("only the learning rate", {"optimizer": as_on_photographs("halvagal2023")["optimizer"]}),
        Arm("only a floor of 0.001", {"predictor": {"floor": 1e-3}}),
    ),
    seeds=SEEDS,
    rule=All(*(Survives("all settings", node=node) for node in ("z", "p"))),
)


def main() -> None:
    for claim in (SYMMETRIC, DIRECTPRED):
        row = completed(claim, STORE)
        print(verdict(row))
        print(table(row, ("z.std", "z.effective_rank", "z.collapsed", "p.collapsed")))


if __name__ == "__main__":
    main()
