"""Fig. 10 of Tian et al. 2021: a network with one weight in each part.

Symbols: the weights w_p, w and w_a; l_d and l_s of the mode.
"""

from typing import NamedTuple

import numpy as np
from scipy.integrate import solve_ivp

from stopgrad.lab.ledger.rules import All, Always, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.theory.domain import POSITIVE, number
from stopgrad.theory.figures import style
from stopgrad.theory.triplet import WeightTriplet, slopes

L_D, L_S = 0.5, 1.0
"""As in Fig. 10, with alpha_p = beta = 1."""


def ends(case: str, points: int, t_end: float) -> tuple[np.ndarray, np.ndarray, np.ndarray, np.ndarray]:
    """Return the initial w and the final w_p, w and w_a of each start, see `figure10`. (points^2,) each"""
    # an even number of points leaves out 0; the axes differ, so that no start has w_p = -w
    w, other = (
        grid.ravel() for grid in np.meshgrid(np.linspace(-1, 1, points), np.linspace(-0.9, 1.1, points))
    )
    starts = {"held": (other, w, np.ones_like(w)), "tied": (w, w, other), "none": (np.ones_like(w), w, other)}
    still = {"held": 2, "tied": None, "none": 0}[case]

    def rates(_: float, y: np.ndarray) -> np.ndarray:
        change = slopes(*y.reshape(3, -1), l_d=L_D, l_s=L_S)
        return np.concatenate([0 * one if i == still else one for i, one in enumerate(change)])

    solved = solve_ivp(rates, (0, t_end), np.concatenate(starts[case]), "DOP853", rtol=1e-9, atol=1e-12)
    w_p, w_end, w_a = solved.y[:, -1].reshape(3, -1)
    return w, w_p, w_end, w_a


def figure10(case: str, points: int = 10, t_end: float = 1000.0) -> Result:
    """Fig. 10: where the scalar network goes from starts in all quadrants, none of them 0.

    ``case`` selects a panel: "held" has a fixed w_a = 1 and starts in w and w_p; "tied" has w_p = w and
    starts in w and w_a; "none" has no predictor, w_p = 1, and starts in w and w_a.

    Numbers: ``gap``, the largest final |w_a l_d - w_p w l_s|; ``escaped``, the share of starts that end away
    from w = 0; ``escaped_positive`` and ``escaped_negative``, the same for starts with w > 0 and w < 0. For
    "tied" also ``rest``, the largest distance of w_p from l_d / l_s among the starts that escaped.
    """
    w, w_p, w_end, w_a = ends(case, points, t_end)
    out = np.abs(w_end) > 0.01
    numbers = {
        "gap": float(np.abs(w_a * L_D - w_p * w_end * L_S).max()),
        "escaped": float(out.mean()),
        "escaped_positive": float(out[w > 0].mean()),
        "escaped_negative": float(out[w < 0].mean()),
    }
    if case == "tied":
        numbers["rest"] = float(np.abs(w_p - L_D / L_S)[out].max())
    return Result(numbers)


class Panel(NamedTuple):
    """The flow in a plane of two weights.

    Attributes:
        axes: names of the horizontal and the vertical weight.
        x, y, dx, dy: the grid, and the flow on it. (N, N) each
        curves: curves by name, with x in the first row and y in the second. (2, K) each
        points: fixed points x, y and whether they are stable.
    """

    title: str
    axes: tuple[str, str]
    x: np.ndarray
    y: np.ndarray
    dx: np.ndarray
    dy: np.ndarray
    curves: dict[str, np.ndarray]
    points: tuple[tuple[float, float, bool], ...]


W, W_P, W_A = "w", "w<sub>p</sub>", "w<sub>a</sub>"
STABLE, STILL_A, STILL = (
    f"stable points {W_P} w = {W_A} λ<sub>d</sub> / λ<sub>s</sub>",
    f"{W_A}' = 0",
    "w' = 0",
)
COLOURS = {STABLE: style.RED, STILL_A: style.GREEN, STILL: style.ORANGE}
"""Curves of the panels, with their colours."""


