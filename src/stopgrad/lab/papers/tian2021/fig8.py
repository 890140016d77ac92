"""Fig. 8 of Tian et al. 2021: the antisymmetric part of the predictor vanishes.

The paper does not give the size of the matrices or the scale of their initial values; we chose them.
"""

from collections.abc import Sequence

import numpy as np

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.tian2021.common import RTOL, SIGMA2
from stopgrad.theory.figures import style
from stopgrad.theory.reduced import Reduced, log_times

ETAS, TAUS = (0.001, 0.01, 0.05), (0.2, 0.6, 1.0)
N, T_END, POINTS = 8, 1000.0, 60


def start(n: int, seed: int, scale: float = 1.0) -> np.ndarray:
    """Return a W_p with normal entries of standard deviation ``scale`` / sqrt(n). (n, n)"""
    return scale * np.random.default_rng(seed).standard_normal((n, n)) / n**0.5


def predictor_parts(
    W_p: np.ndarray, t: np.ndarray, eta: float, tau: float, sigma2: float
) -> tuple[np.ndarray, np.ndarray]:
    """Return the norms of W_p's symmetric and antisymmetric part, starting from F = W_p^T W_p. (T,) each"""
    free = Reduced(W_p, W_p.T @ W_p, tau=tau, eta=eta, sigma2=sigma2, symmetric=False)
    path = free.trajectory(t, rtol=RTOL).W_p
    return np.linalg.norm(path + path.mT, axis=(1, 2)) / 2, np.linalg.norm(path - path.mT, axis=(1, 2)) / 2


def figure8(
    eta: float, taus: Sequence[float] = TAUS, n: int = N, t_end: float = T_END, seed: int = 0
) -> Result:
    """Fig. 8: symmetric part A and antisymmetric part B of a predictor whose gradient is not symmetrised.

    W_p starts normal with standard deviation 1 / sqrt(n), F at W_p^T W_p. ``taus`` are fixed values in
    increasing order. Numbers: ``antisymmetric``, the largest ||B(t_end)|| / ||B(0)|| over ``taus``;
    ``symmetric_first`` and ``symmetric_last``, ||A(t_end)|| / ||A(0)|| at the smallest and the largest tau.
    """
    W_p, t = start(n, seed), log_times(t_end, POINTS)
    left = [[float(norm[-1] / norm[0]) for norm in predictor_parts(W_p, t, eta, tau, SIGMA2)] for tau in taus]
    numbers = {
        "antisymmetric": max(odd for _, odd in left),
        "symmetric_first": left[0][0],
        "symmetric_last": left[-1][0],
    }
    return Result(numbers)


def figure(
    etas: Sequence[float] = ETAS,
    taus: Sequence[float] = TAUS,
    sigma2: float = SIGMA2,
    n: int = N,
    scale: float = 1.0,
    seed: int = 0,
    t_end: float = T_END,
    points: int = POINTS,
) -> style.Sketch:
    """Plot the symmetric and antisymmetric part of a predictor whose gradient is not symmetrised.

    W_p starts with normal entries of standard deviation ``scale`` / sqrt(n), F at W_p^T W_p.
    """
    W_p, t = start(n, seed, scale), log_times(t_end, points)
    figure = style.sketch(
        "The predictor becomes symmetric by itself",
        "W<sub>p</sub> = A + B, where A is symmetric and B antisymmetric. B (dashed) goes to 0 for every η "
        "and τ, although the gradient is not changed.<br>A (solid) only goes to 0 with a large η and a small "
        f"τ. n = {n}, σ² = {sigma2:g}, F(0) = W<sub>p</sub><sup>T</sup> W<sub>p</sub>.",
        panels=[f"η = {eta:g}" for eta in etas],
        share_y=True,
        gap=0.045,
    )
    for col, eta in enumerate(etas, start=1):
        for colour, tau in zip(style.SERIES, taus, strict=False):
            parts = predictor_parts(W_p, t, eta, tau, sigma2)
            for values, name, dash in zip(parts, "AB", ("solid", "dash"), strict=True):
                style.line(figure, t[1:], values[1:], f"‖{name}‖ for τ = {tau:g}", colour, dash=dash, col=col)
        style.axes(figure, style.SYMBOLS["t"], "Frobenius norm" if col == 1 else "", col=col)
    figure.update_xaxes(type="log", dtick=1)
    figure.update_yaxes(type="log", dtick=1, range=[-4, 0.7])
    return figure


FIG8 = Experiment(
    id="tian2021-fig8",
    section="appendix B, Eqs. 62 and 63, Fig. 8",
    title="The antisymmetric part of the predictor vanishes",
    claim="With weight decay, the antisymmetric part of W_p goes to 0 for every eta and tau, although its "
    "gradient is not changed. The symmetric part only goes to 0 if the decay is large and tau is small.",
    function=figure8,
    figure=figure,
    arms=tuple(Arm(f"eta {eta:g}", {"eta": eta}) for eta in ETAS),
    rule=All(
        *(Always(f"eta {eta:g}", "antisymmetric", high=1e-3) for eta in ETAS),
        *(Always(f"eta {eta:g}", "symmetric_last", low=0.1) for eta in ETAS),
        Always("eta 0.001", "symmetric_first", low=0.1),
        Always("eta 0.05", "symmetric_first", high=1e-3),
    ),
)
