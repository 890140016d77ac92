"""Predictors: settings and modules, a file for each family."""

from typing import Annotated

from pydantic import Field

from stopgrad.methods.predictors.learned import Bias, Identity, Linear, Mlp, TanhFc, TwoFc
from stopgrad.methods.predictors.optimal import Optimal
from stopgrad.methods.predictors.partitioned import Partitioned
from stopgrad.methods.predictors.predictor import ClosedForm, Predictor
from stopgrad.methods.predictors.spectral import DirectPred, Spectral

PredictorSettings = Annotated[
    Identity | Linear | Mlp | Bias | TwoFc | TanhFc | Spectral | Partitioned | Optimal,
    Field(discriminator="kind"),
]

__all__ = [
    "Bias", "ClosedForm", "DirectPred", "Identity", "Linear", "Mlp", "Optimal", "Partitioned", "Predictor",
    "PredictorSettings", "Spectral", "TanhFc", "TwoFc",
]  # fmt: skip
