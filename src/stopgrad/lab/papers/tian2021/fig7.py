"""Fig. 7 of Tian et al. 2021: the target's weights stay proportional to the network's.

The paper does not give the size of the matrices or the scale of their initial values; we chose them.
"""

from collections.abc import Sequence

import numpy as np

from stopgrad.errors import UsageError
from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.tian2021.common import SIGMA2
from stopgrad.theory.domain import POSITIVE, number, several, whole
from stopgrad.theory.figures import style
from stopgrad.theory.flow import Flow
from stopgrad.theory.reduced import log_times

GAMMAS, ETAS = (0.9, 0.99, 0.996), (0.0, 0.01, 0.1)
N, SCALE, RUNS, T_END, POINTS = 4, 0.3, 10, 20.0, 30
LEARNING_RATE = 0.01
"""The learning rate that relates gamma_a to beta: beta = (1 - gamma_a) / 0.01, as in the caption of Fig.
5."""


def target_cosines(
    t: np.ndarray, eta: float, beta: float, sigma2: float, n: int, scale: float, runs: int, seed: int
) -> np.ndarray:
    """Return the cosine of W_a and W at the times t, (T,), for random starts with W_a = 0. (runs, T - 1)

    The initial entries of W and W_p are normal with standard deviation ``scale`` / sqrt(n). Run i has the
    seed ``seed`` + i. There is no cosine at t = 0.
    """
    same, found = np.eye(n), []
    for run in range(runs):
        W, W_p = scale / n**0.5 * np.random.default_rng(seed + run).standard_normal((2, n, n))
        flow = Flow(same, sigma2 * same, W, W_p, np.zeros_like(W), beta=beta, eta=eta)
        found.append(flow.trajectory(t, rtol=1e-6).target_cosine[1:])
    return np.stack(found)


def figure7(
    gamma: float,
    etas: Sequence[float] = ETAS,
    scale: float = SCALE,
    n: int = N,
    runs: int = RUNS,
    t_end: float = T_END,
) -> Result:
    """Fig. 7: whether W_a stays a multiple of W (Assumption 1), from W_a(0) = 0.

    Number: ``lowest_mean``, the smallest cosine of W_a and W at any time and for any of ``etas``, as a mean
    over the starts of `target_cosines`, which the figure shows.
    """
    t, beta = log_times(t_end, POINTS), (1 - gamma) / LEARNING_RATE
    cosines = np.stack([target_cosines(t, eta, beta, SIGMA2, n, scale, runs, seed=0) for eta in etas])
    return Result({"lowest_mean": float(cosines.mean(axis=1).min())})


def figure(
    gammas: Sequence[float] = GAMMAS,
    etas: Sequence[float] = ETAS,
    sigma2: float = SIGMA2,
    learning_rate: float = LEARNING_RATE,
    n: int = N,
    scale: float = SCALE,
    runs: int = RUNS,
    seed: int = 0,
    t_end: float = T_END,
    points: int = POINTS,
) -> style.Sketch:
    """Plot the cosine of W_a and W over time, to test whether W_a is a multiple of W (Assumption 1).

    Args:
        gammas: up to 6 shares of the target kept in a step, in [0, 1); beta = (1 - gamma) / learning_rate.
        scale: W and W_p start with normal entries of standard deviation scale / sqrt(n), W_a starts at 0.
        runs: number of random starts.
        t_end: end of the time axis, > 0.01.
    """
    kept = several("gammas", gammas, "beta", 6)
    if max(kept) >= 1:
        raise UsageError(f"gammas: {max(kept):g} is outside its domain [0, 1)")
    rate, runs = number("learning_rate", learning_rate, POSITIVE), whole("runs", runs)
    t = log_times(t_end, points)
    figure = style.sketch(
        "The target's weights W<sub>a</sub> stay almost proportional to W",
        "Cosine between the target's weights W<sub>a</sub> and the network's weights W. It is 1 if one is a "
        f"multiple of the other.<br>A line is the mean of {runs} random starts, and its band covers all of "
        f"them. n = {n}, σ² = {sigma2:g}, W<sub>a</sub>(0) = 0.",
        panels=[f"η = {eta:g}" for eta in etas],
        share_y=True,
        gap=0.045,
    )
    low = 0.98
    for col, eta in enumerate(etas, start=1):
        for colour, gamma in zip(style.SERIES, kept, strict=False):
            found = target_cosines(t, eta, (1 - gamma) / rate, sigma2, n, scale, runs, seed)
            low = min(low, found.min())
            name = f"γ<sub>a</sub> = {gamma:g} (β = {(1 - gamma) / rate:g})"
            style.band(figure, t[1:], found.min(axis=0), found.max(axis=0), name, colour, col=col)
            style.line(figure, t[1:], found.mean(axis=0), name, colour, col=col)
        title = "cosine of W<sub>a</sub> and W" if col == 1 else ""
        style.axes(figure, style.SYMBOLS["t"], title, col=col, y_range=(low - 0.005, 1.003))
    figure.update_xaxes(type="log")
    return figure


FIG7 = Experiment(
    id="tian2021-fig7",
    section="appendix B, Assumption 1, Fig. 7",
    title="The target stays proportional to the network",
    claim="From W_a = 0 the cosine of W_a and W stays at 0.9 or above for gamma_a up to 0.996 and eta up to "
    "0.1.",
    function=figure7,
    figure=figure,
    arms=(
        *(Arm(f"gamma_a {gamma:g}", {"gamma": gamma}) for gamma in GAMMAS),
        Arm("gamma_a 0.996, larger start", {"gamma": 0.996, "scale": 1.0}),
    ),
    rule=All(
        *(Always(f"gamma_a {gamma:g}", "lowest_mean", low=0.9) for gamma in GAMMAS),
        Always("gamma_a 0.996, larger start", "lowest_mean", low=0.9),
    ),
)
