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

CONSERVED = "The cosine loss conserves the sum of the eigenvalues"
LAWS: dict[Loss, dict[Variant, str]] = {
    "euclidean": {
        "plain": "Eigenvalues above 0 approach {rest:.3g}, where the predictor's eigenvalue is 1.",
        "isoloss": "Eigenvalues above 0 approach {rest:.3g}, where the predictor's eigenvalue is 1.",
        "no-stop-gradient": "Without stop-gradient, eigenvalues can only fall.",
        "no-predictor": "Without a predictor, the eigenvalues do not change.",
    },
    "cosine": {
        "plain": f"{CONSERVED}.",
        "isoloss": "IsoLoss conserves the sum of λ^(1 + exponent) / (1 + exponent) + ε λ.",
        "no-stop-gradient": (
            f"{CONSERVED}, also without stop-gradient.<br>So they cannot all diverge, as appendix C.2 of the "
            "paper has it. The claim halvagal2023-nosg in the ledger explains the difference."
        ),
        "no-predictor": f"{CONSERVED}. Without a predictor, only the noise moves them.",
    },
}
"""What holds for every start, exponent and eps below 1. The rest of a caption is read from the solution."""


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
    t, s = _solve(network, start, number("t_end", t_end, POSITIVE))
    rest = (1 - eps) ** (1 / exponent) if eps < 1 else 0.0
    figure = style.sketch(
        "Two eigenvalues of the representation",
        f"By t = {t[-1]:g}, λ₁ goes from {s[0, 0]:.3g} to {s[0, -1]:.3g}, and λ₂ from {s[1, 0]:.3g} to "
        f"{s[1, -1]:.3g}.<br>{LAWS[loss][variant].format(rest=rest)}<br>"
        f"A clean view predicts one with noise of variance {NOISE[1]:g}.",
        panels=("in their plane", "over time"),
        height=380,
        gap=0.12,
    )
    grid = np.array(np.meshgrid(*[np.linspace(0, most, ARROWS)] * 2))
    style.directions(figure, *grid, *np.apply_along_axis(network.spectrum_rates, 0, grid))
    style.line(figure, [0, most], [0, most], "equal", style.GREY, dash="dot", width=1.5)
    if loss == "euclidean" and variant in ("plain", "isoloss"):
        style.point(figure, rest, rest, True)
    style.line(figure, s[0], s[1], "solution", style.BLUE, width=3)
    for values, name, colour in zip(s, ("λ₁", "λ₂"), style.SERIES, strict=False):
        style.line(figure, t, values, name, colour, col=2)
    top = max(most, s.max())
    style.axes(figure, *SYMBOLS, x_range=(0, top), y_range=(0, top))
    style.axes(figure, style.SYMBOLS["t"], "λ", col=2, y_range=(0, 1.05 * top))
    return figure


def _solve(network: Siamese, start: np.ndarray, end: float) -> tuple[np.ndarray, np.ndarray]:
    """Return times (T,) and both eigenvalues (2, T). An eigenvalue that reaches 0 stays there."""
    t = log_times(1, TIMES - 1, 1e-3) * end
    course = solve_ivp(
        lambda _, s: network.spectrum_rates(s.clip(min=0)), (0, end), start, "LSODA", t, rtol=1e-7, atol=1e-10
    )
    return course.t, course.y.clip(min=0)
