"""Base class for the mode equations of one kind of method: settings, unknowns and integration.

Shapes: n modes, N times, G settings compared, K unknowns of a mode.
"""

import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from scipy.integrate import LSODA

from stopgrad.methods.method import Method
from stopgrad.methods.target import Ema
from stopgrad.theory.predict.answers import Beyond
from stopgrad.theory.predict.data import DataStatistics

# Number of output times, spaced logarithmically between these multiples of the fastest mode's time scale
LOOKS, FIRST, LAST = 1600, 1e-3, 1e12
# ln w is clipped above this value, and ln(w_a / w) outside +- this value
STEEP = 50.0
# Steps of an integration at most
MAX_STEPS = 100_000
# Smaller values count as 0
TINY = 1e-150


@dataclass(frozen=True, eq=False)
class ModeInputs:
    """All inputs of the equations. To compare G settings, alpha_p, eta, ema may be (G, 1) and s0 (G, n)."""

    method: Method
    data: DataStatistics
    lr: float
    alpha_p: Any
    eta: Any
    p0: np.ndarray
    s0: Any
    ema: Any

    @property
    def l_d(self) -> np.ndarray:
        """See `DataStatistics`. (n,)"""
        return self.data.l_d

    @property
    def l_s(self) -> np.ndarray:
        """See `DataStatistics`. (n,)"""
        return self.data.l_s

    @cached_property
    def beta(self) -> Any:
        """Rate at which the target follows."""
        return (1 - self.ema) / self.lr

    @cached_property
    def follows(self) -> bool:
        """Whether the target is a separate network, an EMA of the online network."""
        return isinstance(self.method.target, Ema)

    @cached_property
    def stops(self) -> bool:
        """Whether there is a stop-gradient."""
        return self.method.stops_gradient


def tau_of(method: Method) -> float:
    """Return `Ema.tau`, or nan if the target is the online network."""
    return method.target.tau if isinstance(method.target, Ema) else float("nan")


class State(NamedTuple):
    """Modes at one time, or at N times: p, w and w_a, each (..., n) or (N, ..., n)."""

    p: np.ndarray
    w: np.ndarray
    w_a: np.ndarray


