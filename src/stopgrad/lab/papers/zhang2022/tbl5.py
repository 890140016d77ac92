"""Table 5 of Zhang et al. 2022: simpler predictors."""

from stopgrad.lab.ledger.rules import (
    NARROWED,
    All,
    DecisionRule,
    Greater,
    HoldsIf,
    Indistinguishable,
    Survives,
)
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.papers.zhang2022.common import NO_BN, PROBE, reported

SIMPLER = ("two FC", "one FC, tanh")


def _claim(bias: str) -> DecisionRule:
    """Return the rule for the whole claim, with this arm for the predictor that is only a bias."""
    return All(
        *map(Survives, (*SIMPLER, bias)),
        *(Indistinguishable("MLP", simpler, PROBE, margin=0.05) for simpler in SIMPLER),
        *(Greater(better, bias, PROBE) for better in ("MLP", *SIMPLER)),
    )


TBL5 = Trained(
    id="zhang2022-tbl5",
    section="section 4, Table 5",
    title="Simpler predictors: two linear layers, one with tanh, or only a bias",
    claim="For l2-normalised z, a predictor of two linear layers, or of one with tanh on its weights, is "
    "nearly as good as the MLP. A predictor that is only a bias prevents collapse, but is worse.",
    arms=(
        Arm("MLP", {"method": "simsiam"}),
        Arm("two FC", {"method": "simsiam-two-fc"}),
        Arm("one FC, tanh", {"method": "simsiam-tanh-fc"}),
        Arm(
            "one FC, tanh(W)",
            {"method": "simsiam-tanh-fc", "predictor": {"kind": "tanh-fc", "reading": "reparameterised"}},
        ),
        Arm("bias", {"method": "simsiam-bias"}),
        Arm("bias, no final BN", {"method": "simsiam-bias", **NO_BN}),
    ),
    paper_numbers={
        "MLP": reported(0.669, False),
        "two FC": reported(0.667, False),
        "one FC, tanh": reported(0.6482, False),
        "bias": reported(0.4982, False),
    },
    compared="Both agree. Two linear layers reach the MLP, and a bias prevents collapse. One layer with tanh "
    "loses most of its rank and is worse than the bias, unlike in the paper (docs/papers/zhang2022.md).",
    corrected=NARROWED,
    rule=HoldsIf(
        "z ends without batch normalisation where the predictor is a bias",
        _claim("bias"),
        _claim("bias, no final BN"),
    ),
    tried="Two readings of tanh. Two linear layers reach the MLP, and a bias prevents collapse. "
    "One layer with tanh is 19 points worse than the MLP, and worse than the bias. Not tried: longer runs.",
)
