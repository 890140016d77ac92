"""Learning dynamics in the eigenbasis of a closed-form predictor (halvagal2023, section 3, appendices B, C).

An image is a standard Gaussian vector. Its views x1 and x2 add Gaussian noise of variance sigma2_query and
sigma2_key. The network computes z = phi(W x), where phi is the identity or a ReLU. The predictor is set in
closed form, W_p = U diag(lam) U^T, where W W^T = U diag(s) U^T and lam = f(s). Gradients ignore that W_p
depends on W. With zhat = U^T z and D = diag(lam), the loss of a pair is, as in `stopgrad.methods.distance`,

    euclidean    1/2 ||D zhat1 - sg(zhat2)||^2
    cosine       - <D zhat1, sg(zhat2)> / (||D zhat1|| ||zhat2||)

(The published Euclidean loss has no 1/2. The published code of the cosine loss is twice the loss in the
text.)

Variants:

- ``plain``: the losses above.
- ``no-stop-gradient``: without sg.
- ``no-predictor``: D = I.
- ``isoloss``: the plain loss of z + sg(W_p z - z), a straight-through estimator. Its gradient by zhat1_m,
  times lam_m, is the gradient of ``plain``.

:meth:`Siamese.spectrum_rates` has the expected flow of a linear network. docs/theory/representation.md says
where its eigenvalues end, and lists errors in the paper.

Shapes: N pairs of views, n inputs, M outputs, T times; W (M, n), zhat (N, M), lam and s (M,). Time is the
time of the gradient flow: steps times learning rate.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Literal, NamedTuple, get_args

import numpy as np
from scipy.integrate import solve_ivp

from stopgrad.errors import UsageError, unknown
from stopgrad.theory.domain import NONNEGATIVE, POSITIVE, REAL, array, increasing, matrix, number, whole

Loss = Literal["euclidean", "cosine"]
Variant = Literal["plain", "no-stop-gradient", "no-predictor", "isoloss"]
Activation = Literal["linear", "relu"]
Correlation = Literal["weights", "representation"]
Spectrum = Callable[[np.ndarray], np.ndarray]
"""Eigenvalues s of the correlation -> eigenvalues lam of the predictor."""

# `expected_cosine` integrates by the trapezoidal rule over asinh of both variables. The integrands are
# analytic in a strip of half width pi / 2, so the error falls as exp(-pi^2 / step). With M equal modes they
# narrow as 1 / sqrt(M), and so does the step. Integrating up to END gives an error below 1e-13 if at least
# three modes are not 0, and below 1e-10 for one mode.
STEP, END = 0.25, 24.0


def power(exponent: float = 1.0, eps: float = 0.0) -> Spectrum:
    """Return the function lam = s^exponent + eps, for exponent > 0 and eps >= 0; others raise UsageError.

    DirectPred has the exponent 1/2 (tian2021, Eq. 18), the published figures of halvagal2023 have 1.
    """
    exponent, eps = number("exponent", exponent, POSITIVE), number("eps", eps, NONNEGATIVE)
    return lambda s: np.asarray(s) ** exponent + eps


def rates(
    z1: Any, z2: Any, lam: Any, loss: Loss = "euclidean", variant: Variant = "plain"
) -> tuple[np.ndarray, np.ndarray]:
    """Return minus the gradients of each pair's loss with respect to zhat1 and zhat2.

    If pairs do not interact (orthogonal inputs of length 1), these are the velocities of zhat. Source:
    halvagal2023, Eqs. 8, 10 and appendix C. Raises UsageError for an unknown loss or variant, or shapes that
    do not match.

    Args:
        z1, z2: the two views' representations in the predictor's eigenbasis. (N, M)
        lam: the predictor's eigenvalues; ignored without a predictor. (M,)

    Returns:
        Rates of zhat1 and of zhat2, (N, M) each. With stop-gradient, those of zhat2 are 0. Under the cosine
        loss, a pair with a vector of length 0 has no gradient and gets 0.

    Examples:
        >>> z, lam = np.ones((1, 2)), np.array([0.25, 0.5])
        >>> rates(z, z, lam)[0].tolist()  # the weak mode grows more slowly
        [[0.1875, 0.25]]
    """
    _known("loss", loss, Loss)
    _known("variant", variant, Variant)
    z1, z2 = matrix("z1", z1), matrix("z2", z2)
    lam = array("lam", lam, REAL)
    if z1.shape != z2.shape or lam.shape != z1.shape[1:]:
        raise UsageError(f"z1, z2, lam: the shapes {z1.shape}, {z2.shape}, {lam.shape} do not go together")
    if variant == "no-predictor":
        lam = np.ones_like(lam)
    p = lam * z1
    stops = variant != "no-stop-gradient"
    if loss == "euclidean":
        by_p = z2 - p
        by_z2 = np.zeros_like(by_p) if stops else -by_p
    else:
        unit_p, per_p = _unit(p)
        unit_z, per_z = _unit(z2)
        cosine = (unit_p * unit_z).sum(axis=1, keepdims=True)
        by_p = (unit_z - cosine * unit_p) * per_p
        by_z2 = np.zeros_like(by_p) if stops else (unit_p - cosine * unit_z) * per_z
    by_z1 = by_p if variant == "isoloss" else lam * by_p
    return by_z1, by_z2


def _unit(v: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return the rows scaled to length 1, and 1 / their length; both are 0 for rows of length 0."""
    length = np.linalg.norm(v, axis=1, keepdims=True)
    inverse = np.divide(1.0, length, out=np.zeros_like(length), where=length > 0)
    return v * inverse, inverse


