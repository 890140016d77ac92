"""Predictors that learn by gradients, and no predictor."""

from collections.abc import Sequence
from typing import Literal

import torch
from pydantic import Field
from torch import Tensor, nn
from torch.nn.functional import linear

from stopgrad.diagnostics import unit
from stopgrad.methods.predictors.predictor import Predictor, PredictorOptions


class Identity(PredictorOptions):
    """No predictor. Tian et al. 2021, section 2: the linear network then collapses."""

    kind: Literal["identity"] = "identity"

    def build(self, dim: int) -> "IdentityPredictor":
        return IdentityPredictor()

    def equation(self) -> str:
        return "p_v = z_v"


class IdentityPredictor(Predictor):
    """Returns its input."""

    def forward(self, z: Tensor) -> Tensor:
        return z


class Linear(PredictorOptions):
    """p = W_p z (+ b). Source: Tian et al. 2021, Eq. 1 and Table 3."""

    kind: Literal["linear"] = "linear"
    bias: bool = False
    """Add a learned vector b."""
    symmetric: bool = False
    """Keep W_p symmetric by a projection after each step. This equals a gradient step among the symmetric
    matrices, because the projection is linear and orthogonal."""
    init: Literal["default", "xavier", "identity"] = "default"
    """W_p at the start. default: PyTorch's. xavier: uniform by Xavier's rule with b = 0, as Tian et al.'s
    code resets a predictor. identity: p = z, called LPI by Shi et al. (RAFT). W_p cannot start at zero, where
    a cosine loss has no gradient."""

    def build(self, dim: int) -> "LinearPredictor":
        return LinearPredictor(dim, self)

    def equation(self) -> str:
        start = {"default": "", "xavier": " from Xavier's start", "identity": " from I"}[self.init]
        symmetric = ", W_p <- (W_p + W_p^T)/2 after each step" if self.symmetric else ""
        return f"p_v = W_p z_v{' + b' if self.bias else ''}, W_p learned{start}{symmetric}"


class LinearPredictor(Predictor):
    """p = W_p z (+ b)."""

    def __init__(self, dim: int, settings: Linear):
        super().__init__()
        self.symmetric = settings.symmetric
        self.linear = nn.Linear(dim, dim, bias=settings.bias)
        if settings.init == "xavier":
            nn.init.xavier_uniform_(self.linear.weight)
        elif settings.init == "identity":
            nn.init.eye_(self.linear.weight)
        if settings.bias and settings.init != "default":
            nn.init.zeros_(self.linear.bias)
        self.after_step(())

    @property
    def matrix(self) -> Tensor:
        return self.linear.weight

    def forward(self, z: Tensor) -> Tensor:
        return self.linear(z)

    @torch.no_grad()
    def after_step(self, z: Sequence[Tensor], t: Sequence[Tensor] = ()) -> None:
        if self.symmetric:
            weight = self.linear.weight
            weight.copy_((weight + weight.T) / 2)


class Mlp(PredictorOptions):
    """p = W_2 relu(BN(W_1 z)) + b_2. Source: Grill et al. 2020, section 3.2; Chen and He 2021, section 4."""

    kind: Literal["mlp"] = "mlp"
    hidden: int = Field(512, ge=1)
    """Width between the two layers."""
    bn: bool = True
    """Normalise the hidden layer over the batch."""
    affine: bool = True
    """Let that normalisation learn a scale and a shift."""
    bias: bool = True
    """Give the last layer a bias, and without batch normalisation the first one too."""
    symmetric: bool = False
    """Keep W_2 = W_1^T, by averaging the two after each step (Tian et al. 2021, Table 3, their code). With
    fixed batch-norm statistics, the predictor then has a symmetric Jacobian."""

    def build(self, dim: int) -> "MlpPredictor":
        return MlpPredictor(dim, self)

    def equation(self) -> str:
        inner = "BN(W_1 z_v)" if self.bn else f"W_1 z_v{' + b_1' if self.bias else ''}"
        plain = ", BN without scale and shift" if self.bn and not self.affine else ""
        tied = ", W_1 and W_2^T <- (W_1 + W_2^T)/2 after each step" if self.symmetric else ""
        return (
            f"p_v = W_2 relu({inner}){' + b_2' if self.bias else ''}, {self.hidden} hidden units{plain}{tied}"
        )


class MlpPredictor(Predictor):
    """Linear, batch normalisation, ReLU, Linear."""

    def __init__(self, dim: int, settings: Mlp):
        super().__init__()
        self.symmetric = settings.symmetric
        hidden, bn, bias = settings.hidden, settings.bn, settings.bias
        norm = [nn.BatchNorm1d(hidden, affine=settings.affine)] if bn else []
        first = nn.Linear(dim, hidden, bias=bias and not bn)
        self.layers = nn.Sequential(first, *norm, nn.ReLU(inplace=True), nn.Linear(hidden, dim, bias=bias))
        self.after_step(())

    def forward(self, z: Tensor) -> Tensor:
        return self.layers(z)

    @torch.no_grad()
    def after_step(self, z: Sequence[Tensor], t: Sequence[Tensor] = ()) -> None:
        if self.symmetric:
            first, second = self.layers[0], self.layers[-1]
            assert isinstance(first, nn.Linear)
            assert isinstance(second, nn.Linear)
            tied = (first.weight + second.weight.T) / 2
            first.weight.copy_(tied)
            second.weight.copy_(tied.T)


