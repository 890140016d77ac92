"""Linear BYOL and SimSiam on fixed features, solved instead of trained.

Their fixed points lie on the eigenvectors of Sigma_d Sigma_s^-1, the modes, and training finds those with the
largest eigenvalues (Tian et al. 2021, appendix D, Eq. 103). Sigma_s is the covariance of the features of one
view, Sigma_d that between two views of an image. An eigenvalue is the correlation of its mode between views.

Shapes: N pairs of views, D features, K modes. All is computed in float64 on the CPU.
"""

import math
from dataclasses import dataclass
from typing import Self

import numpy as np
import torch
from torch import Tensor

from stopgrad.errors import UsageError

Array = Tensor | np.ndarray
RIDGE, POWER = 0.05, 2.5
ROUNDING = 1e-12
"""Share of the largest variance below which a direction counts as constant."""


@dataclass(frozen=True)
class Solution:
    """The solved linear map. Call it on features (N, D) to get vectors (N, K), float32.

    Attributes:
        mean: of the first view's features, (D,).
        modes: as columns (D, K), the most correlated first. Without a ridge, each has variance 1.
        correlations: their eigenvalues (K,), above 0 and at most 1.
        power: each mode is weighted by its correlation to this power.
    """

    mean: Tensor
    modes: Tensor
    correlations: Tensor
    power: float

    @property
    def weight(self) -> Tensor:
        """The weighted modes, (D, K). The first has weight 1."""
        return self.modes * (self.correlations / self.correlations[:1]) ** self.power

    def __call__(self, features: Array) -> Tensor:
        """Return the vectors (N, K) of features (N, D), on the CPU."""
        return ((_rows(features, len(self.mean)) - self.mean) @ self.weight).float()


class PairMoments:
    """The means and covariances of two views' features, gathered batch by batch in constant memory.

    Each view is centred by its own mean. Batches are merged as in Chan, Golub and LeVeque 1979, so a large
    mean costs no digits.

    Args:
        width: D.

    Examples:
        >>> moments = PairMoments(4)
        >>> for batch in torch.randn(10, 100, 4):
        ...     moments = moments.add(batch, batch + torch.randn(100, 4))
        >>> moments.solve(width=2)(batch).shape
        torch.Size([100, 2])
    """

    def __init__(self, width: int) -> None:
        self.count = 0.0
        self.means = torch.zeros(2, width, dtype=torch.float64)
        self._sums = torch.zeros(2, width, width, dtype=torch.float64)

    def add(self, first: Array, second: Array, weight: float = 1.0) -> Self:
        """Add the features (N, D) of two views, row i of both of image i. A pair counts ``weight`` times.

        Raises:
            UsageError: if a shape is wrong, a feature is not finite, or the weight is negative.
        """
        if not 0 <= weight < math.inf:
            raise UsageError(f"weight: {weight} must be at least 0, and finite")
        a, b = (_rows(view, self.means.shape[1]) for view in (first, second))
        if len(a) != len(b):
            raise UsageError(f"features: {len(a)} rows of the first view, but {len(b)} of the second")
        means = torch.stack([a.mean(0), b.mean(0)])
        return self._merge(weight * len(a), means, _products(a - means[0], b - means[1]).mul_(weight))

    def merge(self, other: "PairMoments") -> Self:
        """Add all pairs of ``other``; `UsageError` if it has another width."""
        if other.means.shape != self.means.shape:
            raise UsageError(f"merge: widths {self.means.shape[1]} and {other.means.shape[1]} differ")
        return self._merge(other.count, other.means, other._sums)

    def solve(self, ridge: float = RIDGE, power: float = POWER, width: int | None = None) -> Solution:
        """Return the modes whose correlation is positive; constant features get weight 0.

        Args:
            ridge: added to each variance of Sigma_s, as a share of the mean variance. It damps the weak
                directions, whose correlations are mostly chance. 0 is the paper's equation.
            power: see `Solution`. A low power suits kNN with many labels, a high one few labels.
            width: largest K.

        Raises:
            UsageError: if an argument is out of range, or no feature varies.
        """
        if not (0 <= ridge < math.inf and 0 <= power < math.inf and (width is None or width > 0)):
            raise UsageError(
                f"solve: needs ridge >= 0, power >= 0, width >= 1; got {ridge}, {power}, {width}"
            )
        same, different = self._sums / (self.count or 1)
        variances, axes = torch.linalg.eigh(same)
        varies = variances > ROUNDING * max(float(variances[-1]), ROUNDING * float(self.means.square().max()))
        if not varies.any():
            raise UsageError("features: none of them varies; at least two different images are needed")
        whiten = axes[:, varies] / (variances[varies] + ridge * variances[varies].mean()).sqrt()
        values, vectors = torch.linalg.eigh(whiten.T @ different @ whiten)
        kept = (values > ROUNDING).nonzero()[:, 0].flip(0)[:width]
        modes = whiten @ vectors[:, kept]
        signs = modes.gather(0, modes.abs().argmax(0, keepdim=True)).sign()  # eigh leaves them open
        return Solution(self.means[0].clone(), modes * signs, values[kept].clamp(max=1), power)

    def state_dict(self) -> dict[str, Tensor]:
        """Return a copy of the state, for ``torch.save``."""
        count = torch.tensor(self.count, dtype=torch.float64)
        return {"count": count, "means": self.means.clone(), "sums": self._sums.clone()}

    def load_state_dict(self, state: dict[str, Tensor]) -> None:
        """Continue from the result of `state_dict`."""
        self.count = float(state["count"])
        self.means, self._sums = state["means"].clone(), state["sums"].clone()

    def _merge(self, count: float, means: Tensor, sums: Tensor) -> Self:
        if count:
            total, shift = self.count + count, means - self.means
            self._sums.add_(sums).add_(_products(shift[:1], shift[1:]), alpha=self.count * count / total)
            self.means += shift * (count / total)
            self.count = total
        return self


