"""DirectPred with a separate correlation matrix on each side of random hyperplanes.

Legend: B batch, D width of the projection, n hyperplanes, K = 2n parts (the sides of each), V views.
"""

from collections.abc import Sequence
from typing import Literal

import torch
from pydantic import Field
from torch import Tensor

from stopgrad.methods.precision import at_least_float32, full_precision
from stopgrad.methods.predictors.moments import Moments, Rho, joined
from stopgrad.methods.predictors.predictor import ClosedForm
from stopgrad.methods.predictors.spectral import SpectralRule


class Partitioned(SpectralRule):
    """A linear predictor whose matrix depends on where z lies.

    Source: Tian et al. 2021, section 4, "Feature-dependent W_p". Random hyperplanes through the mean of z
    each split the space in two parts, and every part k has the correlation F_k = E[z z^T | z in k].

    The authors use the mean of each batch. Here the mean is averaged over the steps so far, so that no
    prediction depends on the other images of its batch.
    """

    kind: Literal["partitioned"] = "partitioned"
    partitions: int = Field(6, ge=1)
    """Number of hyperplanes."""
    reading: Literal["code", "text"] = "code"
    """Follow the paper's code or its text, which differ. code: every part has its own W_k, and p is the mean
    of W_k z over the parts that z lies in. text: all share one W_p, computed from the sum of the F_k."""
    rho: Rho = 0.3
    """How much of the averages is kept at each step, or mean for the average over all steps so far."""
    freq: int = Field(1, ge=1)
    """Steps from one computation of the predictor to the next. In between, it learns by gradient steps."""

    def build(self, dim: int) -> "PartitionPredictor":
        return PartitionPredictor(dim, self)

    def equation(self) -> str:
        every = "step" if self.freq == 1 else f"{self.freq} steps"
        if self.reading == "code":
            p, f = f"mean of W_k z_v over the {self.partitions} parts k of z_v, W_k", "F_k"
        else:
            p, f = "W_p z_v, W_p", "sum_k F_k"
        average = "mean over the steps" if self.rho == "mean" else f"moving average of rate {self.rho:g}"
        return (
            f"p_v = {p} = U diag(p_j) U^T every {every}, p_j = {self.formula()}, "
            f"where U diag(s_j) U^T = {f}, F_k = E[z z^T | k] on the sides k of {self.partitions} random "
            f"hyperplanes through E[z], {average}"
        )


class PartitionPredictor(ClosedForm):
    """Averages the correlation F_k of each part k, and computes W_p (D, D) from them, or all W_k (K D, D)."""

    planes: Tensor

    def __init__(self, dim: int, settings: Partitioned):
        parts = 2 * settings.partitions
        moments = Moments(settings.rho, correlations=(parts, dim, dim), shares=(parts,))
        super().__init__(dim, parts * dim if settings.reading == "code" else dim, settings.freq, moments)
        self.settings = settings
        self.centre = Moments(settings.rho, mean=(dim,))
        self.register_buffer("planes", at_least_float32(torch.randn(dim, settings.partitions)))

    def membership(self, z: Tensor) -> Tensor:
        """Whether each vector (B, D) lies in each part, (B, K) of ones and zeros; every row has n ones."""
        with full_precision(z.device):
            mean = self.centre.get_buffer("mean")
            above = (z.detach().to(mean.dtype) - mean) @ self.planes >= 0
        return torch.cat([above, ~above], dim=-1).to(mean.dtype)

    def observe(self, z: Sequence[Tensor], t: Sequence[Tensor]) -> None:
        joint = joined(z)
        self.centre.update(len(joint), joint, mean=joint.sum(dim=0))
        parts = self.membership(joint).to(joint.dtype)
        correlations = torch.stack([(joint * part.unsqueeze(-1)).T @ joint for part in parts.unbind(dim=-1)])
        self.moments.update(len(joint), joint, correlations=correlations, shares=parts.sum(dim=0))

    def part_correlations(self) -> Tensor:
        """Return F_k (K, D, D), which is zero for parts that no vector has been in."""
        shares = self.moments.get_buffer("shares")
        return self.moments.get_buffer("correlations") / shares.clamp(min=1e-12)[:, None, None]

    def forward(self, z: Tensor) -> Tensor:
        p = super().forward(z)
        if self.settings.reading == "text":
            return p
        parts = self.membership(z)
        p = p.unflatten(-1, (parts.shape[-1], -1))
        return (parts.to(p.dtype).unsqueeze(-1) * p).sum(dim=1) / self.settings.partitions

    def solve(self) -> Tensor:
        correlations = self.part_correlations()
        if self.settings.reading == "text":
            return self.settings.weight(correlations.sum(dim=0))
        return self.settings.weight(correlations).flatten(0, 1)