class Bias(PredictorOptions):
    """p = z/||z|| + b. Source: Zhang et al. 2022, section 4, Table 5 and appendix A.8.

    The paper puts an l2 normalisation before its simple predictors, which do not train without it. The
    default does the same. With targets of length 1, b then converges to a multiple of the centre E[z/||z||].
    """

    kind: Literal["bias"] = "bias"
    normalise: bool = True
    """Normalise vectors to length 1 first, as the paper does."""

    def build(self, dim: int) -> "BiasPredictor":
        return BiasPredictor(dim, self)

    def equation(self) -> str:
        return f"p_v = {'z_v/||z_v||' if self.normalise else 'z_v'} + b"


class BiasPredictor(Predictor):
    """Adds a vector that starts at zero."""

    def __init__(self, dim: int, settings: Bias):
        super().__init__()
        self.normalise = settings.normalise
        self.bias = nn.Parameter(torch.zeros(dim))

    def forward(self, z: Tensor) -> Tensor:
        return (unit(z) if self.normalise else z) + self.bias


class TwoFc(PredictorOptions):
    """p = W_2 W_1 z/||z|| + b. Source: Zhang et al. 2022, section 4, Table 5 (FC + FC + Bias).

    It is their MLP without BN and ReLU, so W_1 has no bias. The paper calls it equivalent to one FC layer.
    That is true only if ``hidden`` is at least the width of z, since W_2 W_1 has rank ``hidden`` at most.
    """

    kind: Literal["two-fc"] = "two-fc"
    hidden: int = Field(512, ge=1)
    """Width between the two layers."""
    normalise: bool = True
    """Normalise vectors to length 1 first, as the paper does."""

    def build(self, dim: int) -> "TwoFcPredictor":
        return TwoFcPredictor(dim, self)

    def equation(self) -> str:
        z = "z_v/||z_v||" if self.normalise else "z_v"
        return f"p_v = W_2 W_1 {z} + b, {self.hidden} hidden units"


class TwoFcPredictor(Predictor):
    """Linear without bias, Linear with bias."""

    def __init__(self, dim: int, settings: TwoFc):
        super().__init__()
        self.normalise = settings.normalise
        hidden = settings.hidden
        self.layers = nn.Sequential(nn.Linear(dim, hidden, bias=False), nn.Linear(hidden, dim))

    def forward(self, z: Tensor) -> Tensor:
        return self.layers(unit(z) if self.normalise else z)


class TanhFc(PredictorOptions):
    """One linear layer; tanh keeps its weights in (-1, 1). Source: Zhang et al. 2022, section 4, Table 5."""

    kind: Literal["tanh-fc"] = "tanh-fc"
    reading: Literal["in-place", "reparameterised"] = "in-place"
    """The paper's text has two possible meanings. in-place ("after every iteration"): p = W z, and
    W <- tanh(W) after each step. This also pulls W towards zero: without a gradient, to sqrt(3 / (2 k)) after
    k steps. reparameterised: p = tanh(W) z."""
    normalise: bool = True
    """Normalise vectors to length 1 first, as the paper does."""
    bias: bool = False
    """Add a learned vector b, to which tanh is not applied. The paper does not say whether there is one."""

    def build(self, dim: int) -> "TanhPredictor":
        return TanhPredictor(dim, self)

    def equation(self) -> str:
        z = "z_v/||z_v||" if self.normalise else "z_v"
        b = " + b" if self.bias else ""
        if self.reading == "in-place":
            return f"p_v = W {z}{b}, W <- tanh(W) after each step"
        return f"p_v = tanh(W) {z}{b}"


class TanhPredictor(Predictor):
    """p = W z with W <- tanh(W) after each step, or p = tanh(W) z; see `TanhFc.reading`."""

    def __init__(self, dim: int, settings: TanhFc):
        super().__init__()
        self.normalise, self.in_place = settings.normalise, settings.reading == "in-place"
        self.linear = nn.Linear(dim, dim, bias=settings.bias)

    def forward(self, z: Tensor) -> Tensor:
        weight = self.linear.weight if self.in_place else self.linear.weight.tanh()
        return linear(unit(z) if self.normalise else z, weight, self.linear.bias)

    @torch.no_grad()
    def after_step(self, z: Sequence[Tensor], t: Sequence[Tensor] = ()) -> None:
        if self.in_place:
            self.linear.weight.tanh_()
