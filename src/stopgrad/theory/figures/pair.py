"""Two eigenvalues of a representation under a closed-form predictor (halvagal2023)."""

import numpy as np
from scipy.integrate import solve_ivp

from stopgrad.theory.domain import NONNEGATIVE, POSITIVE, number
from stopgrad.theory.figures import style
from stopgrad.theory.reduced import log_times
from stopgrad.theory.representation import Loss, Siamese, Variant, power

ARROWS, TIMES = 15, 201
SYMBOLS = "λ<sub>1</sub>, eigenvalue of W W<sup>T</sup>", "λ<sub>2</sub>, eigenvalue of W W<sup>T</sup>"
NOISE = (0.0, 0.01)  # of the query and the key, as in the published figures

READINGS: dict[Loss, dict[Variant, str]] = {
    "euclidean": {
        "plain": "Both eigenvalues go to 1. A small one takes longer, because its rate is proportional to λ.",
        "isoloss": "Both eigenvalues go to 1, and small ones grow as fast as others.",
        "no-stop-gradient": "Without stop-gradient eigenvalues only fall.",
        "no-predictor": "Without a predictor nothing is learned.",
    },
    "cosine": {
        "plain": "Both eigenvalues end at their initial mean, because their sum is conserved.",
        "isoloss": "The eigenvalues become equal, and the mean of λ^(1 + exponent) is conserved.",
        "no-stop-gradient": "Without stop-gradient, the eigenvalues move apart.",
        "no-predictor": "Without a predictor nothing is learned.",
    },
}


def two_eigenvalues(
    loss: Loss = "euclidean",
    variant: Variant = "plain",
    first: float = 0.1,
    second: float = 0.6,
    exponent: float = 1.0,
    eps: float = 0.0,
    most: float = 1.5,
    t_end: float = 20.0,
) -> style.Sketch:
    """Plot the path of two eigenvalues in their plane, and both over time.

    Args:
        loss, variant: see :mod:`stopgrad.theory.representation`.
        first, second: the eigenvalues of W W^T at the start, >= 0.
        exponent, eps: the predictor's eigenvalues are s^exponent + eps. DirectPred has the exponent 1/2, the
            published figures 1.
        most: upper end of both axes, > 0.
    """
    network = Siamese(loss, variant, power(exponent, eps), *NOISE)
    start = np.array([number("first", first, NONNEGATIVE), number("second", second, NONNEGATIVE)])
    most = number("most", most, POSITIVE)
    figure = style.sketch(
        "Two eigenvalues of the representation",
        f"{READINGS[loss][variant]}<br>A clean view predicts one with noise of variance {NOISE[1]:g}.",
        panels=("in their plane", "over time"),
        height=380,
        gap=0.12,
    )
    grid = np.array(np.meshgrid(*[np.linspace(0, most, ARROWS)] * 2))
    style.directions(figure, *grid, *np.apply_along_axis(network.spectrum_rates, 0, grid))
    style.line(figure, [0, most], [0, most], "equal", style.GREY, dash="dot", width=1.5)
    if loss == "euclidean" and variant in ("plain", "isoloss"):
        rest = (1 - eps) ** (1 / exponent) if eps < 1 else 0.0
        style.point(figure, rest, rest, True)
    t, s = _solve(network, start, number("t_end", t_end, POSITIVE))
    style.line(figure, s[0], s[1], "solution", style.BLUE, width=3)
    for values, name, colour in zip(s, ("λ₁", "λ₂"), style.SERIES, strict=False):
        style.line(figure, t, values, name, colour, col=2)
    style.axes(figure, *SYMBOLS, x_range=(0, most), y_range=(0, most))
    style.axes(figure, style.SYMBOLS["t"], "λ", col=2, y_range=(0, 1.05 * max(most, s.max())))
    return figure


def _solve(network: Siamese, start: np.ndarray, end: float) -> tuple[np.ndarray, np.ndarray]:
    """Return times (T,) and both eigenvalues (2, T). An eigenvalue that reaches 0 stays there."""
    t = log_times(1, TIMES - 1, 1e-3) * end
    course = solve_ivp(
        lambda _, s: network.spectrum_rates(s.clip(min=0)), (0, end), start, "LSODA", t, rtol=1e-7, atol=1e-10
    )
    return course.t, course.y.clip(min=0)
