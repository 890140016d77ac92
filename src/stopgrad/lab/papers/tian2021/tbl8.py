"""Table 8 of Tian et al. 2021: DirectPred in longer training, on `digits`."""

from stopgrad.lab.ledger.rules import NARROWED, All, Greater
from stopgrad.lab.ledger.schema import FULL_SCALES, MINUTES, Arm, Trained
from stopgrad.lab.papers.tian2021.arms import PROBE

# The recipe's 24 epochs replace the paper's 100, and three times as many replace its 300
LENGTHS: dict[str, dict[str, int]] = {"100": {}, "300": {"epochs": 72}}
AT_SCALE = {name: {"epochs": int(name)} for name in LENGTHS}
METHODS = {"learned": "byol-lp", "freq 1": "directpred", "freq 5": "directpred-freq5"}
LONGEST = tuple(
    Arm(f"{name}, 500 epochs", {"method": method, "epochs": 500}) for name, method in METHODS.items()
)


def _long(name: str, method: str, epochs: str) -> Arm:
    return Arm(f"{name}, {epochs} epochs", {"method": method} | LENGTHS[epochs], AT_SCALE[epochs])


TBL8 = Trained(
    id="tian2021-tbl8",
    section="section 4, Table 8",
    title="Longer training, and gradient steps between",
    claim="DirectPred is still better than a learned linear predictor in longer training. With gradient "
    "steps between its updates (freq 5), it is even better. The arms are named by the paper's epochs; we "
    "train 24 for every 100.",
    arms=tuple(_long(name, method, epochs) for epochs in LENGTHS for name, method in METHODS.items()),
    arms_at=dict.fromkeys(FULL_SCALES, LONGEST),
    paper_numbers={
        "learned, 100 epochs": {PROBE: 0.7506},
        "freq 1, 100 epochs": {PROBE: 0.7786},
        "freq 5, 100 epochs": {PROBE: 0.7754},
        "learned, 300 epochs": {PROBE: 0.7525},
        "freq 1, 300 epochs": {PROBE: 0.7877},
        "freq 5, 300 epochs": {PROBE: 0.7990},
        "learned, 500 epochs": {PROBE: 0.7525},
        "freq 1, 500 epochs": {PROBE: 0.7886},
        "freq 5, 500 epochs": {PROBE: 0.8028},
    },
    corrected=NARROWED,
    rule=All(
        *(Greater(f"freq {freq}, 300 epochs", "learned, 300 epochs", PROBE) for freq in (1, 5)),
        Greater("freq 5, 300 epochs", "freq 1, 300 epochs", PROBE),
    ),
    cost_minutes=(15 + 3 * 15) * MINUTES,
)
