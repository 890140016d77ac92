"""Losses that keep the dimensions of vectors spread out (large variance) and different (small correlations).

Some have a term for this, others whiten or standardise the vectors over the batch before they compare them.

Legend: B is the batch size, D the width, S the rows of a slice. A query and a key are (B, D) each; row i of
both is from image i.
"""

import math
from typing import ClassVar, Literal

import torch
from pydantic import Field
from torch import Tensor

from stopgrad.diagnostics import unit
from stopgrad.errors import UsageError
from stopgrad.methods.distances.distance import BatchLoss
from stopgrad.methods.distances.pairwise import squared_l2

BATCH_NORM_EPS = 1e-5


def standardised(x: Tensor) -> Tensor:
    """Return the columns of ``x`` (B, D) with mean 0 and variance 1, as batch normalisation without affine.

    The variance is divided by B, and 1e-5 is added to it, so that a constant column becomes zeros.
    """
    variance, mean = torch.var_mean(x, dim=0, correction=0)
    return (x - mean) * (variance + BATCH_NORM_EPS).rsqrt()


def covariance(x: Tensor) -> Tensor:
    """Return the covariance (..., D, D) of rows (..., B, D), divided by B - 1."""
    x = x - x.mean(dim=-2, keepdim=True)
    return x.mT @ x / (x.shape[-2] - 1)


def off_diagonal(matrix: Tensor) -> Tensor:
    """Return a square matrix (D, D) with its diagonal set to zero."""
    return matrix - matrix.diagonal().diag()


def _redundancy(x: Tensor) -> Tensor:
    """Sum of the squared off-diagonal covariances of rows (B, D), divided by D."""
    return off_diagonal(covariance(x)).square().sum() / x.shape[-1]


class Decorrelation(BatchLoss):
    """Penalises covariances between different dimensions: their squares are summed and divided by D.

    The loss is the mean of the query's and the key's, >= 0. It does not compare a query with its key.

    Source: Zhang et al. 2022, section 3.4 and A.6, Algorithm 5, which does not say how to normalise. As
    there, covariances are divided by B - 1.
    """

    kind: Literal["decorrelation"] = "decorrelation"
    normalise: Literal["l2", "batch"] = "batch"
    """How vectors are normalised first. l2 scales each vector to length 1; a full collapse then also has the
    lowest loss. batch gives each dimension mean 0 and variance 1 over the batch: shrinking the vectors does
    not lower the loss, and it can undo a collapse (Fig. 5b)."""

    @property
    def normalises(self) -> bool:  # type: ignore[override]  # depends on a setting here
        """Whether the loss ignores the lengths of the rows."""
        return self.normalise == "l2"

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        normalise = unit if self.normalise == "l2" else standardised
        return (_redundancy(normalise(query)) + _redundancy(normalise(key))) / 2

    def formula(self) -> str:
        how = "l2-normalised" if self.normalise == "l2" else "standardised over the batch"
        return f"d(q, k) = 1/2 sum_{{x = q, k}} sum_{{i != j}} Cov(x)_ij^2 / D, x {how}"


class BarlowTwins(BatchLoss):
    """Brings the cross-correlation matrix C of query and key close to the identity matrix.

    The loss is the sum of (1 - C_ii)^2 plus ``redundancy`` times the sum of C_ij^2, i != j. It is >= 0 and
    grows with D. C is divided by B. Columns are standardised as in the authors' batch normalisation, whose
    1e-5 is not in the paper's Eq. 2. Source: Zbontar et al. 2021, Eqs. 1 and 2.
    """

    kind: Literal["barlow-twins"] = "barlow-twins"
    normalises: ClassVar[bool] = False
    redundancy: float = Field(5e-3, ge=0)
    """Weight of the correlations between different dimensions. It is the paper's lambda: 5e-3 in the text,
    which we follow, and 0.0051 in the authors' code, some versions of which also scale the loss by 0.024."""

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        correlation = standardised(query).T @ standardised(key) / len(query)
        invariance = (1 - correlation.diagonal()).square().sum()
        return invariance + self.redundancy * off_diagonal(correlation).square().sum()

    def formula(self) -> str:
        return (
            f"d(q, k) = sum_i (1 - C_ii)^2 + {self.redundancy:g} sum_{{i != j}} C_ij^2, C the batch's "
            "cross-correlation of q and k"
        )


