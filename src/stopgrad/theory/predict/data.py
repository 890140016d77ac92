"""The data as modes, which are the common eigenvectors of Sigma_d and Sigma_s.

Shapes: n modes, n1 inputs.
"""

from dataclasses import dataclass
from typing import Any, Protocol

import numpy as np

from stopgrad.errors import UsageError
from stopgrad.theory.domain import NONNEGATIVE, POSITIVE, REAL, ROUNDING, check_views, matrix, number, reals
from stopgrad.theory.linear_algebra import joint_eigenbasis


class HasMoments(Protocol):
    """Data statistics as matrices, such as `stopgrad.theory.statistics.ViewMoments`."""

    @property
    def X(self) -> Any:
        """Sigma_d = E[x1 x2^T]. (n1, n1)"""

    @property
    def X_prime(self) -> Any:
        """Sigma_s - Sigma_d. (n1, n1)"""


@dataclass(frozen=True, eq=False)
class DataStatistics:
    """Eigenvalues of data whose Sigma_d and Sigma_s commute.

    Raises UsageError for values outside the ranges below.

    Attributes:
        l_d: eigenvalues of Sigma_d = E[x1 x2^T], what two views of an image share. (n,)
        l_s: eigenvalues of Sigma_s = E[x x^T] of single views; > 0 and >= |l_d|. (n,)
        dropped: share of the matrices that was left out, because it is not diagonal in the joint eigenbasis.
    """

    l_d: Any
    l_s: Any
    dropped: float = 0.0

    def __post_init__(self) -> None:
        l_d = reals("l_d", self.l_d, REAL).reshape(-1).numpy()
        l_s = reals("l_s", self.l_s, POSITIVE).reshape(-1).numpy()
        if l_d.shape != l_s.shape:
            raise UsageError(f"l_d: has {len(l_d)} values, l_s has {len(l_s)}")
        if (np.abs(l_d) > (1 + ROUNDING) * l_s).any():
            raise UsageError("l_d: must not exceed l_s, two views agree no better than one with itself")
        object.__setattr__(self, "l_d", l_d)
        object.__setattr__(self, "l_s", np.where(l_s - l_d < ROUNDING * l_s, l_d, l_s))


def joint_modes(X: Any, X_prime: Any, tolerance: float = ROUNDING) -> tuple[DataStatistics, np.ndarray]:
    """Compute modes from matrices, in descending order of l_d / l_s, without those that never vary.

    Raises UsageError if no two views can have these matrices, or if they need a larger ``tolerance``.

    Args:
        X: E[x1 x2^T], symmetric. (n1, n1)
        X_prime: covariance of the views of one image, symmetric, no negative eigenvalue. (n1, n1)
        tolerance: largest share (Frobenius norm) of either matrix that may be dropped because it is not
            diagonal in the joint eigenbasis, in [0, 1]. Estimates from a sample never commute exactly.

    Returns:
        The modes, and their directions as columns. (n1, n)
    """
    share = number("tolerance", tolerance, NONNEGATIVE)
    if share > 1:
        raise UsageError(f"tolerance: {share:g} is outside its domain [0, 1]")
    *varying, within = _varying(X, X_prime)
    found, vectors = _decoupled(*varying)
    if found.dropped > share:
        raise UsageError(
            f"X_prime: does not commute with X, {found.dropped:.3g} of them is off the joint eigenbasis; "
            f"tolerance allows {share:g}"
        )
    return found, within @ vectors


def modes_or_matrices(statistics: Any) -> DataStatistics | tuple[np.ndarray, np.ndarray]:
    """Return modes, or, if X and X' do not commute, both within the directions that vary, (n, n) each."""
    if isinstance(statistics, DataStatistics):
        return statistics
    if not (hasattr(statistics, "X") and hasattr(statistics, "X_prime")):
        raise UsageError(
            "statistics: DataStatistics, or an object with the matrices X and X_prime, is needed"
        )
    X, X_prime, _ = _varying(statistics.X, statistics.X_prime)
    found, _ = _decoupled(X, X_prime)
    return found if found.dropped <= ROUNDING else (X, X_prime)


def _varying(X: Any, X_prime: Any) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Validate both matrices and project them onto the directions in which the data vary.

    The third result is these directions, (n1, n).
    """
    X, X_prime = (matrix(name, m, symmetric=True) for name, m in (("X", X), ("X_prime", X_prime)))
    check_views(X, X_prime)
    values, vectors = np.linalg.eigh(X + X_prime)
    kept = vectors[:, values > ROUNDING * values[-1]]
    if values[-1] <= 0:
        raise UsageError("X: with X_prime it is 0, the data do not vary")
    return kept.T @ X @ kept, kept.T @ X_prime @ kept, kept


def _decoupled(X: np.ndarray, X_prime: np.ndarray) -> tuple[DataStatistics, np.ndarray]:
    """Return the modes from both diagonals in the joint eigenbasis, or in one near to it, and its vectors."""
    sigma_s = X + X_prime
    vectors = joint_eigenbasis(X, sigma_s)
    turned = [vectors.T @ m @ vectors for m in (X, X_prime)]
    l_d, noise = (np.diagonal(m) for m in turned)
    gaps = [np.linalg.norm(m - np.diag(np.diagonal(m))) / np.linalg.norm(sigma_s) for m in turned]
    l_s = l_d + noise.clip(min=0)
    order = np.argsort(-l_d / l_s, kind="stable")
    return DataStatistics(l_d[order], l_s[order], float(max(gaps))), vectors[:, order]
