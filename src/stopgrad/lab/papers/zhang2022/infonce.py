"""Section 3.5 of Zhang et al. 2022: InfoNCE without the residual of its extra gradient."""

from functools import partial

from stopgrad.lab.ledger.rules import NARROWED, All, Greater, Survives, Within
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.page import arms
from stopgrad.lab.papers.zhang2022.common import PROBE

CENTRE_AND_RANK = (
    Survives("InfoNCE"),
    Within("without r_e", "z.m_o", high=0.5),
    Greater("InfoNCE", "without r_e", "z.effective_rank"),
)

INFONCE = Trained(
    id="zhang2022-infonce",
    section="section 3.5; A.7, Eq. 6",
    title="InfoNCE without r_e",
    claim="InfoNCE's o_e is enough to keep the centre small. Without r_e, the dimensions stay correlated "
    "(lower effective rank), and the accuracy is lower.",
    arms=(Arm("InfoNCE", {"method": "infonce"}), Arm("without r_e", {"method": "infonce-oe"})),
    picture=partial(arms.draw, names=(PROBE, "z.m_o", "z.effective_rank")),
    corrected=NARROWED,
    rule=All(*CENTRE_AND_RANK, Greater("InfoNCE", "without r_e", PROBE)),
)