class VicReg(BatchLoss):
    """Brings the two views together, keeps every dimension spread out, and keeps the dimensions uncorrelated.

    The loss is invariance s(q, k) + variance (v(q) + v(k)) / 2 + covariance (c(q) + c(k)), >= 0:

    - s: squared distance of a query from its key, divided by D, mean over the batch.
    - v: mean over the dimensions of max(0, gamma - sqrt(Var + eps)).
    - c: sum of the squared covariances between different dimensions, divided by D.

    Variances and covariances are divided by B - 1.

    Source: Bardes et al. 2022, Eqs. 1 to 6. Where the text and the authors' code differ we follow the code,
    for which the default weights were chosen. In the text s is not divided by D, and v(q) + v(k) is not
    halved.
    """

    kind: Literal["vicreg"] = "vicreg"
    normalises: ClassVar[bool] = False
    invariance: float = Field(25.0, ge=0)
    """Weight of the distance between the two views."""
    variance: float = Field(25.0, ge=0)
    """Weight of the term that keeps every dimension spread out."""
    covariance: float = Field(1.0, ge=0)
    """Weight of the term that keeps different dimensions uncorrelated."""
    gamma: float = Field(1.0, gt=0)
    """The standard deviation that every dimension should reach."""
    eps: float = Field(1e-4, gt=0)
    """A small number added to variances before their square root is taken, for stability."""

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        invariance = (query - key).square().mean()
        variance = (self._hinge(query) + self._hinge(key)) / 2
        redundancy = _redundancy(query) + _redundancy(key)
        return self.invariance * invariance + self.variance * variance + self.covariance * redundancy

    def formula(self) -> str:
        return (
            f"d(q, k) = {self.invariance:g} ||q - k||^2 / D + {self.variance:g} (v(q) + v(k)) / 2 + "
            f"{self.covariance:g} (c(q) + c(k)), "
            f"v(x) = mean_i max(0, {self.gamma:g} - sqrt(Var(x_i) + {self.eps:g})), "
            "c(x) = sum_{i != j} Cov(x)_ij^2 / D"
        )

    def _hinge(self, x: Tensor) -> Tensor:
        return (self.gamma - (x.var(dim=0) + self.eps).sqrt()).relu().mean()


class WhitenedMse(BatchLoss):
    """W-MSE: squared distance of vectors that are whitened, then l2-normalised; batch mean, in [0, 4].

    Each view is whitened separately: it is centred, then multiplied by the inverse Cholesky factor of the
    covariance (1 - eps) C + eps I, where C is divided by S - 1.

    Source: Ermolov et al. 2021, section 3. The authors' code draws random slices, ``w_iter`` times. Here the
    slices are taken once and in order, since batches are random permutations. If rounding makes the Cholesky
    factor impossible, the loss is NaN.

    Raises on call:
        UsageError: if a slice does not have more rows than dimensions, or if slices do not divide the batch.
    """

    kind: Literal["wmse"] = "wmse"
    normalises: ClassVar[bool] = False
    slice: int | None = Field(None, ge=2)
    """Whiten this many images at a time; null takes the whole batch."""
    eps: float = Field(1e-4, ge=0, lt=1)
    """How much of the identity matrix is mixed into the covariance, as a share. It keeps whitening possible
    when some directions have no variance, if the other variances are around 1. The authors' code has 0 by
    default."""

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        return squared_l2(self.whitened(query), self.whitened(key))

    def whitened(self, x: Tensor) -> Tensor:
        """Return the rows (B, D) with mean 0 and covariance I in every slice, up to the effect of eps."""
        (count, width), rows = x.shape, self.slice or len(x)
        if rows <= width:
            raise UsageError(f"distance.slice: whitening {width} dimensions needs more rows than {rows}")
        if count % rows:
            raise UsageError(f"distance.slice: slices of {rows} rows do not divide the batch of {count}")
        x = x.reshape(-1, rows, width)
        shrunk = (1 - self.eps) * covariance(x) + self.eps * torch.eye(width, dtype=x.dtype, device=x.device)
        factor, failed = torch.linalg.cholesky_ex(shrunk)
        factor = factor.masked_fill((failed > 0)[:, None, None], torch.nan)
        centred = x - x.mean(dim=1, keepdim=True)
        return torch.linalg.solve_triangular(factor, centred.mT, upper=False).mT.reshape(count, width)

    def formula(self) -> str:
        where = "the batch" if self.slice is None else f"each slice of {self.slice} rows"
        return (
            f"d(q, k) = || Wq/||Wq|| - Wk/||Wk|| ||^2, Wx centred x times the inverse Cholesky factor of "
            f"{1 - self.eps:g} Cov(x) + {self.eps:g} I over {where}"
        )


class StandardisedMse(BatchLoss):
    """Half the squared distance of vectors that are l2-normalised and then standardised over the batch.

    It is divided by D, in [0, 2], and equals 1 minus the correlation of query and key over the batch, mean
    over the dimensions. Batch normalisation comes after l2 normalisation, directly before the squared
    distance. It removes the centre from the loss: shifting all l2-normalised queries changes nothing.

    Source: Zhang et al. 2022, section 4, which gives no formula or code. The division by D is ours. The
    l2-normalised vectors are multiplied by sqrt(D) before they are standardised. Their variances are then
    near 1, so that the 1e-5 of `standardised` stays small at any width.
    """

    kind: Literal["standardised"] = "standardised"

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        scale = math.sqrt(query.shape[-1])
        return 0.5 * (standardised(scale * unit(query)) - standardised(scale * unit(key))).square().mean()

    def formula(self) -> str:
        return "d(q, k) = 1/(2 D) || BN(q/||q||) - BN(k/||k||) ||^2, BN standardising over the batch"
