"""Table 3 of Zhang et al. 2022: the triplet loss without parts of its extra gradient."""

from functools import partial

from stopgrad.lab.ledger.rules import NARROWED, All, Collapses, Greater, Survives
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.page import arms
from stopgrad.lab.papers.zhang2022.common import PROBE, SQRT_WIDTH, reported

TBL3 = Trained(
    id="zhang2022-tbl3",
    section="section 3.2, Table 3",
    title="Triplet loss without o_e, without r_e",
    claim="Of the extra gradient of one random negative, the centre o_e alone prevents collapse; the "
    "residual r_e is noise, and leaving it out is better.",
    arms=(
        Arm("all", {"method": "triplet"}),
        Arm("without r_e", {"method": "triplet-oe"}),
        Arm("without o_e", {"method": "triplet-re"}),
    ),
    paper_data="an unnamed data set",
    paper_numbers={
        "all": reported(0.3621, False, std=0.020 * SQRT_WIDTH, m_o=0.026, m_r=0.99),
        "without r_e": reported(0.4741, False, std=0.02005 * SQRT_WIDTH, m_o=0.026, m_r=0.99),
        "without o_e": reported(0.01, True, std=0.0, m_o=1.0, m_r=0.0),
    },
    picture=partial(arms.draw, names=(PROBE, "z.m_o", "z.std")),
    corrected=NARROWED,
    rule=All(
        Survives("all"),
        Survives("without r_e"),
        Collapses("without o_e"),
        Greater("without r_e", "all", PROBE),
    ),
)
