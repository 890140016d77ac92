"""A learned linear predictor with stop-gradient."""

from collections.abc import Callable
from functools import cached_property
from typing import Any

import numpy as np

from stopgrad.theory.basins import collapses
from stopgrad.theory.fixed_points import roots
from stopgrad.theory.modes import Modes
from stopgrad.theory.predict.mode_equations import STEEP, TINY, ModeEquations, ModeInputs, State


class Learned(ModeEquations):
    """Linear predictor with stop-gradient.

    c = e^{2 eta t} (s - p^2 / alpha_p) is conserved. It is used to compute the larger of w and
    p / sqrt(alpha_p) from the smaller one, which avoids cancellation. So the unknowns are p and w_a if c > 0,
    otherwise those of the base class.

    For eta > 0 this class itself decides which modes survive. :func:`stopgrad.theory.basins.collapses` uses
    explicit steps, which take long for a slow decay and a fast target.
    """

    note = (
        "Linear predictor: the modes of tian2021, section 3, Eqs. 11-17. A mode can survive only for "
        "eta <= l_d^2 / (4 l_s), and then ends at the far root of l_s p^2 - l_d p + eta = 0."
    )

    learned = True

    def __init__(self, inputs: ModeInputs):
        super().__init__(inputs)
        x = inputs
        self.numbers = ("eta", "alpha_p", *(("ema",) if x.follows else ()), "s0")
        self.fallback = "eta" if np.any(x.s0) else "s0"
        self.c = np.broadcast_to(x.s0 - x.p0**2 / x.alpha_p, self.shape)
        self.against = np.broadcast_to(x.p0 * np.sign(x.l_d) < 0, self.shape)
        self.upper = (self.c > 0) | ((self.c == 0) & ~self.against)
        # the solver needs these at every step
        self._all_upper, self._any_upper = bool(self.upper.all()), bool(self.upper.any())
        self._size_of_c, self._sign_of_p = np.abs(self.c), np.sign(x.p0)
        near, far = (root.numpy() for root in roots(x.eta / x.l_s, 0.0, x.l_d / x.l_s))
        self.near, self.far = np.broadcast_to(near, self.shape), np.broadcast_to(far, self.shape)

    @property
    def rate(self) -> float | None:
        """eta - `edge` if this is positive and the target is the online network, otherwise None."""
        return self.x.eta - self.edge if self.x.eta > self.edge and not self.x.follows else None

    @property
    def edge(self) -> float:
        """The largest weight decay at which a mode has a fixed point besides 0."""
        return float((self.x.l_d**2 / (4 * self.x.l_s)).max())

    @cached_property
    def swings(self) -> np.ndarray:
        """Modes with p and l_d of opposite signs and c <= 0 at the start, for an EMA target. (..., n)"""
        return self.x.follows & self.against & ~self.upper

    @cached_property
    def plain(self) -> np.ndarray:
        """Modes with p and w_a as unknowns, and modes that swing. (..., n)"""
        return self.upper | self.swings

    @property
    def scale(self) -> np.ndarray:
        """For p and w_a, the smaller of the initial value and the near root. (..., n)"""
        size = np.maximum(np.abs(self.x.p0), np.sqrt(self.x.alpha_p) * self.w0)
        near = np.where(np.nan_to_num(self.near) != 0, np.abs(self.near), size)
        least = np.where(size > TINY, np.minimum(size, near), 1.0)
        return np.where(self.upper, least * np.minimum(1.0, 1 / np.sqrt(self.x.alpha_p)), super().scale)

    def unknowns(self) -> np.ndarray:
        """Return the initial unknowns: p and w_a where c > 0. (..., n, K)"""
        first = super().unknowns()
        above = np.stack([self.start, self.w0], axis=-1)[..., : first.shape[-1]]
        return np.where(self.upper[..., None], above, first)

    def read(self, t: Any, y: np.ndarray) -> State:
        """Return the state; the larger of w and p / sqrt(alpha_p) is computed from the smaller one."""
        x, upper = self.x, self.upper
        left = self._size_of_c * np.exp(-2 * x.eta * t)
        if not self._any_upper:
            return self._read_below(y, left)
        first = y[..., 0]
        above = np.sqrt(first**2 / x.alpha_p + left)
        if self._all_upper:
            return State(first, above, y[..., -1] if x.follows else above)
        p, w, w_a = self._read_below(y, left)
        w = np.where(upper, above, w)
        return State(np.where(upper, first, p), w, np.where(upper, y[..., -1], w_a) if x.follows else w)

    def _read_below(self, y: np.ndarray, left: np.ndarray) -> State:
        """Return the state for the unknowns of the base class, if ``left`` remains of |c|."""
        w, w_a = self._weights(y)
        return State(self._sign_of_p * np.sqrt(self.x.alpha_p * (w**2 + left)), w, w_a)

    def slopes(self, t: float, y: np.ndarray) -> np.ndarray:
        """Return the derivatives of the unknowns: of p and w_a where c > 0. (..., n, K)"""
        x, now = self.x, self.read(t, y)
        if not self._any_upper:
            return self._slopes_below(y, now)
        (p, w, w_a), above = now, np.empty(y.shape)
        above[..., 0] = x.alpha_p * w * (w_a * x.l_d - p * w * x.l_s) - x.eta * p
        if x.follows:
            above[..., 1] = x.beta * (w - w_a)
        if self._all_upper:
            return above
        return np.where(self.upper[..., None], above, self._slopes_below(y, now))

    def _slopes_below(self, y: np.ndarray, now: State) -> np.ndarray:
        """Return the derivatives for the unknowns of the base class. (..., n, K)"""
        x, p, ahead = self.x, now.p, self._ahead(y)
        # p may be tiny and w_a / w huge, but their product is neither
        product = np.exp(np.minimum(np.log(np.abs(p) + 1e-300) + ahead, STEEP))
        falling = np.sign(p) * product * x.l_d - p**2 * x.l_s - x.eta
        return self._slopes(p, falling, ahead, now)

    def survivors(self) -> np.ndarray:
        """Return which modes survive: by a closed form for eta = 0, otherwise by integration. (..., n)"""
        x = self.x
        still = np.broadcast_to(x.eta == 0, self.shape)
        alive = still & self._without_decay() if still.any() else np.zeros(self.shape, dtype=bool)
        open_ = ~still & ~np.isnan(self.far) & (self.upper | ~self.against) & (self.w0 > 0)
        if open_.any():
            fate = self._fates()
            _, path = self.course(lambda now: bool(fate(now)[open_].all()), looks=2)
            # modes that are still undecided started on the edge, and rest at the near root
            alive |= open_ & (fate(State(*(row[-1] for row in path))) >= 0)
        return alive

    @cached_property
    def _lag(self) -> tuple[Any, np.ndarray]:
        """Return theta, and the near root for w_a = theta w. Once w_a / w is above theta, it stays above.

        At w_a / w = theta the derivative of w_a / w is at least
        beta (1 - theta) - theta (theta^2 l_d^2 / (4 l_s) - eta), and theta is the root of this expression. If
        the target is the online network, theta is 1. (..., n) each
        """
        x = self.x
        if not x.follows:
            return 1.0, self.near
        low, high = np.zeros(self.shape), np.ones(self.shape)
        for _ in range(50):
            theta = (low + high) / 2
            up = x.beta * (1 - theta) > theta * ((theta * x.l_d) ** 2 / (4 * x.l_s) - x.eta)
            low, high = np.where(up, theta, low), np.where(up, high, theta)
        return low, roots(x.eta / x.l_s, 0.0, low * x.l_d / x.l_s)[0].numpy()

    def _fates(self) -> Callable[[State], np.ndarray]:
        """Return a function that says which modes are decided in a state, for eta > 0.

        It gives -1 if a mode is certain to die, 1 if to survive, and 0 if this is not yet known. (..., n)

        A mode dies if p, sqrt(alpha_p) w and sqrt(alpha_p) w_a are all smaller than the near root. If they
        are at the far root, it survives. If c >= 0, then p^2 <= alpha_p w^2. With w_a >= theta w, p then
        cannot fall below the near root again.
        """
        root, near, far = np.sqrt(self.x.alpha_p), np.abs(self.near), np.abs(self.far)
        sign, (theta, held) = np.sign(self.x.l_d), self._lag
        safe = np.where(self.c >= 0, np.abs(held), np.nan)
        within = np.maximum(1e-3 * (far - near), 1e-6 * far)

        def fate(now: State) -> np.ndarray:
            p, w, w_a = sign * now.p, np.abs(now.w), np.abs(now.w_a)
            sizes = np.array([np.abs(p), root * w, root * w_a])
            climbed = (p >= safe) & (w_a >= theta * w)
            arrived = np.abs(sizes - far).max(axis=0) <= within
            return np.where(sizes.max(axis=0) < near, -1, climbed | arrived)

        return fate

    def _without_decay(self) -> np.ndarray:
        """Return which modes survive for eta = 0; an EMA target ends equal to the online network. (..., n)"""
        x = self.x
        rates = np.broadcast_to(x.alpha_p, self.shape).copy()
        modes = Modes(p0=x.p0, s0=x.s0, alpha_p=rates, eta=0.0, sigma2=0.0, fixed_tau=x.l_d / x.l_s)
        return np.asarray(~collapses(modes).numpy())

    def ends(self, alive: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return p and s: the far root or 0; for eta = 0 they also depend on the conserved c. (n,) each"""
        x = self.x
        left = self.c * (x.eta == 0)
        dead = np.sign(x.p0) * np.sqrt((-x.alpha_p * left).clip(min=0)) + 0.0  # no -0.0
        return np.where(alive, self.far, dead), np.where(alive, self.far**2 / x.alpha_p + left, 0.0)
