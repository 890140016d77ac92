"""One decoupled mode: weights of the predictor, online and target network (tian2021, appendix D).

The model decouples into such modes if Sigma_d and Sigma_s commute; l_d and l_s are the mode's eigenvalues of
these matrices:

    w_p' = alpha_p (w_a l_d - w_p w l_s) w - eta w_p
    w'   = w_p (w_a l_d - w_p w l_s) - eta w
    w_a' = beta (w - w_a)

docs/theory/nonisotropic.md has their consequences, and errors in the paper.

Shapes: N times or grid points. All float64.
"""

from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
from scipy.integrate import solve_ivp
from torch import Tensor

from stopgrad.errors import UsageError
from stopgrad.theory.domain import NONNEGATIVE, POSITIVE, REAL, increasing, number, reals, together
from stopgrad.theory.modes import Modes


@dataclass(frozen=True)
class WeightTriplet:
    """One decoupled mode: weights of the predictor, online and target network (tian2021, Eqs. 104-106).

    Arguments are numbers or arrays, broadcast to one shape. Raises UsageError for one outside its domain.

    Attributes:
        w_p0, w0: initial weights of the predictor and the online network.
        w_a0: initial weight of the target network. None: the online network is its own target, as in SimSiam.
        l_d: eigenvalue of Sigma_d, >= 0.
        l_s: eigenvalue of Sigma_s, > 0 and >= l_d.
        alpha_p, beta, eta: see `Modes`; beta = 0 keeps w_a fixed.
    """

    w_p0: Any
    w0: Any
    w_a0: Any = None
    l_d: Any = 0.5
    l_s: Any = 1.0
    alpha_p: Any = 1.0
    beta: Any = 1.0
    eta: Any = 0.0

    def __post_init__(self) -> None:
        names = ["w_p0", "w0", "l_d", "l_s", "alpha_p", "beta", "eta"]
        names += [] if self.w_a0 is None else ["w_a0"]
        for name, value in _domain(**{name: getattr(self, name) for name in names}).items():
            object.__setattr__(self, name, value)

    @property
    def c(self) -> Tensor:
        """The conserved quantity, w(0)^2 - w_p(0)^2 / alpha_p = e^{2 eta t} (w^2 - w_p^2 / alpha_p)."""
        return self.w0**2 - self.w_p0**2 / self.alpha_p

    def as_isotropic(self) -> tuple[Modes, Tensor]:
        """Convert to a mode of `stopgrad.theory.modes`.

        Returns:
            Modes with p = w_p, s = w^2 and tau = w_a / w, and the factor l_d between the two times:
            ``modes.final(l_d * t)`` is the state at t.

        Raises:
            UsageError: where l_d = 0, or w = 0 while w_a is not 0 (tau is infinite).
        """
        if bool((self.l_d == 0).any()):
            raise UsageError("l_d: an isotropic mode needs l_d > 0")
        target: dict[str, Any] = {"fixed_tau": 1.0}
        if self.w_a0 is not None:
            if bool(((self.w0 == 0) & (self.w_a0 != 0)).any()):
                raise UsageError("w0: with w0 = 0 and w_a0 not 0 there is no tau = w_a / w")
            tau = self.w_a0 / self.w0.where(self.w0 != 0, 1.0)
            target = {"tau0": tau, "beta": self.beta / self.l_d}
        modes = Modes(
            p0=self.w_p0, s0=self.w0**2, alpha_p=self.alpha_p, eta=self.eta / self.l_d,
            sigma2=self.l_s / self.l_d - 1, **target,
        )  # fmt: skip
        return modes, self.l_d

    def trajectory(self, t: Any, *, rtol: float = 1e-12) -> "TripletTrajectory":
        """Solve ONE triplet by `scipy.integrate.solve_ivp` (DOP853) at times that increase from 0. (N,)

        ``rtol`` is the relative error allowed in a step, 1e-15 the absolute one. Raises UsageError for
        several triplets or other times.
        """
        times = increasing(t)
        if self.w0.numel() != 1:
            raise UsageError(f"trajectory: needs a single triplet, but got {self.w0.numel()}")
        numbers = {name: getattr(self, name).item() for name in ("l_d", "l_s", "alpha_p", "beta", "eta")}
        start = [value.item() for value in (self.w_p0, self.w0, self.w_a0) if value is not None]

        def rates(_: float, y: np.ndarray) -> tuple[float, ...]:
            return slopes(y[0], y[1], y[-1], **numbers)[: len(y)]

        y = solve_ivp(rates, (0.0, times[-1]), start, "DOP853", times, rtol=rtol, atol=1e-15).y
        return TripletTrajectory(self, times, y[0], y[1], y[-1])


@dataclass(frozen=True)
class TripletTrajectory:
    """Trajectory of one triplet; t, w_p, w and w_a are of shape (N,)."""

    triplet: WeightTriplet
    t: np.ndarray
    w_p: np.ndarray
    w: np.ndarray
    w_a: np.ndarray

    @property
    def invariant_drift(self) -> float:
        """Largest |e^{2 eta t} (w^2 - w_p^2 / alpha_p) - c|, relative to w^2 + w_p^2 / alpha_p."""
        eta, alpha_p, c = (value.item() for value in (self.triplet.eta, self.triplet.alpha_p, self.triplet.c))
        weight, square = self.w**2, self.w_p**2 / alpha_p
        gap = weight - square - c * np.exp(-2 * eta * self.t)
        return float((np.abs(gap) / np.maximum(weight + square, np.finfo(float).tiny)).max())


