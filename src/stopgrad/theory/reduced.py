"""The flow under the paper's three assumptions (tian2021, section 3.1 and appendix B.1).

The data are isotropic, X = I and X' = sigma2 I; the target is a fixed multiple of the encoder, W_a = tau W;
the predictor's gradient is symmetrised. W then only enters through F = W X W^T. With kappa = 1 + sigma2 and
{A, B} = A B + B A (Eq. 7):

    W_p' = -(alpha_p / 2) kappa {W_p, F} + alpha_p tau F - eta W_p
    F'   = -kappa {W_p^2, F} + tau {W_p, F} - 2 eta F

Theorem 3: the commutator L = F W_p - W_p F obeys L' = -L K - K L with

    K = kappa ((alpha_p / 2) F + W_p^2) - tau W_p + (3 / 2) eta I

docs/theory/reduced.md lists errors in the paper.

Shapes: W_p, F, K, L (n2, n2); N times. All numbers float64.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Any

import numpy as np
from scipy.linalg import expm

from stopgrad.errors import UsageError
from stopgrad.theory.domain import increasing, matrix, number, of_shape
from stopgrad.theory.flow.model import Spectra
from stopgrad.theory.linear_algebra import symmetric_part
from stopgrad.theory.solver import Blocks, integrate


@dataclass(frozen=True, eq=False)
class Reduced:
    """The reduced system: its initial state and hyper-parameters.

    Raises UsageError for an argument outside its domain.

    Attributes:
        W_p: initial predictor; symmetric, unless ``symmetric`` is False. (n2, n2)
        F: initial W X W^T; symmetric, without negative eigenvalues. (n2, n2)
        tau: ratio of target to encoder, W_a = tau W; 1 for SimSiam.
        alpha_p, eta, sigma2: see :class:`stopgrad.theory.modes.Modes`.
        symmetric: whether the predictor's gradient is symmetrised (Assumption 3). If False, the system is
            Eqs. 62 and 63, and Theorem 3 does not apply.
    """

    W_p: Any
    F: Any
    tau: float = 1.0
    alpha_p: float = 1.0
    eta: float = 0.04
    sigma2: float = 0.5
    symmetric: bool = True

    def __post_init__(self) -> None:
        for name in ("tau", "alpha_p", "eta", "sigma2"):
            object.__setattr__(self, name, number(name, getattr(self, name)))
        F, W_p = matrix("F", self.F, symmetric=True), matrix("W_p", self.W_p, symmetric=self.symmetric)
        of_shape("W_p", W_p, F.shape)
        low = np.linalg.eigvalsh(F)[0]
        if low < -1e-10 * np.abs(F).max():
            raise UsageError(f"F: has the eigenvalue {low:g}; it is W X W^T and may have no negative one")
        object.__setattr__(self, "F", F)
        object.__setattr__(self, "W_p", W_p)

    @property
    def kappa(self) -> float:
        """1 + sigma2."""
        return 1 + self.sigma2

    def rates(self, W_p: np.ndarray, F: np.ndarray) -> Blocks:
        """Return W_p' and F'."""
        pull = self.tau * F - self.kappa * W_p @ F
        push = W_p.T @ pull
        pull = (pull + pull.T) / 2 if self.symmetric else pull
        return self.alpha_p * pull - self.eta * W_p, push + push.T - 2 * self.eta * F

    def trajectory(self, times: Any, *, rtol: float = 1e-12) -> "ReducedTrajectory":
        """Solve the system at times that increase from 0. (N,)

        ``rtol`` is the error allowed in a step, relative to the largest entry of each matrix. Raises
        UsageError for other times.
        """
        t = increasing(times)
        W_p, F = integrate(lambda state: self.rates(*state), (self.W_p, self.F), t, rtol)
        return ReducedTrajectory(self, t, W_p, F)


@dataclass(frozen=True, eq=False)
class ReducedTrajectory(Spectra):
    """Trajectory of the reduced system.

    Attributes:
        reduced: the system.
        t: times. (N,)
        W_p, F: the matrices. (N, n2, n2)
    """

    reduced: Reduced
    t: np.ndarray
    W_p: np.ndarray
    F: np.ndarray

    @property
    def K(self) -> np.ndarray:
        """K of Theorem 3 (tian2021, Eq. 9); eigenspaces align while it is positive definite. (N, n2, n2)

        If W_p and F commute, its eigenvalues are those of :func:`stopgrad.theory.modes.alignment`. Raises
        UsageError if the predictor's gradient is not symmetrised.
        """
        system, W_p = self.reduced, self.W_p
        if not system.symmetric:
            raise UsageError("K: Theorem 3 is about symmetric predictors, with symmetric=True")
        decay = 1.5 * system.eta * np.eye(W_p.shape[-1])
        return system.kappa * (system.alpha_p / 2 * self.F + W_p @ W_p) - system.tau * W_p + decay

    @cached_property
    def lowest_K(self) -> np.ndarray:
        """lambda_min(K). (N,)"""
        return np.linalg.eigvalsh(self.K)[:, 0]

    @property
    def theorem3_bound(self) -> np.ndarray:
        """e^{-2 l0 t} ||L(0)||_F, where l0 is the lowest lambda_min(K) at the times up to t. (N,)

        The theorem has the infimum over all times, so the recorded times must be closely spaced where
        lambda_min(K) is lowest. If l0 is negative, the bound still holds and limits the growth.
        """
        lowest = np.minimum.accumulate(self.lowest_K)
        return np.exp(-2 * lowest * self.t) * self.commutator_norm[0]


def nearly_aligned(
    n: int, p_range: tuple[float, float], angle: float, seed: int
) -> tuple[np.ndarray, np.ndarray]:
    """Return a diagonal W_p (n, n), and F with its squared eigenvalues and randomly turned eigenvectors.

    The eigenvalues of W_p are drawn uniformly from ``p_range``. ``angle`` is the size of the rotation.

    Examples:
        >>> W_p, F = nearly_aligned(3, p_range=(0.1, 0.5), angle=0.1, seed=0)
        >>> np.allclose(np.linalg.eigvalsh(F), np.linalg.eigvalsh(W_p) ** 2)
        True
    """
    random = np.random.default_rng(seed)
    p = random.uniform(*p_range, n)
    turn = random.standard_normal((n, n))
    vectors = expm(angle * (turn - turn.T))
    F = (vectors * p**2) @ vectors.T
    return np.diag(p), symmetric_part(F)


def log_times(t_end: float, points: int, first: float = 0.01) -> np.ndarray:
    """Return 0, then ``points`` times from ``first`` to a larger ``t_end``, on a logarithmic scale."""
    return np.concatenate([[0.0], np.geomspace(first, number("t_end", t_end, (first, False)), points)])
