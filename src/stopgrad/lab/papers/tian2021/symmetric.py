"""Section 3 of Tian et al. 2021: SimSiam with a symmetric linear predictor on ImageNet."""

from stopgrad.lab.ledger.rules import All, Greater, Unreachable, Within
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.papers.tian2021.arms import CRASH, PROBE
from stopgrad.lab.papers.tian2021.tbl9 import TOP5

ARMS = (
    Arm("free", {"method": "simsiam", "predictor": {"kind": "linear"}}),
    Arm("symmetric", {"method": "simsiam", "predictor": {"kind": "linear", "symmetric": True}}),
)

SYMMETRIC = Trained(
    id="tian2021-symmetric",
    section="section 3, beside Table 3",
    title="ImageNet: a symmetric predictor without EMA",
    claim="On ImageNet, SimSiam learns with a free linear predictor. With a symmetric one it stays near "
    "chance, below 1 %.",
    arms=(),
    arms_at={"imagenet": ARMS},
    paper_data="ImageNet",
    paper_numbers={"free": {PROBE: 0.681, TOP5: 0.882}, "symmetric": {PROBE: 0.001, TOP5: 0.005}},
    rule=Unreachable("it needs --scale imagenet; tian2021-tbl3 has these predictors on small images"),
    rule_at={
        "imagenet": All(Greater("free", "symmetric", PROBE, by=CRASH), Within("symmetric", PROBE, high=0.01))
    },
)
