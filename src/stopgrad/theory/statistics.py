"""Compute X and X', the statistics of the data that the theory needs, from pairs of views or from images.

For two views x1, x2 of an image, let Sigma_s = E[x x^T] over both views and Sigma_d = E[x1 x2^T] in both
orders. Then X = Sigma_d and X' = Sigma_s - Sigma_d (tian2021, section 2). With u = (x1 + x2) / 2 and
v = (x1 - x2) / 2,

    X' = 2 E[v v^T],   Sigma_s = E[u u^T] + E[v v^T],   X = E[u u^T] - E[v v^T]

So only the sums of u u^T and v v^T are stored. X' has no negative eigenvalue by construction, and it is not a
difference of large numbers. X is such a difference, so for a finite sample it may have small negative
eigenvalues.

The theory uses uncentred moments, because its linear network has no bias. Centred moments, about the mean of
both views, correspond to a network whose bias can follow the mean.

Shapes: B pairs of a batch, n1 values a view (an image is flattened). All sums float64.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
import torch
from torch import Tensor

from stopgrad.data.batches import Batches
from stopgrad.data.sources import Part
from stopgrad.data.views import Views
from stopgrad.errors import UsageError
from stopgrad.theory.domain import check_views, matrix, whole
from stopgrad.theory.linear_algebra import square_root

# Largest number of pairs of views in a batch of `estimate`
TOGETHER = 1024


@dataclass
class ViewMoments:
    """Running sums of pairs of views; they take 2 n1^2 + n1 float64 numbers.

    Merging two `ViewMoments` gives the same result as adding all pairs to one.

    Attributes:
        count: number of pairs added.
        mean: mean of u. (n1,)
        means: sum of (u - mean) (u - mean)^T. (n1, n1)
        gaps: sum of v v^T. (n1, n1)
        centred: whether X and Sigma_s are about the mean of both views.

    Examples:
        >>> moments = ViewMoments.empty(2)
        >>> moments.update(torch.eye(2), torch.eye(2))
        >>> moments.X.tolist(), moments.X_prime.tolist()
        ([[0.5, 0.0], [0.0, 0.5]], [[0.0, 0.0], [0.0, 0.0]])
    """

    count: float
    mean: Tensor
    means: Tensor
    gaps: Tensor
    centred: bool = False

    @classmethod
    def empty(cls, dim: int, *, centred: bool = False) -> Self:
        """Create moments without pairs, for views with ``dim`` values."""
        zeros = torch.zeros(dim, dim, dtype=torch.float64)
        return cls(0.0, zeros[0].clone(), zeros.clone(), zeros, centred)

    @property
    def X(self) -> np.ndarray:
        """Sigma_d, symmetric. (n1, n1)"""
        return self._mean_of(self._u) - self._mean_of(self.gaps)

    @property
    def X_prime(self) -> np.ndarray:
        """Sigma_s - Sigma_d, symmetric, no negative eigenvalue. (n1, n1)"""
        return 2 * self._mean_of(self.gaps)

    @property
    def sigma_s(self) -> np.ndarray:
        """E[x x^T] over both views, symmetric. (n1, n1)"""
        return self._mean_of(self._u) + self._mean_of(self.gaps)

    @torch.no_grad()
    def update(self, x1: Tensor, x2: Tensor) -> None:
        """Add a batch of pairs.

        Args:
            x1, x2: the two views of each image. (B, ...), n1 values a row

        Raises:
            UsageError: if they are not two finite batches of that shape.
        """
        dim = len(self.mean)
        if x1.shape != x2.shape or x1.ndim < 2 or x1.shape[1:].numel() != dim or not len(x1):
            shapes = f"{tuple(x1.shape)} and {tuple(x2.shape)}"
            raise UsageError(f"views: two batches of {dim} values a row are needed, got {shapes}")
        first, second = (x.flatten(1).to(self.mean) for x in (x1, x2))
        if not bool(torch.isfinite(first).all() and torch.isfinite(second).all()):
            raise UsageError("views: not all values are finite")
        u, v = (first + second) / 2, (first - second) / 2
        mean = u.mean(dim=0)
        u -= mean
        self.merge(ViewMoments(float(len(u)), mean, u.T @ u, v.T @ v))

    def merge(self, other: "ViewMoments") -> None:
        """Add the pairs of ``other``; ``centred`` does not change.

        Raises:
            UsageError: if its views have a different number of values.
        """
        if other.mean.shape != self.mean.shape:
            raise UsageError(f"moments: of {len(other.mean)} values a view, these are of {len(self.mean)}")
        if not other.count:
            return
        count = self.count + other.count
        mean = self.mean + (other.mean - self.mean) * (other.count / count)
        self.means = self._about(mean) + other._about(mean)
        self.gaps = self.gaps + other.gaps
        self.count, self.mean = count, mean

    @property
    def _u(self) -> Tensor:
        return self.means if self.centred else self._about(torch.zeros_like(self.mean))

    def _about(self, point: Tensor) -> Tensor:
        """Sum of (u - point) (u - point)^T."""
        away = self.mean - point
        return self.means + self.count * torch.outer(away, away)

    def _mean_of(self, total: Tensor) -> np.ndarray:
        if not self.count:
            raise UsageError("moments: no views seen yet")
        return ((total + total.T) / (2 * self.count)).numpy()


def gaussian_views(X: Any, X_prime: Any, count: int, seed: int) -> tuple[Tensor, Tensor]:
    """Draw independent pairs of Gaussian views whose expected moments are X and X'.

    The views are u + v and u - v, where u has the covariance X + X'/2 and v has X'/2. If X has no negative
    eigenvalue, this is the distribution of x + n1 and x + n2 with Cov(x) = X and Cov(n1) = Cov(n2) = X'.

    Raises UsageError for an argument outside its domain.

    Args:
        X, X_prime: symmetric; X' and 2 X + X' have no negative eigenvalues. (n1, n1)
        count: number of pairs, >= 1.
        seed: seed of NumPy's default generator, >= 0.

    Returns:
        x1 and x2, float64. (count, n1) each
    """
    X, X_prime = (matrix(name, m, symmetric=True) for name, m in (("X", X), ("X_prime", X_prime)))
    check_views(X, X_prime)
    count, random = whole("count", count), np.random.default_rng(seed)
    u, v = (
        torch.from_numpy(random.standard_normal((count, len(X))) @ square_root(half).T)
        for half in (X + X_prime / 2, X_prime / 2)
    )
    return u + v, u - v


def estimate(
    part: Part,
    views: Views,
    *,
    draws: int = 1,
    seed: int = 0,
    centred: bool = False,
    mean: Sequence[float] | None = None,
    std: Sequence[float] | None = None,
) -> ViewMoments:
    """Estimate the moments of images under an augmentation pipeline.

    Raises UsageError if there are no images, or ``draws`` is less than 1.

    Args:
        part: the images, a part of a data set.
        views: how the two views are made; n1 = C * views.size ** 2.
        draws: number of pairs of views drawn from each image, >= 1.
        centred: see `ViewMoments`.
        mean, std: per channel, for images in [0, 1]: the values that training subtracts and divides by
            (``Dataset.mean``, ``Dataset.std``). By default, images are not normalised.

    Returns:
        The moments. If the images do not fill whole batches, each draw leaves out a few of them.
    """
    draws = whole("draws", draws)
    if not len(part):
        raise UsageError("images: empty; give at least one image")
    size = len(part) // -(-len(part) // TOGETHER)
    batches = Batches(part, views, size, seed=seed)
    shift, scale = (torch.tensor(values or [empty])[:, None, None]
                    for values, empty in ((mean, 0.0), (std, 1.0)))  # fmt: skip
    moments = ViewMoments.empty(part.channels * views.size**2, centred=centred)
    try:
        for draw in range(draws):
            for batch in batches.epoch(draw):
                moments.update(*((view - shift) / scale for view in batch.views))
    finally:
        batches.close()
    return moments
