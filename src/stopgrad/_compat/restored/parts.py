"""Predictors that are created from single arguments instead of their settings."""

from typing import Any

from stopgrad._compat.calls import Function
from stopgrad.methods.predictors.learned import Bias, Linear, Mlp, TanhFc, TanhPredictor, TwoFc
from stopgrad.methods.predictors.partitioned import Partitioned, PartitionPredictor


def bias(new: Function, self: Any, dim: int, normalise: bool = True) -> None:
    """Initialise a `BiasPredictor`."""
    new(self, dim, Bias(normalise=normalise))


def linear(
    new: Function, self: Any, dim: int, bias: bool = False, symmetric: bool = False, init: Any = "default"
) -> None:
    """Initialise a `LinearPredictor`."""
    new(self, dim, Linear(bias=bias, symmetric=symmetric, init=init))


def mlp(
    new: Function,
    self: Any,
    dim: int,
    hidden: int = 512,
    bn: bool = True,
    affine: bool = True,
    bias: bool = True,
    symmetric: bool = False,
) -> None:
    """Initialise an `MlpPredictor`."""
    new(self, dim, Mlp(hidden=hidden, bn=bn, affine=affine, bias=bias, symmetric=symmetric))


def two_fc(new: Function, self: Any, dim: int, hidden: int = 512, normalise: bool = True) -> None:
    """Initialise a `TwoFcPredictor`."""
    new(self, dim, TwoFc(hidden=hidden, normalise=normalise))


class InPlaceTanhPredictor(TanhPredictor):
    """p = W z, with W <- tanh(W) after each step."""

    def __init__(self, dim: int, normalise: bool = True):
        super().__init__(dim, TanhFc(reading="in-place", normalise=normalise))


class TanhWeightPredictor(TanhPredictor):
    """p = tanh(W) z."""

    def __init__(self, dim: int, normalise: bool = True):
        super().__init__(dim, TanhFc(reading="reparameterised", normalise=normalise))


class PartitionMeanPredictor(PartitionPredictor):
    """One matrix for each part."""

    def __init__(self, dim: int, settings: Partitioned):
        super().__init__(dim, settings.but(reading="code"))


class PartitionSumPredictor(PartitionPredictor):
    """One matrix from the sum of the parts' correlations."""

    def __init__(self, dim: int, settings: Partitioned):
        super().__init__(dim, settings.but(reading="text"))