def panels(
    l_d: float = L_D, l_s: float = L_S, alpha_p: float = 1.0, beta: float = 1.0, points: int = 15
) -> tuple[Panel, Panel, Panel]:
    """Compute the three panels. The plotted range is ours.

    Raises UsageError for an argument outside its domain.

    - Left: w and w_p with the target fixed at w_a = 1. All starts leave the origin, except those on w_p
      = -sqrt(alpha_p) w.
    - Middle: w and w_a on the invariant w_p = sqrt(alpha_p) w. The origin repels w > 0 and attracts w < 0.
    - Right: w and w_a without a predictor, w_p = 1. Every start collapses, unless l_d = l_s.

    Args:
        l_d, l_s: eigenvalues of Sigma_d and Sigma_s, 0 < l_d <= l_s.
        alpha_p, beta: see :class:`stopgrad.theory.triplet.WeightTriplet`; beta > 0.
        points: grid points along an axis.
    """
    WeightTriplet(1.0, 1.0, 1.0, l_d, l_s, alpha_p, beta)  # checks the numbers together
    l_d, beta = number("l_d", l_d, POSITIVE), number("beta", beta, POSITIVE)
    numbers = {"l_d": l_d, "l_s": l_s, "alpha_p": alpha_p, "beta": beta}
    ratio, root = l_d / l_s, alpha_p**0.5
    reach = max(1.0, 1.25 * ratio / root)  # shows the stable point of the middle panel
    wide, narrow = np.linspace(-2, 2, points), np.linspace(-reach, reach, points)
    branch = np.geomspace(ratio / 2, 2, 100)
    hyperbola = np.stack([branch, ratio / branch])

    w, w_p = np.meshgrid(wide, wide)
    change = slopes(w_p, w, 1.0, **numbers)
    left = Panel(
        f"target held at {W_A} = 1", (W, W_P), w, w_p, change[1], change[0],
        {STABLE: np.concatenate([-hyperbola[:, ::-1], [[np.nan]] * 2, hyperbola], axis=1)},
        ((0.0, 0.0, False),),
    )  # fmt: skip

    w, w_a = np.meshgrid(narrow, narrow)
    change = slopes(root * w, w, w_a, **numbers)
    fine = np.linspace(-reach, reach, 200)
    rest = ratio / root
    middle = Panel(
        f"{W_P} = √α<sub>p</sub> w", (W, W_A), w, w_a, *change[1:],
        {STILL_A: np.stack([fine, fine]), STILL: np.stack([fine, fine**2 * root / ratio])},
        ((0.0, 0.0, False), (rest, rest, True)),
    )  # fmt: skip

    change = slopes(1.0, w, w_a, **numbers)
    right = Panel(
        f"no predictor, {W_P} = 1", (W, W_A), w, w_a, *change[1:],
        {STILL_A: np.stack([fine, fine]), STILL: np.stack([fine, fine / ratio])},
        ((0.0, 0.0, True),) if ratio < 1 else (),
    )  # fmt: skip
    return left, middle, right


def figure(
    l_d: float = L_D, l_s: float = L_S, alpha_p: float = 1.0, beta: float = 1.0, points: int = 15
) -> style.Sketch:
    """Plot the flow of the weights w, w_p and w_a in three planes, see `panels`."""
    drawn = panels(l_d, l_s, alpha_p, beta, points)
    alone = (
        "all starts collapse"
        if l_d < l_s
        else "each point with w = w<sub>a</sub> is fixed, as λ<sub>d</sub> = λ<sub>s</sub>"
    )
    figure = style.sketch(
        "With a predictor, there is a solution that does not collapse",
        "Left: the online weight w and the predictor w<sub>p</sub> end on the hyperbola, unless they start "
        "on w<sub>p</sub> = −√α<sub>p</sub> w.<br>Middle: the target follows. Starts with w > 0 reach a "
        f"stable point, and those with w < 0 go to 0.<br>Right: without a predictor, {alone}. "
        f"λ<sub>d</sub> = {l_d:g}, λ<sub>s</sub> = {l_s:g}, α<sub>p</sub> = {alpha_p:g}, β = {beta:g}.",
        panels=[panel.title for panel in drawn],
        height=330,
        gap=0.09,
    )
    for col, panel in enumerate(drawn, start=1):
        style.directions(figure, panel.x, panel.y, panel.dx, panel.dy, col=col)
        for name, (across, up) in panel.curves.items():
            style.line(figure, across, up, name, COLOURS[name], col=col)
        for place in panel.points:
            style.point(figure, *place, col=col)
        x_range, y_range = (1.05 * ticks.flat[[0, -1]] for ticks in (panel.x, panel.y))
        style.axes(figure, *panel.axes, col=col, x_range=x_range, y_range=y_range)
        # one scale for both axes, so that all arrows have the same length
        figure.update_yaxes(scaleanchor=f"x{col if col > 1 else ''}", constrain="domain", row=1, col=col)
        figure.update_xaxes(constrain="domain", row=1, col=col)
    return figure


FIG10 = Experiment(
    id="tian2021-fig10",
    section="appendix D.4, Eqs. 104-106, Fig. 10",
    title="One weight each: w, w_p and w_a",
    claim="With a predictor the origin repels, and the weights reach w_p w l_s = w_a l_d; without one and "
    "with l_d < l_s everything collapses.",
    function=figure10,
    figure=figure,
    arms=(
        Arm("target held", {"case": "held"}),
        Arm("tied weights", {"case": "tied"}),
        Arm("no predictor", {"case": "none"}),
    ),
    rule=HoldsIf(
        "w > 0: tied starts with w = w_p < 0 fall into the origin",
        All(
            Always("target held", "gap", high=1e-3),
            Always("target held", "escaped", low=1.0),
            Always("tied weights", "escaped", low=1.0),
            Always("no predictor", "escaped", high=0.0),
        ),
        All(
            Always("target held", "gap", high=1e-3),
            Always("target held", "escaped", low=1.0),
            Always("tied weights", "escaped_positive", low=1.0),
            Always("tied weights", "escaped_negative", high=0.0),
            Always("tied weights", "rest", high=1e-3),
            Always("no predictor", "escaped", high=0.0),
        ),
    ),
)
