"""Section 4 of Zhang et al. 2022: where batch normalisation prevents collapse."""

from functools import partial

from stopgrad.lab.ledger.rules import All, Collapses, HoldsIf, Survives, Within
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.page import arms
from stopgrad.lab.papers.zhang2022.common import NO_BN, PROBE

BEFORE_THE_LOSS = ("l2, BN, MSE", "BN, MSE")
ELSEWHERE = ("BN, l2, MSE", "l2, MSE")

BN = Trained(
    id="zhang2022-bn",
    section="section 4, two important details",
    title="Where batch normalisation prevents collapse",
    claim="Without predictor and stop-gradient, batch normalisation prevents collapse right before the mean "
    "squared error, and not before the l2 normalisation.",
    arms=(
        Arm("BN, l2, MSE", {"method": "simsiam-naive"}),
        Arm("l2, MSE", {"method": "simsiam-naive", **NO_BN}),
        Arm("l2, BN, MSE", {"method": "naive-l2-bn", **NO_BN}),
        Arm("BN, l2, BN, MSE", {"method": "naive-l2-bn"}),
        Arm("BN, MSE", {"method": "simsiam-naive", "distance": "euclidean"}),
    ),
    picture=partial(arms.draw, names=(PROBE, "z.std", "z.effective_rank")),
    rule=HoldsIf(
        "collapse is measured by the spread of z; its standardised dimensions can still all be equal",
        All(*map(Survives, BEFORE_THE_LOSS), *map(Collapses, ELSEWHERE)),
        All(
            *(Within(name, "z.std", low=0.05) for name in BEFORE_THE_LOSS),
            *map(Collapses, ELSEWHERE),
        ),
    ),
)
