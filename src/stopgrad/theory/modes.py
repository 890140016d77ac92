"""The decoupled eigenmode of a linear predictor and its data (tian2021, section 3, Eqs. 11-17).

A mode has three variables: the eigenvalue p of the predictor, the eigenvalue s of the correlation F = W X W^T
of its input, and the ratio tau of target to online network (W_a = tau W). With kappa = 1 + sigma2:

    p'     = alpha_p s (tau - kappa p) - eta p
    s'     = 2 p s (tau - kappa p) - 2 eta s
    s tau' = beta (1 - tau) s - tau s' / 2

docs/theory/modes.md lists errors in the paper.

Numerical solution. Let w, with s = w^2, and w_a = tau w be the mode's weights in the online and the target
network. With P = p / sqrt(alpha_p) and A = w_a - kappa p w:

    P'   = sqrt(alpha_p) w A - eta P
    w'   = sqrt(alpha_p) P A - eta w
    w_a' = beta (w - w_a)

These equations are regular at w = 0, where tau is not. This matters for p < 0, where a moving target makes w
pass through 0, and tau through infinity.

The flow conserves c = e^{2 eta t} (w^2 - P^2), so one of w and P follows from the other. The solver computes
y, the one that can pass through 0. The other is z = sqrt(y^2 + |c| e^{-2 eta t}):

- c >= 0: y = P and z = w.
- c < 0: y = w and z = |P|; P keeps its sign.

In both cases

    y' = g z A - eta y,   A = w_a - kappa g y z,   g = sqrt(alpha_p), with the sign of p where c < 0

So the conservation law holds up to rounding, there is no cancellation, and a mode has one unknown (tau fixed)
or two.

Shapes: every argument is a number or an array; all are broadcast to one shape, float64.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import pairwise
from typing import Any

import numpy as np
import torch
from scipy.interpolate import CubicSpline
from torch import Tensor

from stopgrad.errors import UsageError
from stopgrad.theory import solver
from stopgrad.theory.domain import increasing, reals, together


@dataclass(frozen=True)
class Modes:
    """A batch of modes: their hyper-parameters and initial states.

    Raises UsageError for an argument outside its domain.

    Attributes:
        alpha_p: learning rate of the predictor divided by that of the encoder, > 0.
        beta: rate at which the target network follows the online network, >= 0; not used if tau is fixed.
        eta: weight decay of both encoder and predictor, >= 0.
        sigma2: variance of the views around their image, divided by the variance of the data, >= 0.
        p0, s0, tau0: the initial state; s0 >= 0.
        fixed_tau: keep tau fixed at this value (1: the online network is its own target, as in SimSiam).
            None: tau changes over time, starting from tau0.
    """

    p0: Any
    s0: Any
    tau0: Any = 0.0
    alpha_p: Any = 1.0
    beta: Any = 0.4
    eta: Any = 0.04
    sigma2: Any = 0.5
    fixed_tau: Any = None

    def __post_init__(self) -> None:
        names = ["p0", "s0", "tau0", "alpha_p", "beta", "eta", "sigma2"]
        names += [] if self.fixed_tau is None else ["fixed_tau"]
        for name, value in together(**{name: reals(name, getattr(self, name)) for name in names}).items():
            object.__setattr__(self, name, value)

    @property
    def kappa(self) -> Tensor:
        """1 + sigma2."""
        return 1 + self.sigma2

    @property
    def c(self) -> Tensor:
        """The conserved quantity, s(0) - p(0)^2 / alpha_p."""
        return self.s0 - self.p0**2 / self.alpha_p

    @property
    def held(self) -> bool:
        """Whether tau is fixed."""
        return self.fixed_tau is not None

    @cached_property
    def state(self) -> tuple[solver.State, solver.State]:
        """Initial unknowns (y, and w_a unless tau is fixed) and parameters for the solver. (B,) each"""
        big, weight = self.p0 / self.alpha_p.sqrt(), self.s0.sqrt()
        upper = self.c >= 0
        g = torch.where(upper | (big > 0), 1.0, -1.0).to(big) * self.alpha_p.sqrt()
        y = torch.where(upper, big, weight)
        last = self.fixed_tau if self.held else self.beta
        parameters = (g, self.kappa, self.eta, self.c.abs(), upper, last)
        unknowns = (y,) if self.held else (y, self.tau0 * weight)
        return _flat(unknowns), _flat(parameters)

    @property
    def rates(self) -> solver.Rates:
        """Right-hand side of the equations for the unknowns of :attr:`state`."""
        return _rates_held if self.held else _rates_free

    def final(
        self,
        t_end: Any,
        *,
        rtol: float = 1e-8,
        atol: float = solver.ATOL,
        lowest_k: bool = False,
        stiff: bool = False,
        compiled: bool | None = None,
        progress: Callable[[int], None] | None = None,
    ) -> "Final":
        """Compute the state of all modes at ``t_end``, in one batch.

        Args:
            t_end: end time, >= 0; broadcast with the modes.
            lowest_k: also find the smallest k(t) over [0, t_end]; this takes longer.
            stiff: use :func:`stopgrad.theory.solver.solve_stiff`, unless ``lowest_k`` is asked for.
            rtol, atol, compiled: see :func:`stopgrad.theory.solver.solve`.
            progress: called with the number of modes finished since its last call.

        Raises:
            UsageError: if ``t_end`` is outside its domain.
        """
        end = together(t_end=reals("t_end", t_end).to(self.p0.device), p0=self.p0)["t_end"]
        y, parameters = replace(self, p0=self.p0.expand(end.shape)).state
        if stiff and not lowest_k:
            solution = solver.solve_stiff(self.rates, y, parameters, *_flat((end,)), rtol=rtol, atol=atol)
        else:
            solution = solver.solve(
                self.rates, y, parameters, *_flat((end,)),
                rtol=rtol, atol=atol, watch=_k if lowest_k else None, compiled=compiled, progress=progress,
            )  # fmt: skip
        p, s, tau = (value.reshape(end.shape) for value in observe(solution.t, solution.y, parameters))
        lowest = None if solution.lowest is None else solution.lowest.reshape(end.shape)
        return Final(p, s, tau, lowest)

    def at(self, final: "Final") -> "Modes":
        """Return the same modes, with a final state as their initial state."""
        return replace(self, p0=final.p, s0=final.s, tau0=torch.where(final.s > 0, final.tau, 0.0))

    def trajectory(self, t: Any, *, rtol: float = 1e-12) -> "Trajectory":
        """Solve ONE mode by `scipy.integrate.solve_ivp` (DOP853) at times that increase from 0. (N,)

        ``rtol`` is the relative error allowed in a step. Raises UsageError for several modes or other times.
        """
        times = torch.from_numpy(increasing(t))
        if self.p0.numel() != 1:
            raise UsageError(f"trajectory: of one mode at a time, these are {self.p0.numel()}; use final()")
        y0, parameters = self.state
        y = solver.course(self.rates, y0, parameters, times, rtol=rtol)
        p, s, tau = observe(times, y, parameters)
        return Trajectory(self, times, p, s, tau)


@dataclass(frozen=True)
class Final:
    """Final state of a batch of modes; every field has the shape of the batch.

    Attributes:
        p, s: eigenvalues of the predictor and of the data.
        tau: ratio of target to online network; nan if s is 0 and tau is not fixed.
        lowest_k: the smallest k(t) over time, if requested; -inf if w passed through 0, and tau through
            infinity.
    """

    p: Tensor
    s: Tensor
    tau: Tensor
    lowest_k: Tensor | None = None


@dataclass(frozen=True)
class Trajectory:
    """Trajectory of one mode; t, p, s, tau are of shape (N,)."""

    modes: Modes
    t: Tensor
    p: Tensor
    s: Tensor
    tau: Tensor

    @property
    def k(self) -> Tensor:
        """The eigenvalue of K for this mode, see :func:`alignment`. (N,)"""
        return alignment(self.p, self.s, self.tau, self.modes.alpha_p, self.modes.eta, self.modes.sigma2)

    @property
    def end(self) -> Final:
        """The last state, in the shape of ``modes``."""
        return Final(*(value[-1].reshape(self.modes.p0.shape) for value in (self.p, self.s, self.tau)))

    @property
    def invariant_drift(self) -> float:
        """Largest |e^{2 eta t} (s - p^2 / alpha_p) - c|, relative to s + p^2 / alpha_p."""
        square = self.p**2 / self.modes.alpha_p
        gap = self.s - square - self.modes.c * torch.exp(-2 * self.modes.eta * self.t)
        return (gap.abs() / (self.s + square).clamp(min=torch.finfo(self.s.dtype).tiny)).max().item()


def slopes(p: Tensor, s: Tensor, tau: Tensor, modes: Modes) -> tuple[Tensor, Tensor, Tensor]:
    """Return p', s' and tau' as in the paper (tian2021, Eqs. 11-13); tau' is 0 if tau is fixed.

    Examples:
        >>> mode = Modes(p0=0.5, s0=0.25, eta=0.0, sigma2=0.0, fixed_tau=1.0)
        >>> [float(slope) for slope in slopes(mode.p0, mode.s0, torch.tensor(1.0), mode)]
        [0.125, 0.125, 0.0]
    """
    pull = tau - modes.kappa * p
    dp = modes.alpha_p * s * pull - modes.eta * p
    log_s = 2 * (p * pull - modes.eta)
    dtau = torch.zeros_like(tau) if modes.held else modes.beta * (1 - tau) - tau * log_s / 2
    return dp, s * log_s, dtau


def alignment(p: Any, s: Any, tau: Any, alpha_p: Any, eta: Any, sigma2: Any) -> Any:
    """Return k, the mode's eigenvalue of K (tian2021, Theorem 3 and Eq. 17).

    While k stays positive, the eigenspaces of predictor and data align. For two modes, the sum of their k
    must be positive. On the parabola alpha_p s = p^2, k does not depend on alpha_p. So Observation 6 of the
    paper (a larger alpha_p helps alignment) only holds off the parabola.

    Examples:
        >>> float(alignment(p=1.0, s=1.0, tau=1.0, alpha_p=1.0, eta=0.0, sigma2=0.0))
        0.5
    """
    return (1 + sigma2) * (alpha_p * s / 2 + p**2) - tau * p + 1.5 * eta


def tau_closed_form(t: Any, weight: Any, beta: float, tau0: float) -> np.ndarray:
    """Return tau(t) for a given weight w(t) = sqrt(s(t)) (tian2021, Eq. 15, for any c and tau(0)).

        tau = (tau_0 w_0 e^{-beta t} + beta int_0^t w(t') e^{-beta (t - t')} dt') / w(t)

    Args:
        t: times, increasing from 0. (N,)
        weight: w at these times, not 0. (N,)
        beta: rate at which the target network follows, >= 0.
        tau0: tau(0).

    Returns:
        tau at these times. (N,) The integral uses a cubic spline through w, so the times must be closely
        spaced.

    Examples:
        >>> t = np.linspace(0, 1, 11)
        >>> tau = tau_closed_form(t, weight=np.ones(11), beta=1.0, tau0=0.0)
        >>> round(float(tau[-1]), 3)  # 1 - 1 / e
        0.632
    """
    times, values = np.asarray(t, dtype=np.float64), np.asarray(weight, dtype=np.float64)
    # integrate from each time to the next, so that e^{beta t} cannot overflow
    spline = CubicSpline(times, values)
    nodes, shares = np.polynomial.legendre.leggauss(8)
    target = np.empty_like(values)
    target[0] = tau0 * values[0]
    for i, (start, stop) in enumerate(pairwise(times)):
        inside = start + (nodes + 1) / 2 * (stop - start)
        grown = (shares * spline(inside) * np.exp(-beta * (stop - inside))).sum() * (stop - start) / 2
        target[i + 1] = target[i] * np.exp(-beta * (stop - start)) + beta * grown
    return target / values


def _flat(values: solver.State) -> solver.State:
    return tuple(value.reshape(-1).contiguous() for value in values)


def observe(t: Tensor, y: solver.State, parameters: solver.State) -> tuple[Tensor, Tensor, Tensor]:
    """Compute p, s and tau from the solver's unknowns."""
    g, _, eta, c, upper, last = parameters[:6]
    z_square = y[0] ** 2 + c * torch.exp(-2 * eta * t)
    weight = torch.where(upper, z_square.sqrt(), y[0])
    p = g * torch.where(upper, y[0], z_square.sqrt())
    tau = last.expand(p.shape) if len(y) == 1 else y[1] / weight
    return p, torch.where(upper, z_square, y[0] ** 2), tau