def euclidean_rates(
    lam: Any, variant: Variant = "plain", *, sigma2_query: float = 0.0, sigma2_key: float = 0.0
) -> np.ndarray:
    """Return the expected rate of zhat over zhat for a linear network under the Euclidean loss. (M,)

    With q = sigma2_query and k = sigma2_key:

        plain               lam (1 - (1 + q) lam)
        isoloss             1 - (1 + q) lam
        no-predictor        -q
        no-stop-gradient    -((1 - lam)^2 + q lam^2 + k)

    For q = k = 0 these are Eq. 9 and appendix C of halvagal2023. Raises UsageError for an unknown variant, or
    an argument outside its domain.

    Examples:
        >>> euclidean_rates([0.25, 0.5]).tolist(), euclidean_rates([0.25, 0.5], "isoloss").tolist()
        ([0.1875, 0.25], [0.75, 0.5])
    """
    _known("variant", variant, Variant)
    lam = array("lam", lam, REAL)
    q, k = number("sigma2_query", sigma2_query, NONNEGATIVE), number("sigma2_key", sigma2_key, NONNEGATIVE)
    if variant == "no-predictor":
        return np.full_like(lam, -q)
    if variant == "no-stop-gradient":
        return -((1 - lam) ** 2 + q * lam**2 + k)
    pull = 1 - (1 + q) * lam
    return pull if variant == "isoloss" else lam * pull


class ExpectedCosine(NamedTuple):
    """Phi and its derivatives, see :func:`expected_cosine`; the derivatives are of shape (M,)."""

    value: float
    by_lam: np.ndarray
    by_mu: np.ndarray


def expected_cosine(
    s: Any, lam: Any, *, sigma2_query: float = 0.0, sigma2_key: float = 0.0
) -> ExpectedCosine:
    """Return Phi(lam, mu) = E[cos(diag(lam) zhat1, diag(mu) zhat2)] and its derivatives at mu = 1.

    zhat1_m and zhat2_m are Gaussian with variances s_m (1 + sigma2) and covariance s_m; modes are
    independent. With 1/||v|| = 2 / sqrt(pi) int_0^inf exp(-x^2 ||v||^2) dx for both lengths, Phi is a double
    integral of elementary functions. Its numerical error is at most 1e-10. Raises UsageError for an argument
    outside its domain.

    Args:
        s: eigenvalues of W W^T, >= 0, not all 0. (M,)
        lam: the predictor's eigenvalues, >= 0; at least one mode must have both lam > 0 and s > 0. (M,)
        sigma2_query, sigma2_key: noise variances of the two views, >= 0.

    Examples:
        >>> round(expected_cosine(s=[1.0], lam=[1.0], sigma2_key=1.0).value, 3)
        0.5
    """
    s, lam = array("s", s, NONNEGATIVE), array("lam", lam, NONNEGATIVE)
    q, k = number("sigma2_query", sigma2_query, NONNEGATIVE), number("sigma2_key", sigma2_key, NONNEGATIVE)
    if s.ndim != 1 or lam.shape != s.shape:
        raise UsageError(f"s, lam: must be vectors of one length, the shapes are {s.shape} and {lam.shape}")
    if not (s * lam).any():
        raise UsageError("s, lam: the prediction is 0 almost surely, its cosine does not exist")
    # Divide by the largest standard deviations, so that the same nodes fit any scale
    scale_p, scale_z = np.sqrt((lam**2 * s).max() * (1 + q)), np.sqrt(s.max() * (1 + k))
    square, weights = _quadrature(STEP / max(1.0, np.sqrt(len(s) / 4)))
    per_lam = np.multiply.outer(lam * s * (1 + q) / scale_p**2, square)
    p, z = lam[:, None] * per_lam, np.multiply.outer(s * (1 + k) / scale_z**2, square)
    free = 1 - 1 / ((1 + q) * (1 + k))
    # det(I + Sigma Q) = 1 + p + z + free p z for each mode's pair (zhat1_m, zhat2_m), with Q the quadratic
    # form of the exponent. Matrix products fill and sum the grids of nodes, (M, K, K), in one pass each.
    of_z = np.stack([np.ones_like(z), z], axis=1)
    inverse = 1 / (np.stack([1 + p, 1 + free * p], axis=2) @ of_z)
    measure = 2 / (np.pi * scale_p * scale_z) * weights * np.sqrt(inverse.prod(axis=0))
    flat = inverse.reshape(len(s), -1)
    total, direct = ((lam * s) @ flat).reshape(measure.shape), s * (flat @ measure.ravel())
    # lam and mu enter the integral in two places: in the determinants, and as the factors lam_m mu_m
    through = (2 * lam * s)[:, None, None] * inverse
    through += total
    through *= inverse
    through *= measure
    plain, times_z = (through @ of_z.mT).transpose(2, 0, 1)
    by_z = -((1 + free * p) * times_z).sum(axis=1)
    by_p = -(per_lam * (plain + free * times_z)).sum(axis=1)
    return ExpectedCosine(float(lam @ direct), direct + by_p, lam * direct + by_z)


