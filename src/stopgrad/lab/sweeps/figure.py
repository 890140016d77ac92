"""The figure of a sweep: the mean of each line with its interval, and a dot for each seed."""

from html import escape
from itertools import cycle

import numpy as np

from stopgrad.config.parse import text_of
from stopgrad.lab.ledger.scores import BASELINES
from stopgrad.lab.ledger.statistics import student
from stopgrad.lab.ledger.sweep import Line
from stopgrad.lab.sweeps.tables import MEASURES, Table, name_of, title_of, values_of
from stopgrad.theory.figures import style

SEE = "A square is the mean over the seeds, with its 95 % interval. A dot is one seed. Bands are intervals."
SPREAD = 0.3
"""Share of the distance between two values over which methods are spread, so that no bar hides another."""


def picture(table: Table, title: str, along: str | None = None) -> style.Sketch:
    """Draw the first two measures against the setting ``along``, or else with a place for each method."""
    measures = table.measures[:2]
    figure = style.sketch(escape(title), SEE, panels=[""] * len(measures), gap=0.1, height=380)
    series: dict[str, list[Line]] = {}
    for line in table.lines:
        others = {path: value for path, value in line.values.items() if path != along}
        series.setdefault(escape(name_of(title_of(line), others)), []).append(line)
    trained = [name for name, lines in series.items() if lines[0].name not in BASELINES]
    values = [escape(text_of(line.values[along])) for line in table.lines if along and along in line.values]
    ticks = list(dict.fromkeys(values)) if along else trained
    colours = dict(zip(trained, cycle(style.SERIES)))
    # the others are the same for all places, and lie below
    placed = [name for name, lines in series.items() if along in lines[0].values] if along else trained
    for col, measure in enumerate(measures, start=1):
        for name in (name for name in series if name not in placed):
            _level(figure, series[name][0], measure, name, colours.get(name, style.GREY), len(ticks), col)
        for at, name in enumerate(placed):
            shift = SPREAD * ((at + 0.5) / len(placed) - 0.5)
            places = {
                ticks.index(escape(text_of(line.values[along]))) + shift if along else at: line
                for line in series[name]
            }
            _means(figure, places, measure, name, colours.get(name, style.GREY), col)
        span = (-0.5, len(ticks) - 0.5)
        style.axes(figure, escape(along or ""), MEASURES[measure].title, col=col, x_range=span)
        figure.update_xaxes(tickvals=list(range(len(ticks))), ticktext=ticks, col=col)
    return figure


def _means(
    figure: style.Sketch, lines: dict[float, Line], measure: str, name: str, colour: str, col: int
) -> None:
    scale = MEASURES[measure].scale
    seeds = {x: [scale * value for value in values_of(line, measure)] for x, line in lines.items()}
    found = {x: student(values) for x, values in seeds.items() if values}
    style.scatter(
        figure, name, x=list(seeds), y=[found[x].mean if x in found else None for x in seeds],
        error_y=style.error_bars([found[x].high - found[x].mean if x in found else 0 for x in seeds]),
        mode="lines+markers", marker={"symbol": "square", "size": 9, "color": colour}, line={"color": colour},
        col=col,
    )  # fmt: skip
    x, y = [x for x, values in seeds.items() for _ in values], [y for own in seeds.values() for y in own]
    style.dots(figure, x, y, name, {"size": 6, "color": colour, "opacity": 0.5}, showlegend=False, col=col)


def _level(
    figure: style.Sketch, line: Line, measure: str, name: str, colour: str, places: int, col: int
) -> None:
    if values := [MEASURES[measure].scale * value for value in values_of(line, measure)]:
        found, span = student(values), [-0.5, places - 0.5]
        low, high, mean = (np.full(2, value) for value in (found.low, found.high, found.mean))
        style.band(figure, np.array(span), low, high, name, colour, col=col)
        style.line(figure, span, mean, name, colour, dash="dash", col=col)