def _rates_free(t: Any, y: Any, parameters: Any, of: Any = torch) -> Any:
    g, kappa, eta, c, upper, beta = parameters[:6]
    z = of.sqrt(y[0] * y[0] + c * of.exp(-2 * eta * t))
    pull = y[1] - kappa * g * y[0] * z
    return g * z * pull - eta * y[0], beta * (of.where(upper, z, y[0]) - y[1])


def _rates_held(t: Any, y: Any, parameters: Any, of: Any = torch) -> Any:
    g, kappa, eta, c, upper, tau = parameters[:6]
    z = of.sqrt(y[0] * y[0] + c * of.exp(-2 * eta * t))
    pull = tau * of.where(upper, z, y[0]) - kappa * g * y[0] * z
    return (g * z * pull - eta * y[0],)


def _k(t: Tensor, y: solver.State, parameters: solver.State) -> tuple[Tensor, Tensor]:
    """Compute :func:`alignment` from the solver's unknowns, and its derivative over time."""
    g, kappa, eta, _, _, beta = parameters[:6]
    p, s, tau = observe(t, y, parameters)
    half = kappa * g * g / 2
    pull = tau - kappa * p
    dp, log_s = g * g * s * pull - eta * p, 2 * (p * pull - eta)
    dtau = torch.zeros_like(p) if len(y) == 1 else beta * (1 - tau) - tau * log_s / 2
    value = half * s + kappa * p * p - tau * p + 1.5 * eta
    crossed = ~parameters[4] & (y[0] < 0)  # w has passed through 0, so tau p has passed through +inf
    return torch.where(crossed, -torch.inf, value), half * s * log_s + (2 * kappa * p - tau) * dp - dtau * p