@lru_cache(maxsize=8)
def _quadrature(step: float) -> tuple[np.ndarray, np.ndarray]:
    """Return the squares of K nodes, (K,), and the weights of all pairs of them, (K, K); see `STEP`."""
    nodes = step * np.arange(int(END / step) + 1)
    weights = step * np.cosh(nodes)
    weights[0] /= 2
    return np.sinh(nodes) ** 2, np.multiply.outer(weights, weights)


class WeightTrajectory(NamedTuple):
    """Weights of a network during training.

    Attributes:
        t: times. (T,)
        w: the weights. (T, M, n)
        s: eigenvalues of W W^T, ascending. (T, M)
    """

    t: np.ndarray
    w: np.ndarray
    s: np.ndarray


@dataclass(frozen=True)
class Siamese:
    """Views, closed-form predictor and loss of a one-layer network.

    Raises UsageError for an argument outside its domain.

    Attributes:
        loss, variant: see the module.
        predictor: the function lam = f(s), with lam >= 0; it need not be elementwise.
        sigma2_query, sigma2_key: noise variance of the view with the predictor and of the view without it,
            >= 0. The defaults are those of the published figures: no noise on the query, and noise of
            standard deviation 0.1 on the key.
    """

    loss: Loss = "euclidean"
    variant: Variant = "plain"
    predictor: Spectrum = field(default_factory=power)
    sigma2_query: float = 0.0
    sigma2_key: float = 0.01

    def __post_init__(self) -> None:
        _known("loss", self.loss, Loss)
        _known("variant", self.variant, Variant)
        for name in ("sigma2_query", "sigma2_key"):
            object.__setattr__(self, name, number(name, getattr(self, name), NONNEGATIVE))

    def spectrum_rates(self, s: Any) -> np.ndarray:
        """Return s', the expected rate of change of the eigenvalues of W W^T for a linear network. (M,)

        For the Euclidean loss, it is 2 s times :func:`euclidean_rates`. For the cosine loss, s_m' is
        2 lam_m dPhi/dlam_m with Phi of :func:`expected_cosine`; IsoLoss has no factor lam_m, and without
        stop-gradient 2 dPhi/dmu_m is added. Raises UsageError unless s is a vector of numbers >= 0.
        """
        s = array("s", s, NONNEGATIVE)
        if s.ndim != 1:
            raise UsageError(f"s: must be a vector, its shape is {s.shape}")
        noise = {"sigma2_query": self.sigma2_query, "sigma2_key": self.sigma2_key}
        lam = np.ones_like(s) if self.variant == "no-predictor" else self.predictor(s)
        if self.loss == "euclidean":
            return 2 * s * euclidean_rates(lam, self.variant, **noise)
        if not (s * lam).any():
            return np.zeros_like(s)
        cosine = expected_cosine(s, lam, **noise)
        change = cosine.by_lam if self.variant == "isoloss" else lam * cosine.by_lam
        return 2 * (change + cosine.by_mu if self.variant == "no-stop-gradient" else change)

    def flow(self, w0: Any, t: Any, *, rtol: float = 1e-10) -> WeightTrajectory:
        """Solve the expected gradient flow of a linear network by `scipy.integrate.solve_ivp` (DOP853).

        Args:
            w0: initial weights. (M, n)
            t: times, increasing from 0. (T,)
            rtol: relative error allowed per step; the absolute one is 1e-3 * rtol * the largest initial s.

        Raises:
            UsageError: if an argument is outside its domain.
            ArithmeticError: if the solver fails.
        """
        w0, times = matrix("w0", w0), increasing(t)
        left, values, right = np.linalg.svd(w0)
        left, s0 = left[:, ::-1], np.zeros(len(w0))
        s0[: len(values)] = values**2
        s0 = s0[::-1]
        path = solve_ivp(
            lambda _, s: np.where(s > 0, self.spectrum_rates(np.maximum(s, 0.0)), 0.0),
            (0.0, times[-1]), s0, "DOP853", times, rtol=rtol, atol=1e-3 * rtol * (s0.max() or 1.0),
        )  # fmt: skip
        if not path.success:
            raise ArithmeticError(f"the solver failed near t = {path.t[-1]:g}: {path.message}")
        s = np.maximum(path.y.T, 0.0)
        rank = len(values)
        w = np.einsum("mk,tk,kn->tmn", left[:, -rank:], np.sqrt(s[:, -rank:]), right[rank - 1 :: -1])
        return WeightTrajectory(times, w, np.sort(s, axis=1))

    def descend(
        self,
        w0: Any,
        steps: int = 1500,
        learning_rate: float = 0.01,
        batch: int = 500,
        *,
        activation: Activation = "linear",
        correlation: Correlation = "weights",
        every: int = 10,
        seed: int = 0,
    ) -> WeightTrajectory:
        """Train by stochastic gradient descent on new Gaussian views, as in the published figures.

        Raises UsageError for an argument outside its domain.

        Args:
            w0: initial weights. (M, n)
            batch: number of pairs of views drawn for each step.
            correlation: the matrix from which the predictor is set. ``weights`` is W W^T, as in the published
                code; ``representation`` is the batch's mean of z1 z1^T. With ReLU they differ. Only
                ``weights`` reproduces the published figure, in which eigenvalues approach each other as in a
                linear network.
            every: number of steps between two records of the weights.
        """
        _known("activation", activation, Activation)
        _known("correlation", correlation, Correlation)
        w = matrix("w0", w0).copy()
        steps, batch, every = whole("steps", steps), whole("batch", batch), whole("every", every)
        size = number("learning_rate", learning_rate, POSITIVE)
        views = _views(steps, (batch, w.shape[1]), (self.sigma2_query, self.sigma2_key), seed)
        recorded = [w.copy()]
        for step, (x1, x2) in enumerate(views, start=1):
            w += size * self.update(w, x1, x2, activation=activation, correlation=correlation)
            if step % every == 0:
                recorded.append(w.copy())
        weights = np.stack(recorded)
        s = np.linalg.eigvalsh(weights @ weights.transpose(0, 2, 1))
        return WeightTrajectory(size * every * np.arange(len(weights)), weights, s)

    def update(
        self,
        w: np.ndarray,
        x1: np.ndarray,
        x2: np.ndarray,
        *,
        activation: Activation = "linear",
        correlation: Correlation = "weights",
    ) -> np.ndarray:
        """Return minus the gradient of the mean loss by W, (M, n), for two views of N images. (N, n) each"""
        z1, z2 = x1 @ w.T, x2 @ w.T
        if activation == "relu":
            z1, z2 = np.maximum(z1, 0.0), np.maximum(z2, 0.0)
        values, basis = np.linalg.eigh(w @ w.T if correlation == "weights" else z1.T @ z1 / len(z1))
        lam = self.predictor(np.maximum(values, 0.0))
        by_z1, by_z2 = (r @ basis.T for r in rates(z1 @ basis, z2 @ basis, lam, self.loss, self.variant))
        if activation == "relu":
            by_z1, by_z2 = by_z1 * (z1 > 0), by_z2 * (z2 > 0)
        return (by_z1.T @ x1 + by_z2.T @ x2) / len(x1)


def _views(
    steps: int, shape: tuple[int, int], variances: tuple[float, float], seed: int
) -> Iterator[list[np.ndarray]]:
    """Yield two views of new Gaussian images for each step, with these variances of noise. (N, n) each"""
    rng = np.random.default_rng(seed)
    for _ in range(steps):
        image = rng.standard_normal(shape)
        yield [image + variance**0.5 * rng.standard_normal(shape) for variance in variances]


def _known(name: str, value: str, literal: Any) -> None:
    if value not in get_args(literal):
        raise unknown(name, value, list(get_args(literal)))
