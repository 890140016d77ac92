"""Plots of series over a training: the mean over an arm's seeds, in a band that holds all seeds.

Legend: one point per epoch, step or other x value; one value per seed.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from html import escape
from typing import Any

import numpy as np

from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.statistics import summarise
from stopgrad.theory.figures import style

TRAINED = 1
"""First epoch that is drawn. Before it, batch normalisation has no statistics for evaluation mode."""
PAPER, AT_THE_END = "the paper's number", "linear probe at the end"
"""Legend entries of the marks beside the traces."""
OURS, THEIRS = 1.05, 1.1
"""x of the marks beside the traces, as a multiple of the training's length."""
SEE = "A line is the mean over the seeds, and its band covers all seeds."


@dataclass(frozen=True)
class Band:
    """A series of an arm: ``mean``, ``low`` and ``high`` over the seeds that have a value, (points,) each."""

    x: np.ndarray
    mean: np.ndarray
    low: np.ndarray
    high: np.ndarray


def colours(arms: Sequence[str]) -> dict[str, str]:
    """Return arm -> colour, for as many arms as there are colours."""
    return dict(zip(arms, style.SERIES, strict=False))


def lines(
    row: Row,
    y: Mapping[str, str],
    see: str,
    *,
    x: tuple[str | None, str] = ("t", style.SYMBOLS["t"]),
    log: str = "",
    since: float = -math.inf,
) -> style.Sketch:
    """Plot some series of all arms, with a panel for each series and a line for each arm.

    Args:
        row: the experiment.
        y: name -> axis title of each series.
        see: subtitle, see `style.sketch`.
        x: name and axis title of the series on the x axis. For the name None and ``since``, see `collect`.
        log: logarithmic axes: "", "x", "y" or "xy". Values that are not above 0 are not drawn there.
    """
    title = escape(row.experiment.title)
    figure = style.sketch(title, see, panels=[""] * len(y), gap=0.1, legend=len(row.arms) > 1)
    for col, (name, axis) in enumerate(y.items(), start=1):
        draw_arms(figure, row, name, colours(row.arms), along=x[0], since=since, col=col)
        style.axes(figure, x[1], axis, col=col)
    for axis in log:
        style.logarithmic(figure, axis)
    return figure


def eigenvalues(row: Row, name: str, see: str, titles: tuple[str, str]) -> style.Sketch:
    """Plot the series ``name``, which has a list over time for each eigenvalue, with a panel for each arm."""
    figure = style.sketch(escape(row.experiment.title), see, panels=row.arms, legend=False)
    for col, arm in enumerate(row.arms, start=1):
        for series in row.series(arm):
            for values in series.get(name, []):
                style.line(figure, series["t"], values, "eigenvalue", style.BLUE, col=col)
        style.axes(figure, titles[0], titles[1] if col == 1 else "", col=col)
    return figure


def collect(
    series: Iterable[Mapping[str, list[Any]]],
    name: str,
    along: str | None = "epoch",
    since: float = -math.inf,
) -> Band:
    """Combine a series over the seeds. The trace has no points if no seed has any.

    Points of the seeds are matched by x, so that one seed may end early. Points that are None are left out,
    and those before ``since``. The x values are the series ``along``; None counts the points from 0.
    """
    points: dict[float, list[float]] = {}
    for columns in series:
        y = columns.get(name, [])
        x = range(len(y)) if along is None else columns.get(along, [])
        for place, value in zip(x, y, strict=False):
            if place is not None and value is not None and place >= since:
                points.setdefault(place, []).append(value)
    places = sorted(points)
    rows = [(np.mean(points[x]), min(points[x]), max(points[x])) for x in places]
    mean, low, high = np.array(rows, dtype=np.float64).reshape(-1, 3).T
    return Band(np.array(places, dtype=np.float64), mean, low, high)


def draw(figure: style.Sketch, trace: Band, arm: str, colour: str, **panel: Any) -> None:
    """Draw the mean within a band that holds all seeds; nothing if there are no points."""
    if not len(trace.x):
        return
    if (trace.low < trace.high).any():
        style.band(figure, trace.x, trace.low, trace.high, arm, colour, **panel)
    style.line(figure, trace.x, trace.mean, arm, colour, **panel)


def draw_arms(
    figure: style.Sketch,
    shown: Row,
    name: str,
    colours: Mapping[str, str],
    *,
    along: str | None = "epoch",
    since: float = -math.inf,
    **panel: int,
) -> None:
    """Apply `collect` and `draw` to a series of several arms. ``colours`` is arm -> colour."""
    for arm, colour in colours.items():
        draw(figure, collect(shown.series(arm), name, along, since), arm, colour, **panel)


def level(figure: style.Sketch, x: tuple[float, float], found: list[float], name: str, **panel: int) -> None:
    """Draw a dashed line at the mean of ``found``, such as values of untrained weights, if there are any."""
    if found:
        style.line(figure, x, [np.mean(found)] * 2, name, style.GREY, dash="dash", **panel)


def seeds(figure: style.Sketch, x: float, found: list[float], name: str, colour: str, **panel: int) -> None:
    """Draw a dot at x for each seed's value, if there are any. They share the legend entry of a line."""
    if found:
        marker = {"size": 6, "color": colour, "opacity": 0.5}
        style.dots(figure, [x] * len(found), found, name, marker, showlegend=False, **panel)


def ends(
    figure: style.Sketch,
    x: float,
    found: Mapping[str, list[float]],
    colours: Mapping[str, str],
    name: str,
    **panel: int,
) -> None:
    """Draw filled squares at x: each arm's mean over the seeds, with the standard deviation.

    ``found`` is arm -> value of each seed, ``colours`` arm -> colour, and ``panel`` a ``row`` and a ``col``.
    """
    arms = {arm: summarise(list(of_seed)) for arm, of_seed in found.items() if of_seed}
    means = {arm: summary.mean for arm, summary in arms.items()}
    bars = style.error_bars([summary.std for summary in arms.values()])
    _marks(figure, x, means, colours, name, "square", error_y=bars, **panel)


def paper(
    figure: style.Sketch, x: float, shown: Row, measure: str, colours: Mapping[str, str], **panel: int
) -> None:
    """Draw hollow diamonds at x: the paper's numbers of a measure for the arms in ``colours``."""
    theirs = shown.experiment.paper_numbers
    given = {arm: theirs[arm][measure] for arm in colours if measure in theirs.get(arm, {})}
    _marks(figure, x, given, colours, PAPER, "diamond-open", **panel)


def _marks(
    figure: style.Sketch,
    x: float,
    points: Mapping[str, float],
    colours: Mapping[str, str],
    name: str,
    symbol: str,
    **more: Any,
) -> None:
    """Draw marks in the arms' colours. Of several calls with one name, only the first adds a legend entry."""
    if points:
        own = [colours[arm] for arm in points]
        marker = {"symbol": symbol, "size": 9, "color": own, "line": {"width": 2, "color": own}}
        hover = {"text": list(points), "hovertemplate": f"%{{text}}: %{{y:.4g}}<extra>{name}</extra>"}
        style.dots(figure, [x] * len(points), list(points.values()), name, marker, **hover, **more)
