"""Table 7 of Tian et al. 2021: DirectPred with a constant c under the root, trained on `digits`."""

from stopgrad.lab.ledger.rules import All, DecisionRule, Greater, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.papers.tian2021.arms import PROBE

OFFSETS = (0.1, 0.05, -0.05, -0.1)


def _offset(c: float, freq: int) -> Arm:
    # the authors' code clips the value under the root at 1e-4
    predictor = {"eps": 0.0, "offset": c, "floor": 0.01, "freq": freq}
    return Arm(f"c {c:g}, freq {freq}", {"method": "directpred", "predictor": predictor})


def _hurts(freq: int) -> tuple[DecisionRule, ...]:
    """Return the rules that a positive c is worse than a small negative one."""
    return tuple(Greater(f"c -0.05, freq {freq}", f"c {c:g}, freq {freq}", PROBE) for c in OFFSETS[:2])


TBL7 = Trained(
    id="tian2021-tbl7",
    section="section 4, Table 7",
    title="DirectPred: the constant c x freq",
    claim="In p = sqrt(max(s - c, 0)), a positive c hurts, because small modes then collapse. A small "
    "negative c does not hurt.",
    arms=tuple(_offset(c, freq) for freq in (1, 2) for c in OFFSETS),
    paper_data="STL-10",
    paper_numbers={
        "c 0.1, freq 1": {PROBE: 0.4657},
        "c 0.05, freq 1": {PROBE: 0.6531},
        "c -0.05, freq 1": {PROBE: 0.7711},
        "c -0.1, freq 1": {PROBE: 0.7646},
        "c 0.1, freq 2": {PROBE: 0.7501},
        "c 0.05, freq 2": {PROBE: 0.7510},
        "c -0.05, freq 2": {PROBE: 0.7683},
        "c -0.1, freq 2": {PROBE: 0.7631},
    },
    rule=HoldsIf(
        "W_p is set at every step (freq 1)",
        All(*_hurts(1), *_hurts(2)),
        All(*_hurts(1)),
    ),
)
