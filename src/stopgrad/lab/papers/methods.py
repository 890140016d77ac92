"""Our own claim, which is in no paper: the default recipes learn, and they collapse where they should."""

from stopgrad.lab.ledger.control import STILL
from stopgrad.lab.ledger.rules import After, All, Collapses, Greater, Pooled
from stopgrad.lab.ledger.schema import EPOCHS, FULL_SCALES, Arm, Trained
from stopgrad.lab.papers.raft2021.common import CROWDING_STEPS

PROBE = "linear_probe"
LEARNING = ("directpred", "simsiam", "byol")
COLLAPSING = ("simsiam-np", "simsiam-nosg", "byol-np", "byol-nosg")
COLLAPSE = (
    *(Collapses(method) for method in COLLAPSING),
    *(Greater("untrained", method, PROBE) for method in COLLAPSING),
)
LEARN = tuple(Greater(method, "untrained", PROBE) for method in LEARNING)
"""The rule's accuracies are for digits. On other images a method only has to beat the untrained encoder."""

WITHOUT_EMA = ("simsiam", "simsiam-np", "simsiam-nosg", "byol-nosg")
SHORT = tuple(Arm(method, {"method": method, "epochs": EPOCHS // 4}) for method in WITHOUT_EMA)
"""Two epochs on photographs. Only a slow target delays a collapse."""
ON_PHOTOGRAPHS = All(*LEARN, *(After(CROWDING_STEPS, check) for check in COLLAPSE))

METHODS = Trained(
    id="stopgrad-methods",
    section="in no paper",
    title="The main methods, and the same without a predictor or a stop-gradient",
    claim="DirectPred, SimSiam and BYOL learn. Without a predictor or without a stop-gradient, SimSiam and "
    "BYOL collapse, and end below the untrained encoder.",
    arms=(
        Arm("untrained", {"method": "byol", **STILL}),
        *(Arm(method, {"method": method}) for method in (*LEARNING, "byol-lp", "supervised", *COLLAPSING)),
    ),
    rule=All(
        Pooled(("directpred",), PROBE, low=0.885),
        Pooled(("simsiam",), PROBE, low=0.86),
        Pooled(("byol",), PROBE, low=0.83),
        Pooled(("untrained",), PROBE, low=0.535, high=0.595),
        *COLLAPSE,
    ),
    arms_at={"photographs": SHORT},
    rule_at={
        "photographs": ON_PHOTOGRAPHS,
        **dict.fromkeys(("features", *FULL_SCALES), All(*LEARN, *COLLAPSE)),
    },
    compared="On both, the three methods learn and the four variants collapse on every seed. On CIFAR-10, "
    "these end 0.2 to 5.2 points below the untrained encoder, which three seeds cannot tell from 0. There, "
    "the arms without EMA, SimSiam too, have 2 epochs and the others 8, so the table does not rank methods.",
    corrected="at first, the gaps to the untrained encoder were judged by their means, without intervals",
)
