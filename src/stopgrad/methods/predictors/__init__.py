"""Predictors: settings and modules, a file for each family."""

from typing import Annotated

from pydantic import BeforeValidator, Field

from stopgrad.methods.predictors.learned import Bias, Identity, Linear, Mlp, TanhFc, TwoFc
from stopgrad.methods.predictors.optimal import Optimal
from stopgrad.methods.predictors.own import OwnPredictor
from stopgrad.methods.predictors.partitioned import Partitioned
from stopgrad.methods.predictors.predictor import ClosedForm, Predictor
from stopgrad.methods.predictors.spectral import DirectPred, Spectral
from stopgrad.methods.predictors.transformer import Transformer

PredictorSettings = Annotated[
    Identity
    | Linear
    | Mlp
    | Bias
    | TwoFc
    | TanhFc
    | Spectral
    | Partitioned
    | Optimal
    | Transformer
    | OwnPredictor,
    Field(discriminator="kind"),
    BeforeValidator(OwnPredictor.accepted),
]

__all__ = [
    "Bias", "ClosedForm", "DirectPred", "Identity", "Linear", "Mlp", "Optimal", "OwnPredictor", "Partitioned",
    "Predictor", "PredictorSettings", "Spectral", "TanhFc", "Transformer", "TwoFc",
]  # fmt: skip