def solve(
    first: Array, second: Array, ridge: float = RIDGE, power: float = POWER, width: int | None = None
) -> Solution:
    """Return the linear map that keeps what two views share, from their features (N, D).

    See `PairMoments.solve` for the other arguments and the errors.

    >>> shared, noise = torch.tensor([1.0, 1, -1, -1]), torch.tensor([9.0, -9, 9, -9])
    >>> first, second = torch.stack([shared, noise], 1), torch.stack([shared, -noise], 1)
    >>> solve(first, second, ridge=0)(first).T
    tensor([[ 1.,  1., -1., -1.]])
    """
    first = _rows(first)
    return PairMoments(first.shape[1]).add(first, second).solve(ridge, power, width)


def leading_axes(rows: Tensor, rank: int, generator: torch.Generator | None = None) -> Tensor:
    """Return at most ``rank`` orthonormal axes (D, R) that span the main components of centred rows (N, D).

    This is subspace iteration (Halko et al. 2011). The solver does not need the axes within the subspace.
    """
    start = torch.randn(len(rows), min(rank, rows.shape[1], len(rows) - 1), generator=generator)
    axes: Tensor = torch.linalg.qr(rows.T @ torch.linalg.qr(rows @ (rows.T @ start)).Q).Q
    return axes


def _products(a: Tensor, b: Tensor) -> Tensor:
    """Return N Sigma_s and N Sigma_d, (2, D, D), of centred features, with two matrix products."""
    shared, apart = (x.T @ x for x in ((a + b) / 2, (a - b) / 2))
    return torch.stack([shared + apart, shared - apart])


def _rows(features: Array, width: int | None = None) -> Tensor:
    rows = features if isinstance(features, Tensor) else torch.from_numpy(np.array(features, np.float64))
    if rows.ndim != 2 or not rows.shape[1] or width not in (None, rows.shape[1]):
        raise UsageError(f"features: expected shape (N, {width or 'D'}), got {tuple(rows.shape)}")
    if not rows.isfinite().all():
        raise UsageError("features: contain NaN or infinity")
    return rows.detach().cpu().double()