def slopes(
    w_p: Any, w: Any, w_a: Any, *, l_d: Any, l_s: Any, alpha_p: Any = 1.0, beta: Any = 1.0, eta: Any = 0.0
) -> tuple[Any, Any, Any]:
    """Return w_p', w' and w_a' for numbers or arrays (tian2021, Eqs. 104-106, with weight decay).

    For SimSiam, pass w as w_a and ignore the last value.
    """
    pull = w_a * l_d - w_p * w * l_s
    return alpha_p * pull * w - eta * w_p, w_p * pull - eta * w, beta * (w - w_a)


def energy(w_p: Any, w: Any, w_a: Any, *, l_d: Any, l_s: Any) -> Any:
    """Return E = l_s / 2 (w_a l_d / l_s - w_p w)^2 for numbers or arrays (tian2021, Eq. 107).

    While w_a is fixed and without weight decay, w' = -dE/dw and w_p' = -alpha_p dE/dw_p.
    """
    return l_s / 2 * (w_a * l_d / l_s - w_p * w) ** 2


class Stability(NamedTuple):
    """Whether solutions that start near a fixed point stay near it, and the Jacobian's eigenvalues there.

    The eigenvalues are in descending order of their real parts. (3,)
    """

    stable: bool
    eigenvalues: list[complex]


def triplet_jacobian(
    w_p: float, w: float, w_a: float, *, l_d: float, l_s: float, alpha_p: float, beta: float, eta: float = 0.0
) -> np.ndarray:
    """Derivatives of (w_p', w', w_a') by (w_p, w, w_a). (3, 3)"""
    pull = w_a * l_d - w_p * w * l_s
    by_w = pull - w_p * w * l_s
    return np.array([
        [-alpha_p * l_s * w**2 - eta, alpha_p * by_w, alpha_p * l_d * w],
        [by_w, -(w_p**2) * l_s - eta, w_p * l_d],
        [0.0, beta, -beta],
    ])  # fmt: skip


def triplet_stability(
    w_p: float, w: float, w_a: float, *, l_d: float, l_s: float, alpha_p: float, beta: float, eta: float = 0.0
) -> Stability:
    """Determine the stability of a fixed point.

    With eta = 0 the fixed points form two lines: w = w_a = 0 with any w_p, and w_p = l_d / l_s with any w
    = w_a. A point is then stable if its line attracts. The crossing of the lines and the origin, where the
    Jacobian does not decide, are not stable: some solutions that start near them leave.

    With eta > 0 the fixed points are the origin, and w = w_a = +- w_p / sqrt(alpha_p) for each root w_p of
    l_s p^2 - l_d p + eta = 0. For eta > l_d^2 / (4 l_s) there are no roots, and every start collapses.

    Args:
        w_p, w, w_a: the point.
        l_d, l_s, alpha_p, beta, eta: see :class:`WeightTriplet`, with l_d > 0 and beta > 0.

    Raises:
        UsageError: if an argument is outside its domain or the point is not a fixed point.

    Examples:
        >>> triplet_stability(w_p=0.5, w=1.0, w_a=1.0, l_d=0.5, l_s=1.0, alpha_p=1.0, beta=0.4).stable
        True
    """
    l_d, beta = number("l_d", l_d, POSITIVE), number("beta", beta, POSITIVE)
    checked = _domain(l_d=l_d, l_s=l_s, alpha_p=alpha_p, beta=beta, eta=eta)
    numbers = {name: value.item() for name, value in checked.items()}
    size = max(abs(w_p), abs(w), abs(w_a))
    if max(map(abs, slopes(w_p, w, w_a, **numbers))) > 1e-8 * max(size, size**3):
        raise UsageError(f"w_p, w, w_a: ({w_p:g}, {w:g}, {w_a:g}) is no fixed point")
    jacobian = triplet_jacobian(w_p, w, w_a, **numbers)
    values = sorted(np.linalg.eigvals(jacobian).tolist(), key=lambda z: -z.real)
    # with eta = 0, the eigenvalue along the line of fixed points is 0
    deciding = values[0] if numbers["eta"] > 0 else values[1]
    return Stability(bool(deciding.real < -1e-9 * np.abs(jacobian).max()), values)


def _domain(**values: Any) -> dict[str, Tensor]:
    """Validate the arguments of a triplet and broadcast them to one shape."""
    domains = {"w_p0": REAL, "w0": REAL, "w_a0": REAL, "l_d": NONNEGATIVE, "l_s": POSITIVE}
    checked = together(**{name: reals(name, value, domains.get(name)) for name, value in values.items()})
    if bool((checked["l_d"] > checked["l_s"]).any()):
        raise UsageError("l_d: must not exceed l_s, because it is the part of l_s that two views share")
    return checked
