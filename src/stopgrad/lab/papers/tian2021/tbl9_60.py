"""Table 9 of Tian et al. 2021, the columns of 60 epochs: the recipe ``directpred-60`` on ImageNet."""

from stopgrad.lab.ledger.rules import Unreachable
from stopgrad.lab.ledger.schema import Trained
from stopgrad.lab.papers.tian2021.arms import PROBE
from stopgrad.lab.papers.tian2021.tbl9 import TBL9, TOP5

TBL9_60 = Trained(
    id="tian2021-tbl9-60",
    section="section 4, Table 9, 60 epochs",
    title="ImageNet in 60 epochs, with SGD and an asymmetric loss",
    claim="After 60 epochs of SGD on ImageNet, with only one view as the target, DirectPred is within a "
    "point of a learned two-layer predictor, and both beat a learned linear one.",
    arms=(),
    arms_at={"imagenet": TBL9.arms},
    paper_data="ImageNet",
    paper_numbers={
        "two layers": {PROBE: 0.647, TOP5: 0.858},
        "learned": {PROBE: 0.594, TOP5: 0.823},
        "directpred": {PROBE: 0.644, TOP5: 0.858},
    },
    rule=Unreachable("it needs --scale imagenet; tian2021-tbl9 has these predictors on small images"),
    rule_at={"imagenet": TBL9.rule_at["imagenet"]},
)
