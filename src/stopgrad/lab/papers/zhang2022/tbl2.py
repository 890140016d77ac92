"""Table 2 of Zhang et al. 2022: SimSiam against mirror, naive and symmetric architectures."""

from functools import partial

from stopgrad.lab.ledger.rules import All, Collapses, HoldsIf, Survives
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.papers.zhang2022.common import SIMSIAM, draw_training, reported

ONE_SIDED = ("mirror", "naive")

TBL2 = Trained(
    id="zhang2022-tbl2",
    section="section 2.3, Table 2; A.4, Algorithms 1-3, Fig. 7",
    title="SimSiam against mirror, naive and symmetric architectures",
    claim="SimSiam does not collapse. Three variants do: with the gradient on the path without the predictor "
    "(mirror), with no predictor and no stop-gradient (naive), and with the predictor on both paths.",
    arms=(
        SIMSIAM,
        Arm("mirror", {"method": "simsiam-mirror"}),
        Arm("naive", {"method": "simsiam-naive"}),
        Arm("symmetric predictor", {"method": "simsiam-symmetric-predictor"}),
    ),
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
    rule=HoldsIf(
        "we look at the predictor's output p, not at z, when the predictor is on both paths",
        All(Survives("SimSiam"), *map(Collapses, (*ONE_SIDED, "symmetric predictor"))),
        All(
            Survives("SimSiam"),
            *map(Collapses, ONE_SIDED),
            Collapses("symmetric predictor", node="p"),
        ),
    ),
)
