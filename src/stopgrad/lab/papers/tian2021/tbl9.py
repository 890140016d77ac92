"""Table 9 of Tian et al. 2021: DirectPred on ImageNet, tested on `digits`."""

from dataclasses import replace

from stopgrad.lab.ledger.rules import NARROWED, All, Greater, HoldsIf, Unreachable
from stopgrad.lab.ledger.schema import Trained
from stopgrad.lab.papers.tian2021.arms import DIRECTPRED, LEARNED, PROBE, TWO_LAYERS

TOP5 = "linear_probe_top5"
_AS_GOOD = Greater("directpred", "two layers", PROBE, by=-0.01)
_LEADS = (Greater("directpred", "learned", PROBE), Greater("two layers", "learned", PROBE))

TBL9 = Trained(
    id="tian2021-tbl9",
    section="section 4, Table 9",
    title="ImageNet: two layers, one learned, DirectPred",
    claim="On ImageNet DirectPred is at least as good as a learned two-layer predictor, within a point, and "
    "clearly beats a learned linear one.",
    arms=(TWO_LAYERS, LEARNED, DIRECTPRED),
    # after 300 epochs
    paper_numbers={
        "two layers": {PROBE: 0.725, TOP5: 0.908},
        "learned": {PROBE: 0.699, TOP5: 0.896},
        "directpred": {PROBE: 0.724, TOP5: 0.910},
    },
    corrected=f"{NARROWED}; it also counted against DirectPred if it was better than two layers; on "
    "photographs, the number of seeds was raised to 16 after three had left that check open",
    rule=HoldsIf(
        "small images and networks stand in for ImageNet and ResNet-50",
        All(
            *_LEADS,
            _AS_GOOD,
            Unreachable("ImageNet, ResNet-50, 300 epochs of LARS at batch 4096"),
        ),
        All(*_LEADS, _AS_GOOD),
    ),
    compared="On both, DirectPred and two layers clearly beat the learned linear predictor. On digits, "
    "DirectPred is also better than two layers. On CIFAR-10 it is within a point of them, as in the "
    "paper (docs/papers/tian2021.md).",
    # In the first three seeds, DirectPred minus two layers had a standard deviation of 1.2 points. If the
    # true gap is the paper's 0.1, 16 seeds show with a probability of 80 % that it is below 1.
    seeds_at={"photographs": 16},
    arms_at={"photographs": (replace(LEARNED, seeds=3),)},  # it is 6 points behind
    rule_at={"imagenet": All(*_LEADS, _AS_GOOD)},
)