class ModeEquations(ABC):
    """Mode equations of one kind of method.

    The unknowns of a mode are ln w and, for an EMA target, ln(w_a / w). With logarithms, weights can fall by
    any factor and rise again. For modes that swing (:attr:`swings`), the unknowns are w and w_a.

    If an integration fails, it raises `Beyond`.
    """

    note: str
    fallback: str
    """Reported as the cause if no single change prevents the collapse."""
    parts: tuple[tuple[str, Any], ...] = ()
    """Changes of parts to try as a remedy: name and value."""
    numbers: tuple[str, ...] = ()
    """Names of numbers to try as a remedy. `parts` and `numbers` are in the order of `Prediction.cause`."""
    power = 1
    """Exponent of p in the gradient of w; 0 for the straight-through gradient."""
    coupled = False
    """Whether modes influence each other."""
    learned = False
    """Whether the predictor is learned, so that p is an unknown with the start p0."""

    def __init__(self, inputs: ModeInputs):
        self.x = x = inputs
        arrays = (x.l_d, x.alpha_p, x.eta, x.s0, x.ema)
        self.shape = np.broadcast_shapes(*(np.shape(value) for value in arrays))
        self.w0 = np.broadcast_to(np.sqrt(x.s0), self.shape)

    @abstractmethod
    def survivors(self) -> np.ndarray:
        """Whether each mode's s stays away from 0. (..., n)"""

    @abstractmethod
    def ends(self, alive: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """p and s at the end. (n,) each"""

    @property
    def rate(self) -> float | None:
        """See `Prediction.rate`."""
        return None

    @property
    def start(self) -> np.ndarray:
        """p at the start. (..., n)"""
        return np.broadcast_to(self.x.p0, self.shape) if self.learned else self.eigenvalues(self.w0)

    def eigenvalues(self, w: np.ndarray) -> np.ndarray:
        """Return p if it is not learned: 1 without a predictor. (..., n)"""
        return np.ones_like(w)

    @cached_property
    def swings(self) -> np.ndarray:
        """Modes whose weights may pass through 0; all of them die. (..., n)"""
        return np.broadcast_to(self.x.follows & (self.x.l_d < 0), self.shape)

    def speed(self, p: np.ndarray, s: np.ndarray) -> np.ndarray:
        """Return an upper bound on the rates at which deviations from a state decay. (..., n)"""
        x = self.x
        of_encoder = np.asarray(x.l_s * (np.maximum(np.abs(p), p**2) + (not x.stops)) + x.eta)
        return of_encoder + x.l_s * x.alpha_p * s if self.learned else of_encoder

    def unknowns(self) -> np.ndarray:
        """Return the unknowns at the start. (..., n, K)"""
        logs = np.log(np.where(self.w0 > 0, self.w0, 1.0))
        unknowns = [np.where(self.swings, self.w0, logs), np.where(self.swings, self.w0, 0.0)]
        return np.stack(unknowns[: 2 if self.x.follows else 1], axis=-1)

    def read(self, t: Any, y: np.ndarray) -> State:
        """Convert the unknowns y (..., n, K) at the time t to a state."""
        w, w_a = self._weights(y)
        return State(self.eigenvalues(w), w, w_a)

    def slopes(self, t: float, y: np.ndarray) -> np.ndarray:
        """Derivatives of the unknowns. (..., n, K)"""
        x, (p, w, w_a) = self.x, self.read(t, y)
        force, ahead = p**self.power, self._ahead(y)
        pull = force * (np.exp(ahead) * x.l_d - p * x.l_s)
        if not x.stops:
            pull = pull + (p * x.l_d - x.l_s)
        return self._slopes(force, pull - x.eta, ahead, State(p, w, w_a))

    @cached_property
    def _any_swings(self) -> bool:
        return bool(self.swings.any())

    @cached_property
    def _begun(self) -> np.ndarray:
        """1 for modes whose w does not start at 0, else 0. (..., n)"""
        return (self.w0 > 0).astype(np.float64)

    @cached_property
    def plain(self) -> np.ndarray:
        """Modes whose unknowns are not logarithms. (..., n)"""
        return self.swings

    @property
    def scale(self) -> np.ndarray:
        """Size below which an unknown no longer matters; 1 for logarithms. (..., n)"""
        return np.where(self.swings & (self.w0 > 0), self.w0, 1.0)

    def follow(self, times: np.ndarray) -> State:
        """Integrate from time 0, and return the states at increasing times > 0. (N,)"""
        _, path = self._integrate(times, float(times[-1]), lambda now: False)
        return State(*(row[1 : len(times) + 1] for row in path))

    def course(self, done: Callable[[State], bool], looks: int = LOOKS) -> tuple[np.ndarray, State]:
        """Return times (N,) and states, from the start until ``done`` is true or nothing can change."""
        x = self.x
        decays = np.ravel(x.eta)[np.ravel(x.eta) > 0]
        end = max(LAST / self._fastest, 1e3 / decays.min(initial=np.inf))
        return self._integrate(np.geomspace(FIRST / self._fastest, end, looks), end, done)

    @cached_property
    def _fastest(self) -> float:
        """Upper bound on the rates at the start."""
        x = self.x
        return float((self.speed(self.start, x.s0) + x.l_s + (x.beta if x.follows else 0.0)).max())

    def _integrate(
        self, t: np.ndarray, end: float, done: Callable[[State], bool]
    ) -> tuple[np.ndarray, State]:
        """Integrate until ``end`` or until ``done`` is true.

        The solver is LSODA, which switches to implicit steps when fast modes are at rest and slow ones move.
        The error of a step is 1e-9 in units of `scale`, or, except for logarithms, 1e-9 of the value.

        Returns:
            The times 0, those in ``t`` that were reached, and the last one; and the states at these times.
        """
        y0 = self.unknowns()
        first = min(t[0], FIRST / self._fastest)
        errors = (1e-9 * self.scale, np.where(self.plain, 1e-9, 1e-12))
        atol, rtol = (np.broadcast_to(error[..., None], y0.shape).reshape(-1) for error in errors)
        band = y0.shape[-1] * (y0.shape[-2] if self.coupled else 1) - 1

        def rates(t: float, y: np.ndarray) -> np.ndarray:
            return self.slopes(t, y.reshape(y0.shape)).reshape(-1)

        def solver_at(now: float, y: np.ndarray, step: float) -> LSODA:
            return LSODA(rates, now, y, end, first_step=step, rtol=rtol, atol=atol, lband=band, uband=band)

        def end_at(now: float, y: np.ndarray) -> bool:
            return now >= end or done(self.read(now, y.reshape(y0.shape)))

        # LSODA's own choice of the first step is far too long if all slopes are 0 at first
        solver, size = solver_at(0.0, y0.reshape(-1), first), first
        states, seen = [y0.reshape(-1)], 0
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", UserWarning)  # a failed step emits a warning
            for _ in range(MAX_STEPS):
                if end_at(solver.t, solver.y):
                    times = np.array([0.0, *t[:seen], solver.t])
                    path = np.array([*states, solver.y]).reshape(-1, *y0.shape)
                    return times, self.read(times.reshape(-1, *(1 for _ in self.shape)), path)
                before, old = solver.t, solver.y
                solver.step()
                if solver.status == "failed" or self._leapt(
                    old.reshape(y0.shape), solver.y.reshape(y0.shape)
                ):
                    size = min(size, (solver.t - before) or size) / 50
                    if size < 1e-15 * max(before, first):
                        break
                    solver = solver_at(before, old, size)
                    continue
                size = solver.t - before
                reached = int(t.searchsorted(solver.t, side="right"))
                if reached > seen:
                    states.extend(solver.dense_output()(t[seen:reached]).T)
                    seen = reached
        raise Beyond(f"p0: the equations could not be solved beyond t = {solver.t:g}")

    def _leapt(self, old: np.ndarray, new: np.ndarray) -> bool:
        """Return whether a step was so long that LSODA missed the fast rise of a tiny weight."""
        u, rise = new[..., 0], new[..., 0] - old[..., 0]
        missed = rise.max() > 2 and (~self.plain & (u > -3) & (rise > 2)).any()
        return bool(missed or not np.isfinite(new).all())

    def _weights(self, y: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return w and w_a. (..., n) each"""
        first = y[..., 0]
        w = np.exp(np.minimum(first, STEEP)) * self._begun
        w_a = w * np.exp(self._ahead(y)) if self.x.follows else w
        if not self._any_swings:
            return w, w_a
        return np.where(self.swings, first, w), np.where(self.swings, y[..., -1], w_a)

    def _ahead(self, y: np.ndarray) -> np.ndarray:
        """ln(w_a / w); meaningless for modes that swing. (..., n)"""
        if not self.x.follows:
            return np.zeros(y.shape[:-1])
        return np.asarray(np.minimum(np.maximum(y[..., -1], -STEEP), STEEP))  # faster than clip

    def _slopes(self, force: np.ndarray, falling: np.ndarray, ahead: np.ndarray, now: State) -> np.ndarray:
        """Return the unknowns' derivatives. (..., n, K)

        They follow from ``falling``, which is (ln w)'. If a mode swings, they follow from w', in which
        ``force`` is the factor of the residual.
        """
        x, (p, w, w_a) = self.x, now
        slopes = np.empty((*self.shape, 2 if x.follows else 1))
        slopes[..., 0] = falling
        if x.follows:
            slopes[..., 1] = x.beta * np.expm1(-ahead) - falling
        if self._any_swings:  # only with a target that follows
            np.copyto(slopes[..., 0], force * (w_a * x.l_d - p * w * x.l_s) - x.eta * w, where=self.swings)
            np.copyto(slopes[..., 1], x.beta * (w - w_a), where=self.swings)
        return slopes
