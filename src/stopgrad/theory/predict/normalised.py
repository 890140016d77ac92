"""Mode equations for a normalised loss, with a learned linear predictor and stop-gradient.

The loss is -E cos(W_p W x1, sg(W_a x2)). A mode has the weights p, w and w_a of
:mod:`stopgrad.theory.predict`. Two more numbers hold the weights that fit no mode: q is the squared length of
the rest of its column of W_p, and b that of the rest of its row of W. Both add variance, but no agreement
between the views. We derived the following; it has no fitted constant.

Mean gradient. A mode gives z the variance f = w^2 l_s + b l. Here l = sum l_s^2 / sum l_s, because noise
fills b in proportion to each input's variance. If many modes are alive, lengths vary little between images.
The squared lengths of prediction and target, and their cosine, are then

    P^2 = sum (p^2 + q) f,    T^2 = sum (w_a^2 l_s + b l),    cos = sum p w w_a l_d / (P T).

The derivatives of this cosine at a fixed target give, with k = cos T / P,

    w' = (p w_a l_d - k (p^2 + q) w l_s) / (P T) - eta w      b' = -2 (k (p^2 + q) l / (P T) + eta) b
    p' = alpha_p (w w_a l_d - k p f) / (P T) - eta p          q' = -2 (alpha_p k f / (P T) + eta) q.

For q = b = 0, w' is Theorem 2 of halvagal2023 at constant lengths. These are the Euclidean equations,
except for two numbers that all modes share. The factor 1 / (P T) speeds up learning as the weights shrink.
And k makes the gradient orthogonal to the weights, so that a mode can grow only at the expense of others.

Noise. So in the flow, ||W||^2 falls as e^{-2 eta t}, and learning becomes ever faster. In SGD this ends,
because a step with the gradient G gives exactly

    ||W||^2 <- (1 - lr eta)^2 ||W||^2 + lr^2 ||G||^2.

G is proportional to 1 / ||W||. So the weights do not vanish, but settle where a step turns them by an angle
of about sqrt(2 lr eta). This is the effective learning rate. Most of G is noise of the batch. The gradient of
one pair of views is -W_p^T e x1^T for W and -e z1^T for W_p, with the error e = (t2 - k W_p z1) / (P T). We
treat e and x as independent, and add the variance of a row of W's step to b, and that of a column of W_p's
step to q. A batch of B images has 2 B pairs, and the two pairs of an image are correlated.

Competition. At rest, the noise keeps q and b above 0. This lowers k until the mean gradient makes up for the
weight decay, which it can do only in modes with l_d^2 / (4 l_s) >= eta k P T. For small steps, this threshold
depends on the optimiser only through lr eta / B. The larger that is, the fewer modes survive. So a collapse
is a loss of rank, and not of length.

Start. We assume that W turns its strongest modes to the directions that a random W_p predicts best. So p
starts at the eigenvalues of the symmetric part of W_p (Wigner's semicircle), in the order of l_d. The
antisymmetric part is q, and b starts at 0.

Limits. With only a few modes alive, lengths do vary, and the equations are rough. Noise also turns modes into
each other, which spreads their sizes. This is left out, so the rank tends to be too high. The target shares
the encoder's b. A symmetric predictor differs from a free one only in its start.

Shapes: n modes; all arrays are (n,), float64.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

import numpy as np

from stopgrad.methods.predictors import Linear
from stopgrad.theory.predict.answers import Beyond, TooFast
from stopgrad.theory.predict.data import DataStatistics

COLUMN = {"default": 1 / 3, "xavier": 1.0}
"""`Linear.init` -> mean squared length of a column of a random W_p."""
MAX_STEPS = 1_000_000
"""The equations are applied once for each step of the run, so a longer run would take minutes."""
NOTE = (
    "With a normalised loss, modes compete: the larger lr * eta / batch size, the fewer survive. The theory "
    "assumes one linear layer without bias, an output for each mode, and plain SGD. It tends to overestimate "
    "the rank, most of all if few modes are alive, and so misses collapses."
)


class Weights(NamedTuple):
    """The weights of all modes, as in the module's docstring."""

    p: np.ndarray
    q: np.ndarray
    w: np.ndarray
    w_a: np.ndarray
    b: np.ndarray


def predictor_start(predictor: Linear, data: DataStatistics) -> tuple[np.ndarray, float]:
    """Return typical initial values of p and q; see "Start" in the module's docstring."""
    from scipy.stats import semicircular  # slow to import

    if predictor.init == "identity":
        return np.ones_like(data.l_d), 0.0
    half = COLUMN[predictor.init] / 2
    places = data.l_d.argsort(kind="stable").argsort()
    p = semicircular.ppf((places + 0.5) / len(places), scale=2 * np.sqrt(half))
    return p, 0.0 if predictor.symmetric else half


@dataclass(frozen=True)
class NormalisedEquations:
    """Steps of SGD with the cosine distance. ``tau`` is `Ema.tau`, or 0 for the online network as target."""

    data: DataStatistics
    lr: float
    alpha_p: float
    eta: float
    batch_size: int
    tau: float = 0.0

    def after(self, steps: int, now: Weights) -> Weights:
        """Return the weights after some steps, or raise `Beyond`."""
        if steps > MAX_STEPS:
            raise Beyond(f"steps: the theory of a normalised loss follows at most {MAX_STEPS:,} steps")
        if self.lr * self.eta >= 1:
            raise TooFast("lr: with lr * eta >= 1, weight decay erases the weights in one step")
        try:
            with np.errstate(all="raise", under="ignore"):
                for _ in range(steps):
                    now = self.step(now)
        except FloatingPointError:
            raise Beyond("distance: a vector has the length 0 or infinity, so it has no cosine") from None
        return now

    def step(self, now: Weights) -> Weights:
        """Return the weights after one step of the optimiser and of the target."""
        p, q, w, w_a, b = now
        l_d, l_s = self.data.l_d, self.data.l_s
        f, f_a, column = self.variances(w, b), self.variances(w_a, b), p**2 + q
        prediction, agreement = column @ f, p * w * w_a
        k = agreement @ l_d / prediction
        rate = self.lr / np.sqrt(prediction * f_a.sum())
        rate_p, kept = self.alpha_p * rate, 1 - self.lr * self.eta

        # of the error P T e, and between the errors of an image's two pairs
        variance = f_a + k**2 * column * f - 2 * k * agreement * l_d
        covariance = (w_a**2 + k**2 * column * w**2) * l_d - 2 * k * agreement * l_s
        pairs = 2 * self.batch_size
        of_output = (variance * l_s.sum() + covariance * l_d.sum()) / pairs
        noise_b = p**2 * of_output + q * of_output.sum() / len(q)
        noise_q = (variance.sum() * f + covariance.sum() * w**2 * l_d) / pairs

        new_w = kept * w + rate * (p * w_a * l_d - k * column * w * l_s)
        return Weights(
            p=kept * p + rate_p * (w * w_a * l_d - k * p * f),
            q=q * (kept - rate_p * k * f) ** 2 + rate_p**2 * noise_q,
            w=new_w,
            w_a=self.tau * w_a + (1 - self.tau) * new_w,
            b=b * (kept - rate * k * column * self._l) ** 2 + rate**2 * noise_b,
        )

    def variances(self, w: np.ndarray, b: np.ndarray) -> np.ndarray:
        """Return f, the variance of each mode's output."""
        return np.asarray(w**2 * self.data.l_s + np.maximum(b, 0) * self._l)  # 0 may be rounded to less

    @cached_property
    def _l(self) -> float:
        return float(np.average(self.data.l_s, weights=self.data.l_s))
