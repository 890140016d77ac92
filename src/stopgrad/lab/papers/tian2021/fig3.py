"""Fig. 3 of Tian et al. 2021: which starts of a mode collapse."""

from collections.abc import Sequence

import numpy as np

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.theory.basins import collapses
from stopgrad.theory.figures import style
from stopgrad.theory.figures.plane import (
    Plane,
    draw_basin,
    draw_fixed,
    draw_nullclines,
    draw_parabola,
    held_text,
)
from stopgrad.theory.fixed_points import collapse_unavoidable, fixed_points
from stopgrad.theory.modes import Modes
from stopgrad.theory.reduced import log_times

ETAS = (0.0, 0.01, 1.0)
SIGMA2 = 0.5


def figure3(eta: float, sigma2: float = SIGMA2, points: int = 31, t_end: float = 1500.0) -> Result:
    """Fig. 3: where a grid of starts in p and s ends, with tau = 1 and alpha_p = 1.

    Numbers:

    - ``collapsed``: share of starts in the collapsed basin, by `stopgrad.theory.basins`.
    - ``agreement``: share of starts whose solution at ``t_end`` agrees with that.
    - ``above_collapsed``: share of the starts above the parabola s = p^2 that collapse.
    - ``distance``: the largest distance of an end from the fixed points (eta = 0: from the lines s = 0 and p
      = tau / kappa).
    - ``off_parabola``: the largest |s - p^2| at the end.
    - ``unavoidable``: 1 if only the trivial fixed point exists.
    """
    p, s = (
        grid.ravel() for grid in np.meshgrid(np.linspace(-1, 1.5, points), np.linspace(0.013, 1.507, points))
    )
    starts = Modes(p, s, alpha_p=1.0, eta=eta, sigma2=sigma2, fixed_tau=1.0)
    fate = collapses(starts).numpy()
    end = starts.final(t_end)
    p_end, s_end = end.p.numpy(), end.s.numpy()
    if eta == 0:
        distance = np.minimum(s_end, np.abs(p_end - 1 / (1 + sigma2)))
    else:
        still = fixed_points(1.0, eta, sigma2, 1.0)
        distance = np.min([np.hypot(p_end - q.p, s_end - q.s) for q in still], axis=0)
    dead = s_end < 1e-3
    above = s > p**2
    numbers = {
        "collapsed": float(fate.mean()),
        "agreement": float((dead == fate).mean()),
        "above_collapsed": float(fate[above].mean()),
        "distance": float(distance.max()),
        "off_parabola": float(np.abs(s_end - p_end**2).max()),
        "unavoidable": float(collapse_unavoidable(eta, sigma2, 1.0)),
    }
    return Result(numbers)


def figure(
    etas: Sequence[float] = ETAS,
    tau: float = 1.0,
    alpha_p: float = 1.0,
    sigma2: float = SIGMA2,
    p_range: tuple[float, float] = (-1.0, 1.5),
    s_max: float = 1.5,
    points: int = 161,
) -> style.Sketch:
    """Plot the flow of p and s for several weight decays."""
    planes = [Plane(alpha_p, eta, sigma2, tau, p_range, s_max) for eta in etas]
    figure = style.sketch(
        "Flow of p and s for a fixed τ",
        "A mode learns a feature (it ends near p = τ / (1 + σ²)) or collapses (s = 0, red). Without weight "
        "decay, its end depends on its start.<br>With weight decay, it ends at one of two points on the "
        f"parabola, and with too much, always at 0. {held_text(planes[0])}",
        panels=[f"η = {eta:g}" for eta in etas],
        height=390,
        share_y=True,
        gap=0.03,
    )
    for col, plane in enumerate(planes, start=1):
        draw_basin(figure, plane, points, col)
        _draw_solutions(figure, plane, 2 * points, col)
        draw_parabola(figure, plane, points, col)
        draw_nullclines(figure, plane, points, col)
        draw_fixed(figure, plane, col)
        s_title = style.SYMBOLS["s"] if col == 1 else ""
        style.axes(figure, style.SYMBOLS["p"], s_title, col=col, **plane.ranges)
    return figure


def _draw_solutions(figure: style.Sketch, plane: Plane, points: int, col: int) -> None:
    """Draw solutions from 17 starts along the top and both sides, with an arrow half-way along each."""
    t = log_times(400, points - 1)  # long enough to reach the parabola at eta = 0.01
    top = [(p, plane.s_max) for p in np.linspace(*plane.p_range, 9)]
    sides = [(p, share * plane.s_max) for p in plane.p_range for share in (0.1, 0.25, 0.45, 0.7)]
    for start in (*top, *sides):
        path = plane.start(*start).trajectory(t, rtol=1e-8)
        walked = path.p.diff().hypot(path.s.diff()).cumsum(0)
        sizes = 9.0 * (np.arange(points) == 1 + int((walked < walked[-1] / 2).sum()))
        arrow = {"symbol": "arrow", "angleref": "previous", "size": sizes, "opacity": 1, "line": {"width": 0}}
        look = {"mode": "lines+markers", "line": {"color": style.BLUE, "width": 1.1, "backoff": 0}}
        style.scatter(figure, "solutions", x=path.p.numpy(), y=path.s.numpy(), marker=arrow, col=col, **look)


FIG3 = Experiment(
    id="tian2021-fig3",
    section="section 3.2, Fig. 3",
    title="Which starts collapse, for eta 0, 0.01 and 1",
    claim="Without weight decay, training ends on two lines of fixed points, and starts with s > p^2 / "
    "alpha_p escape collapse. Weak decay moves every start to the parabola, where it ends at 0 or at p+. "
    "With strong decay, 0 is the only fixed point.",
    function=figure3,
    figure=figure,
    arms=tuple(Arm(f"eta {eta:g}", {"eta": eta}) for eta in ETAS),
    rule=All(
        Always("eta 0", "distance", high=1e-3),
        Always("eta 0", "above_collapsed", high=0.0),
        Always("eta 0", "collapsed", low=0.05, high=0.95),
        Always("eta 0", "agreement", low=0.995),
        Always("eta 0.01", "distance", high=1e-3),
        Always("eta 0.01", "off_parabola", high=1e-3),
        Always("eta 0.01", "collapsed", low=0.05, high=0.95),
        Always("eta 0.01", "agreement", low=0.995),
        Always("eta 1", "collapsed", low=1.0),
        Always("eta 1", "agreement", low=1.0),
    ),
)
