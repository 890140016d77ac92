"""Table 3 of Shi et al. 2020: the weight beta of the cross-model loss."""

from stopgrad.lab.ledger.rules import All, Greater, HoldsIf
from stopgrad.lab.ledger.schema import Trained
from stopgrad.lab.papers.raft2021.common import ADAM, ALIGNMENT, PROBE, TABLE, TABLE3, WEIGHTED, WITHOUT

RESTRAINED = tuple(Greater(f"RAFT, none, beta {b:g}", f"BYOL', none, beta {b:g}", ALIGNMENT) for b in WITHOUT)
"""Rules: without a predictor, the views stay further apart with RAFT than with BYOL'."""

TBL3 = Trained(
    id="raft2021-tbl3",
    section="section 4.2, appendix D, Table 3",
    title="The weight beta of the cross-model loss",
    claim="With a predictor RAFT needs both terms: a small beta lets the views agree too well and costs "
    "accuracy, as does a large one with an MLP. Without a predictor RAFT keeps the views further apart than "
    "BYOL' at any beta.",
    base=ADAM,
    arms=tuple(WEIGHTED.values()),
    paper_numbers=TABLE3,
    picture=TABLE,
    rule=HoldsIf(
        "we only look at the runs without a predictor",
        All(
            *RESTRAINED,
            Greater("RAFT, MLP, beta 1", "RAFT, MLP, beta 0.1", PROBE),
            Greater("RAFT, MLP, beta 1", "RAFT, MLP, beta 10", PROBE),
            Greater("RAFT, linear, beta 1", "RAFT, linear, beta 0.1", PROBE),
            Greater("RAFT, MLP, beta 1", "RAFT, MLP, beta 0.1", ALIGNMENT),
            Greater("RAFT, MLP, beta 10", "RAFT, MLP, beta 1", ALIGNMENT),
            Greater("RAFT, linear, beta 1", "RAFT, linear, beta 0.1", ALIGNMENT),
        ),
        All(*RESTRAINED),
    ),
)
