"""Table 2 of Zhang et al. 2022: SimSiam against mirror, naive and symmetric architectures."""

from functools import partial

from stopgrad.lab.ledger.rules import After, All, Collapses, DecisionRule, HoldsIf, Survives
from stopgrad.lab.ledger.schema import EPOCHS, Arm, Trained
from stopgrad.lab.papers.zhang2022.common import LONG_RUN, SIMSIAM, draw_training, reported

VARIANTS = (
    Arm("mirror", {"method": "simsiam-mirror"}),
    Arm("naive", {"method": "simsiam-naive"}),
    Arm("symmetric predictor", {"method": "simsiam-symmetric-predictor"}),
)
SHORT = tuple(Arm(arm.name, {**arm.changes, "epochs": EPOCHS // 3}) for arm in VARIANTS)
"""Two epochs on photographs. SimSiam has to survive six."""


def _claim(short: bool) -> DecisionRule:
    checks = (*(Collapses(arm.name) for arm in VARIANTS), Collapses("symmetric predictor", node="p"))
    mirror, naive, symmetric_z, symmetric_p = (After(LONG_RUN, check) if short else check for check in checks)
    return HoldsIf(
        "we look at the predictor's output p, not at z, when the predictor is on both paths",
        All(Survives("SimSiam"), mirror, naive, symmetric_z),
        All(Survives("SimSiam"), mirror, naive, symmetric_p),
    )


TBL2 = Trained(
    id="zhang2022-tbl2",
    section="section 2.3, Table 2; A.4, Algorithms 1-3, Fig. 7",
    title="SimSiam against mirror, naive and symmetric architectures",
    claim="SimSiam does not collapse. Three variants do: with the gradient on the path without the predictor "
    "(mirror), with no predictor and no stop-gradient (naive), and with the predictor on both paths.",
    arms=(SIMSIAM, *VARIANTS),
    arms_at={"photographs": SHORT},
    paper_data="an unnamed data set",
    paper_numbers={
        "SimSiam": reported(0.6662, False),
        "mirror": reported(0.01, True),
        "naive": reported(0.01, True),
        "symmetric predictor": reported(0.01, True),
    },
    picture=partial(
        draw_training,
        followed=("z.std", "p.std"),
        see="In the paper, all except SimSiam collapse, so that their std goes to 0. With the predictor on "
        "both paths, the loss compares p and not z.",
    ),
    rule=_claim(short=False),
    rule_at={"photographs": _claim(short=True)},
    compared="On both, z of the mirror and naive variants collapses, and only p of the symmetric one.",
    corrected="on photographs, the variants got 2 epochs instead of 6 after a first run of the mirror had "
    "collapsed in its first epoch",
)
