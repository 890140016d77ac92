"""The model and its trajectory. The loss is J = 1/2 E ||W_p W x1 - sg(W_a x2)||^2.

Shapes: X, X' (n1, n1); W, W_a (n2, n1); W_p (n2, n2); N times. All numbers float64.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal, get_args

import numpy as np

from stopgrad.errors import UsageError, unknown
from stopgrad.theory.domain import check_views, increasing, matrix, number, of_shape
from stopgrad.theory.linear_algebra import alignments, square_root, symmetric_part
from stopgrad.theory.solver import Blocks, integrate

PredictorName = Literal["linear", "symmetric", "none", "frozen", "optimal"]
TargetName = Literal["ema", "same"]

# The optimal predictor treats singular values below this fraction of the largest as 0
RANK = 1e-12


def theorem2_matrix(W_p: Any, X: Any, X_prime: Any, eta: float) -> np.ndarray:
    """Return H with d vec(W)/dt = -H vec(W) without stop-gradient (tian2021, Theorem 2, W_a = W).

        H = X' (x) (W_p^T W_p + I) + X (x) (W_p - I)^T (W_p - I) + eta I

    vec(W) stacks the columns of W, so H has the shape (n1 n2, n1 n2). The arguments are those of `Flow`.
    Raises UsageError for an argument outside its domain.

    Examples:
        >>> theorem2_matrix(W_p=[[1.0]], X=[[1.0]], X_prime=[[0.25]], eta=0.1).tolist()
        [[0.6]]
    """
    W_p, X = matrix("W_p", W_p, square=True), matrix("X", X, symmetric=True)
    X_prime = matrix("X_prime", X_prime, symmetric=True)
    check_views(X, X_prime)
    one = np.eye(len(W_p))
    away = W_p - one
    pulls = np.kron(X_prime, W_p.T @ W_p + one) + np.kron(X, away.T @ away)
    return pulls + number("eta", eta) * np.eye(len(pulls))


def theorem2_rate(X_prime: Any, eta: float) -> float:
    """Return lambda_min(X') + eta, a lower bound on the eigenvalues of H for every W_p.

    X must have no negative eigenvalues. If the bound is positive, every start collapses:
    ||W(t)|| <= e^{-rate t} ||W(0)||. Raises UsageError for an argument outside its domain.

    Examples:
        >>> theorem2_rate(X_prime=np.diag([0.25, 1.0]), eta=0.1)
        0.35
    """
    X_prime = matrix("X_prime", X_prime, symmetric=True)
    check_views(np.zeros_like(X_prime), X_prime)
    return max(float(np.linalg.eigvalsh(X_prime)[0]), 0.0) + number("eta", eta)


@dataclass(frozen=True, eq=False)
class Flow:
    """The model: its data, initial weights and hyper-parameters.

    Raises UsageError for an argument outside its domain.

    Attributes:
        X: E[x1 x2^T], symmetric; the covariance of the images' mean views (Sigma_d). (n1, n1)
        X_prime: Sigma_s - Sigma_d, the covariance of the views around their image; symmetric, without
            negative eigenvalues. (n1, n1)
        W: initial weights of the encoder. (n2, n1)
        W_p: initial weights of the predictor; ignored if it is "none" or "optimal". (n2, n2)
        W_a: initial weights of the target "ema", by default W; ignored otherwise. (n2, n1)
        alpha_p: learning rate of the predictor divided by that of the encoder, > 0.
        beta: rate at which the target "ema" follows the encoder, >= 0. With learning rate alpha and moving
            average gamma_a, alpha beta = 1 - gamma_a.
        eta: weight decay, >= 0. The weights shrink by alpha eta per step, as with PyTorch's ``weight_decay``.
        eta_p: weight decay of the predictor, >= 0, by default eta.
        stop_gradient: whether the gradient treats the target as a constant. False needs the target "same".
        predictor: "linear" is learned. "symmetric" is learned with a symmetrised gradient. "frozen" keeps its
            initial weights. "optimal" is the least-squares solution at every time (the smallest one if there
            are many). "none" is the identity.
        target: "ema" is a moving average of W; "same" is W itself.
    """

    X: Any
    X_prime: Any
    W: Any
    W_p: Any = None
    W_a: Any = None
    alpha_p: float = 1.0
    beta: float = 0.4
    eta: float = 0.04
    eta_p: float | None = None
    stop_gradient: bool = True
    predictor: PredictorName = "linear"
    target: TargetName = "ema"

    def __post_init__(self) -> None:
        for name, known in (("predictor", PredictorName), ("target", TargetName)):
            if getattr(self, name) not in get_args(known):
                raise unknown(name, str(getattr(self, name)), list(get_args(known)))
        if not isinstance(self.stop_gradient, bool):
            raise UsageError(f"stop_gradient: {self.stop_gradient!r} is neither true nor false")
        if not self.stop_gradient and self.target == "ema":
            raise UsageError(
                "stop_gradient: false needs the target 'same', because gradients do not change an EMA"
            )
        for name in ("alpha_p", "beta", "eta") if self.eta_p is None else ("alpha_p", "beta", "eta", "eta_p"):
            object.__setattr__(self, name, number(name, getattr(self, name)))
        for name, value in self._matrices().items():
            object.__setattr__(self, name, value)

    def _matrices(self) -> dict[str, np.ndarray]:
        """Validate and return the matrices that are used."""
        found = {name: matrix(name, getattr(self, name), symmetric=True) for name in ("X", "X_prime")}
        found["W"] = matrix("W", self.W)
        rows, columns = found["W"].shape
        for name in ("X", "X_prime"):
            of_shape(name, found[name], (columns, columns))
        if self.predictor in ("linear", "symmetric", "frozen"):
            if self.W_p is None:
                raise UsageError(f"W_p: the start of a predictor '{self.predictor}' is needed")
            found["W_p"] = matrix("W_p", self.W_p, symmetric=self.predictor == "symmetric")
            of_shape("W_p", found["W_p"], (rows, rows))
        if self.target == "ema":
            found["W_a"] = found["W"] if self.W_a is None else matrix("W_a", self.W_a)
            of_shape("W_a", found["W_a"], (rows, columns))
        check_views(found["X"], found["X_prime"])
        return found

    @property
    def decay_p(self) -> float:
        """The predictor's weight decay: eta_p, or eta if eta_p is None."""
        return self.eta if self.eta_p is None else self.eta_p

    @cached_property
    def sigma_s(self) -> np.ndarray:
        """E[x1 x1^T] = X + X'. (n1, n1)"""
        return self.X + self.X_prime

    @property
    def start(self) -> Blocks:
        """W, W_p and W_a at t = 0."""
        return self._whole(self._unknowns)

    @property
    def _unknowns(self) -> Blocks:
        """Initial values of the matrices that have their own differential equation."""
        learned = (self.W_p,) if self._learned else ()
        return (self.W, *learned, *((self.W_a,) if self.target == "ema" else ()))

    @cached_property
    def _learned(self) -> bool:
        return self.predictor in ("linear", "symmetric")

    def _whole(self, unknowns: Sequence[np.ndarray]) -> Blocks:
        """Return W, W_p and W_a for given unknowns."""
        W = unknowns[0]
        W_a = unknowns[-1] if self.target == "ema" else W
        if self._learned:
            return W, unknowns[1], W_a
        if self.predictor == "optimal":
            return W, self.optimal_predictor(W, W_a), W_a
        return W, self.W_p if self.predictor == "frozen" else np.eye(len(W)), W_a

    @cached_property
    def _root(self) -> np.ndarray:
        return square_root(self.sigma_s)

    def optimal_predictor(self, W: np.ndarray, W_a: np.ndarray) -> np.ndarray:
        """Return the W_p of least norm that minimises J for a given encoder and target. (n2, n2)"""
        inverse = np.linalg.pinv(W @ self._root, rcond=RANK)
        return W_a @ self.X @ W.T @ inverse.T @ inverse

    def rates(self, W: np.ndarray, W_p: np.ndarray, W_a: np.ndarray) -> Blocks:
        """Return W', W_p' and W_a'; 0 for a matrix without its own differential equation."""
        both = W_p @ W
        residual = W_a @ self.X - both @ self.sigma_s
        dW = W_p.T @ residual - self.eta * W
        if not self.stop_gradient:
            dW += both @ self.X - W @ self.sigma_s
        if self._learned:
            pull = residual @ W.T
            pull = (pull + pull.T) / 2 if self.predictor == "symmetric" else pull
            dW_p = self.alpha_p * pull - self.decay_p * W_p
        else:
            dW_p = np.zeros(W_p.shape)
        dW_a = self.beta * (W - W_a) if self.target == "ema" else np.zeros(W.shape)
        return dW, dW_p, dW_a

    def trajectory(self, times: Any, *, rtol: float = 1e-12) -> "FlowTrajectory":
        """Solve the flow at times that increase from 0. (N,)

        ``rtol`` is the error allowed in a step, relative to the largest entry of each matrix. Raises
        UsageError for other times, or if the flow leaves the range of float64.
        """

        def rates(unknowns: Blocks) -> Blocks:
            dW, dW_p, dW_a = self.rates(*self._whole(unknowns))
            return (dW, *((dW_p,) if self._learned else ()), *((dW_a,) if self.target == "ema" else ()))

        t = increasing(times)
        blocks = integrate(rates, self._unknowns, t, rtol)
        states = [self._whole(unknowns) for unknowns in zip(*blocks, strict=True)]
        W, W_p, W_a = (np.stack(matrices) for matrices in zip(*states, strict=True))
        return FlowTrajectory(self, t, W, W_p, W_a)

    @property
    def balanced(self) -> bool:
        """Whether Theorem 1 applies: linear predictor, stop-gradient, and equal weight decay."""
        return self.predictor == "linear" and self.stop_gradient and self.decay_p == self.eta

    @property
    def collapse_rate(self) -> float:
        """A rate r such that ||W(t)||_F <= e^{-r t} ||W(0)||_F for every start; 0 if none is known.

        If r is positive, every start collapses. It is known without stop-gradient (Theorem 2), without a
        predictor if the target is "same" (W' = -W (X' + eta I)), and with an optimal predictor (W W^T =
        e^{-2 eta t} W(0) W(0)^T).
        """
        if not self.stop_gradient:
            # even if X has a negative eigenvalue, H - eta I has none, because J is a sum of squares
            return theorem2_rate(self.X_prime, self.eta) if np.linalg.eigvalsh(self.X)[0] >= 0 else self.eta
        if self.predictor == "none" and self.target == "same":
            return theorem2_rate(self.X_prime, self.eta)
        return self.eta if self.predictor == "optimal" else 0.0


class Spectra:
    """Eigenvalues and alignment of the predictor ``W_p`` and the correlation ``F``, (N, n2, n2) each."""

    W_p: np.ndarray
    F: Any

    @property
    def eigenvalues_F(self) -> np.ndarray:
        """Eigenvalues of F in increasing order. (N, n2)"""
        return np.linalg.eigvalsh(self.F)

    @property
    def eigenvalues_W_p(self) -> np.ndarray:
        """Eigenvalues of the symmetric part of W_p in increasing order. (N, n2)"""
        return np.linalg.eigvalsh(symmetric_part(self.W_p))

    @property
    def commutator(self) -> np.ndarray:
        """L = F W_p - W_p F. (N, n2, n2)"""
        return self.F @ self.W_p - self.W_p @ self.F

    @property
    def commutator_norm(self) -> np.ndarray:
        """||L||_F. (N,)"""
        return np.linalg.norm(self.commutator, axis=(1, 2))

    @property
    def alignments(self) -> np.ndarray:
        """|cos| of the angle between u and W_p u, for each eigenvector u of F. (N, n2)

        The order is that of :attr:`eigenvalues_F`. The value is 1 if u is also an eigenvector of W_p. For
        equal eigenvalues of F, such as the zeros if n2 > n1, u is arbitrary. Source: tian2021, Fig. 2.
        """
        return alignments(self.F, self.W_p)

    @property
    def alignment(self) -> np.ndarray:
        """The mean of :attr:`alignments`, weighted by the eigenvalues of F; in [0, 1], and 1 if F = 0. (N,)

        So collapsed modes do not count. Their eigenvectors are rounding noise.
        """
        weights = self.eigenvalues_F.clip(min=0)
        total = weights.sum(axis=1)
        weighted = (weights * self.alignments).sum(axis=1)
        return np.divide(weighted, total, out=np.ones_like(total), where=total > 0)


@dataclass(frozen=True, eq=False)
class FlowTrajectory(Spectra):
    """Trajectory of a flow, or of the corresponding trained network (:mod:`stopgrad.theory.sgd`).

    Attributes:
        flow: the model.
        t: times. (N,)
        W, W_p, W_a: the matrices. (N, n2, n1), (N, n2, n2), (N, n2, n1)
    """

    flow: Flow
    t: np.ndarray
    W: np.ndarray
    W_p: np.ndarray
    W_a: np.ndarray

    @property
    def norm_W(self) -> np.ndarray:
        """||W||_F. (N,)"""
        return np.linalg.norm(self.W, axis=(1, 2))

    @property
    def norm_W_p(self) -> np.ndarray:
        """||W_p||_F. (N,)"""
        return np.linalg.norm(self.W_p, axis=(1, 2))

    @property
    def norm_W_a(self) -> np.ndarray:
        """||W_a||_F. (N,)"""
        return np.linalg.norm(self.W_a, axis=(1, 2))

    @cached_property
    def F(self) -> np.ndarray:
        """W X W^T, symmetric. (N, n2, n2)"""
        return symmetric_part(self.W @ self.flow.X @ self.W.mT)

    @property
    def target_cosine(self) -> np.ndarray:
        """<W_a, W> / (||W_a|| ||W||): 1 if W_a = tau W, as in Assumption 1; nan if W_a = 0. (N,)"""
        with np.errstate(invalid="ignore"):
            return np.sum(self.W * self.W_a, axis=(1, 2)) / (self.norm_W * self.norm_W_a)

    @property
    def theorem1_drift(self) -> np.ndarray | None:
        """Relative deviation from Theorem 1; None if it does not apply (:attr:`Flow.balanced`). (N,)

        This is the norm of W W^T - W_p^T W_p / alpha_p - e^{-2 eta t} C, divided by the sum of the norms of
        the first two terms. C is the value of W W^T - W_p^T W_p / alpha_p at t = 0.
        """
        if not self.flow.balanced:
            return None
        outer, inner = self.W @ self.W.mT, self.W_p.mT @ self.W_p / self.flow.alpha_p
        decay = np.exp(-2 * self.flow.eta * self.t)[:, None, None]
        gap = outer - inner - decay * (outer[0] - inner[0])
        size = np.linalg.norm(outer, axis=(1, 2)) + np.linalg.norm(inner, axis=(1, 2))
        return np.linalg.norm(gap, axis=(1, 2)) / size.clip(min=np.finfo(np.float64).tiny)

    def to_dict(self) -> dict[str, Any]:
        """Return times and diagnostics as lists; ``theorem1_drift`` is None if Theorem 1 does not apply."""
        names = (
            "t", "norm_W", "norm_W_p", "norm_W_a", "theorem1_drift", "eigenvalues_W_p", "eigenvalues_F",
            "commutator_norm", "alignment",
        )  # fmt: skip
        values = {name: getattr(self, name) for name in names}
        return {name: None if value is None else value.tolist() for name, value in values.items()}
