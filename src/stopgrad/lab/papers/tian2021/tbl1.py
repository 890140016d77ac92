"""Table 1 of Tian et al. 2021: the optimal linear predictor beside a learned one, trained on `digits`."""

from stopgrad.lab.ledger.rules import All, Greater, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.papers.tian2021.arms import LEARNED, PROBE, SAME

FREQUENCIES = (1, 2, 3, 5)


def _optimal(freq: int, ema: bool) -> Arm:
    # as in the table's caption, which uses the symmetrised right-hand side
    predictor = {"kind": "optimal", "form": "symmetrised", "freq": freq}
    changes = {"method": "optimal-predictor", "predictor": predictor, **({} if ema else SAME)}
    return Arm(f"optimal every {freq}{'' if ema else ', no EMA'}", changes)


TBL1 = Trained(
    id="tian2021-tbl1",
    section="section 1, Table 1",
    title="The optimal predictor every 1, 2, 3 or 5 steps",
    claim="Setting the linear predictor to its optimum, at every step or every few, is far worse than "
    "learning it, with an EMA target and without.",
    arms=(
        LEARNED,
        Arm("learned, no EMA", {"method": "byol-lp", **SAME}),
        *(_optimal(freq, ema) for ema in (True, False) for freq in FREQUENCIES),
    ),
    paper_data="STL-10",
    paper_numbers={
        "learned": {PROBE: 0.7451},
        "learned, no EMA": {PROBE: 0.7285},
        "optimal every 1": {PROBE: 0.4067},
        "optimal every 2": {PROBE: 0.3529},
        "optimal every 3": {PROBE: 0.3460},
        "optimal every 5": {PROBE: 0.3563},
        "optimal every 1, no EMA": {PROBE: 0.3945},
        "optimal every 2, no EMA": {PROBE: 0.3401},
        "optimal every 3, no EMA": {PROBE: 0.3458},
        "optimal every 5, no EMA": {PROBE: 0.3222},
    },
    rule=HoldsIf(
        "the target is an EMA",
        All(
            *(Greater("learned", f"optimal every {freq}", PROBE) for freq in FREQUENCIES),
            *(Greater("learned, no EMA", f"optimal every {freq}, no EMA", PROBE) for freq in FREQUENCIES),
        ),
        All(*(Greater("learned", f"optimal every {freq}", PROBE) for freq in FREQUENCIES)),
    ),
)
