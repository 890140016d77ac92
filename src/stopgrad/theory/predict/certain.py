"""Methods for which theorems prove a collapse: without a predictor, and without stop-gradient.

For data that do not commute, and so have no modes, only such collapses are predicted (:func:`of_matrices`).
"""

from typing import Any

import numpy as np
import scipy.linalg
from scipy.special import wrightomega

from stopgrad.methods.method import Method
from stopgrad.methods.predictors import Identity, Linear
from stopgrad.methods.target import Ema
from stopgrad.theory.domain import ROUNDING
from stopgrad.theory.predict.answers import ASSUMPTIONS, NO_MODES, Beyond, Prediction
from stopgrad.theory.predict.mode_equations import ModeEquations, State
from stopgrad.theory.predict.reach import check_steps


class NoPredictor(ModeEquations):
    """No predictor, with or without stop-gradient."""

    note = (
        "No predictor: W' = -W (X' + eta I). Without stop-gradient, W' = -W (2 X' + eta I). Source: "
        "tian2021, section 2. Its Eq. 57 has the two factors in the wrong order."
    )
    fallback = "predictor"
    numbers = ("eta",)
    parts = (("predictor", "linear"),)

    @property
    def fall(self) -> np.ndarray:
        """Rate at which w decays. For an EMA target only its sign has a meaning. (..., n)"""
        return (1 if self.x.stops else 2) * (self.x.l_s - self.x.l_d) + self.x.eta

    @property
    def rate(self) -> float | None:
        """The smallest `fall`; None for an EMA target."""
        return None if self.x.follows else float(self.fall.min())

    def survivors(self) -> np.ndarray:
        """Return which modes survive: those that do not decay. (..., n)"""
        return np.asarray((self.fall == 0) & (self.w0 > 0))

    def ends(self, alive: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return p and s; modes that survive keep their initial values. (n,) each"""
        return self.start, np.where(alive, self.x.s0, 0.0)


class Unstopped(ModeEquations):
    """Linear predictor without stop-gradient; p is an unknown too."""

    note = (
        "No stop-gradient: w decays at the rate l_s - |l_d| + eta or faster, with any predictor (tian2021, "
        "Theorem 2). If this rate is 0, a mode survives if s > (1 - p)^2 / alpha_p at the start."
    )
    fallback = "stop_gradient"
    learned = True
    numbers = ("eta", "alpha_p", "s0")
    parts = (("stop_gradient", True),)

    @property
    def rate(self) -> float | None:
        """The rate of Theorem 2."""
        return float(self._fall.min())

    @property
    def _fall(self) -> np.ndarray:
        return self.x.l_s - np.abs(self.x.l_d) + self.x.eta

    @property
    def conserved(self) -> np.ndarray:
        """The conserved s - (1 - p)^2 / alpha_p, with -1 instead of 1 for l_d < 0. (..., n)"""
        return self.x.s0 - (self.x.p0 - np.sign(self.x.l_d)) ** 2 / self.x.alpha_p

    def unknowns(self) -> np.ndarray:
        """Return ln w and p at the start. (..., n, 2)"""
        return np.stack([super().unknowns()[..., 0], self.start], axis=-1)

    def read(self, t: Any, y: np.ndarray) -> State:
        """Return the state: p is an unknown, and the target is the online network."""
        w, _ = self._weights(y[..., :1])
        return State(y[..., 1], w, w)

    def slopes(self, t: float, y: np.ndarray) -> np.ndarray:
        """Return the derivatives of ln w and p. (..., n, 2)"""
        x, (p, w, _) = self.x, self.read(t, y)
        falls = 2 * p * x.l_d - (p**2 + 1) * x.l_s - x.eta
        return np.stack([falls, x.alpha_p * w**2 * (x.l_d - p * x.l_s) - x.eta * p], axis=-1)

    def survivors(self) -> np.ndarray:
        """Return which modes survive: those without decay whose conserved quantity is positive. (..., n)"""
        return np.asarray((self._fall == 0) & (self.conserved > 0))

    def ends(self, alive: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return p and s at the end. (n,) each

        For eta = 0, ds/dp gives s = (x^2 + a ln x^2) / alpha_p + const with x = p - rho, rho = l_d / l_s and
        a = 1 - rho^2. A mode that dies stops where s = 0. The Wright omega function inverts x^2 + a ln x^2.
        """
        x = self.x
        rho = x.l_d / x.l_s
        a, gap = 1 - rho**2, (x.p0 - rho) ** 2
        with np.errstate(divide="ignore", invalid="ignore"):
            square = a * wrightomega((gap - x.alpha_p * x.s0) / a + np.log(gap / a))
        square = np.where(a > 0, square, (gap - x.alpha_p * x.s0).clip(min=0))
        dead = np.where(x.eta == 0, rho + np.sign(x.p0 - rho) * np.sqrt(square), 0.0)
        return np.where(alive, np.sign(x.l_d), dead), np.where(alive, self.conserved, 0.0)


def of_matrices(
    method: Method, X: np.ndarray, X_prime: np.ndarray, lr: float, eta: float, start: float
) -> Prediction:
    """Predict a collapse, or raise `Beyond` if none is certain. ``start`` is p0^2 + alpha_p s0."""
    sigma_s = X + X_prime
    low, noise = (_lowest(m, sigma_s) for m in (X, X_prime))
    bare, stops = isinstance(method.predictor, Identity), method.stops_gradient
    ema = isinstance(method.target, Ema)
    certain, rate = False, None
    if bare:
        certain, cause, note = noise + eta > 0 and not (ema and low < 0), "predictor", NoPredictor.note
        rate = None if ema else (1 if stops else 2) * noise + eta
    elif isinstance(method.predictor, Linear) and not stops:
        # rate of Theorem 2; if X has a negative eigenvalue, J is still a sum of squares, and only eta is left
        rate = (noise if low >= 0 else 0.0) + eta
        cause, note = "stop_gradient", Unstopped.note
        certain = rate > 0
    elif isinstance(method.predictor, Linear):
        edge = float(scipy.linalg.eigvalsh(X @ np.linalg.solve(sigma_s, X))[-1]) / 4
        certain, cause, rate = eta > edge, "eta", None if ema else eta - edge
        note = f"eta is above lambda_max(X Sigma_s^-1 X) / 4 = {edge:.6g}, so every start collapses."
    if not certain:
        raise Beyond(NO_MODES)
    largest = float(np.linalg.eigvalsh(sigma_s)[-1])
    check_steps(lr, largest * ((1.0 if bare else start) + (not stops)) + eta)
    return Prediction(True, (), 0, cause, {}, rate, None, (ASSUMPTIONS, note))


def _lowest(symmetric: np.ndarray, scale: np.ndarray) -> float:
    """Return the smallest eigenvalue, or 0 if it is only a rounding error."""
    value = float(np.linalg.eigvalsh(symmetric)[0])
    return value if abs(value) > ROUNDING * np.abs(scale).max() else 0.0
