"""Fig. 6 of Zhang et al. 2022: the covariance of z over training."""

from functools import partial

from stopgrad.lab.ledger.rules import NARROWED, All, Greater, Within
from stopgrad.lab.ledger.schema import SEEDS, Arm, Experiment
from stopgrad.lab.page import traces
from stopgrad.lab.papers.zhang2022.common import SHORT, SIMSIAM
from stopgrad.lab.papers.zhang2022.covariance import correlation

HIGHER = Greater("InfoNCE without r_e", "InfoNCE", "covariance")

FIG6 = Experiment(
    id="zhang2022-fig6",
    section="sections 3.4 and 3.5, Fig. 6",
    title="Covariance over training",
    claim="SimSiam and InfoNCE lower the covariance of z after the first epochs; InfoNCE without r_e keeps "
    "it high.",
    function=correlation,
    picture=partial(
        traces.lines,
        y={"covariance": "covariance of z"},
        see="In the paper, SimSiam and InfoNCE lower the covariance after the first epochs. InfoNCE without "
        f"r<sub>e</sub> does not.<br>{traces.SEE}",
        x=("epoch", "epoch"),
    ),
    quick={"changes": {"epochs": 3}},
    arms=(
        SIMSIAM,
        Arm("InfoNCE", {"method": "infonce"}),
        Arm("InfoNCE without r_e", {"method": "infonce-oe"}),
    ),
    seeds=SEEDS,
    corrected=NARROWED,
    rule=All(Within("SimSiam", "fall", low=0.1), Within("InfoNCE", "fall", low=0.1), HIGHER),
    cost_minutes=15 * SHORT,
)
