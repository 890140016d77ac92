"""Style of the pictures: the colours and fonts of the runs' report, on a white page.

Every picture has a title, a subtitle that explains it, axis titles with the symbols, and one legend entry
for each name. Nothing is computed here.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np

from stopgrad.theory.figures.sketch import Sketch

BLUE, ORANGE, GREEN, RED, PURPLE, GREY = "#2b83d6", "#e8710a", "#1f9d6b", "#d93a4a", "#9a6fd0", "#8a929c"
SERIES = (BLUE, ORANGE, GREEN, PURPLE, RED, "#a5714f")
INK, QUIET, GRID, PAPER = "#1c2128", "#5b6572", "#e3e6ea", "#ffffff"
# Length of an arrow's head, as a share of the arrow
BARB = 0.4
# Colours of regions that collapse and of regions that survive
COLLAPSE, SURVIVE = "#f5c6cb", "#d8e9f9"
# Defined here because plotly's Python package and its script have different colours for this name
VIRIDIS = (
    "#440154", "#482878", "#3e4989", "#31688e", "#26828e", "#1f9e89", "#35b779", "#6ece58", "#b5de2b",
    "#fde725",
)  # fmt: skip

# Names of the quantities as axis titles
SYMBOLS = {
    "alpha_p": "α<sub>p</sub>, the predictor's learning rate over the encoder's",
    "beta": "β, rate at which the target follows",
    "eta": "η, weight decay",
    "sigma2": "σ², variance of the views",
    "p0": "p(0), the predictor's eigenvalue at the start",
    "s0": "s(0), the data's eigenvalue at the start",
    "tau0": "τ(0), the target's share at the start",
    "fixed_tau": "τ, the target's share (held)",
    "t_end": "t, time",
    "p": "p, eigenvalue of the predictor",
    "s": "s, eigenvalue of W X W<sup>T</sup>",
    "tau": "τ, the target's share of the weight",
    "t": "t, time",
}

# How every axis looks
AXIS: dict[str, Any] = {
    "gridcolor": GRID,
    "linecolor": GREY,
    "layer": "below traces",
    "ticks": "outside",
    "exponentformat": "power",
    "tickcolor": GREY,
    "zeroline": False,
    "ticklabeloverflow": "allow",  # the margins are wide enough, and checking the labels is slow
}

# Margins in pixels: above the panels, the part of this for headings, below the panels with and without a
# legend, beside the panels, and between panels and legend
TOP, HEADING, BOTTOM, NO_LEGEND, SIDE, LEGEND = 118, 22, 128, 56, 70, 62


def sketch(
    title: str,
    subtitle: str,
    *,
    panels: Sequence[str] = ("",),
    rows: int = 1,
    height: int = 340,
    gap: float = 0.07,
    row_gap: float = 0.2,
    share_y: bool = False,
    legend: bool = True,
) -> Sketch:
    """Create an empty picture.

    Args:
        subtitle: explanation of the picture; ``<br>`` starts a new line.
        panels: heading of each panel, row by row.
        height: height of a row in pixels.
        gap, row_gap: space between panels, as shares of the picture.
        share_y: whether the panels of a row share one vertical scale.
        legend: whether to show a legend below the panels.
    """
    drawing = Sketch(panels, rows, gap, row_gap if rows > 1 else 0.0, share_y)
    drawing.update_annotations(font={"size": 13, "color": INK})
    top = TOP if any(panels) else TOP - HEADING
    top += 17 * max(subtitle.count("<br>") - 1, 0)  # TOP has room for two lines
    bottom = BOTTOM if legend else NO_LEGEND
    total = top + bottom + rows * height
    drawing.update_layout(
        height=total,
        margin={"l": SIDE, "r": 24, "t": top, "b": bottom},
        paper_bgcolor=PAPER,
        plot_bgcolor=PAPER,
        font={"family": "system-ui, sans-serif", "size": 12, "color": INK},
        title={
            "text": title,
            "subtitle": {"text": subtitle, "font": {"size": 13, "color": QUIET, "weight": "normal"}},
            "font": {"size": 18, "weight": "bold"},
            "x": 0,
            "xref": "paper",
            "y": 1 - 22 / total,
            "yref": "container",
            "yanchor": "top",
        },
        hovermode="closest",
        legend={"orientation": "h", "x": 0, "y": -LEGEND / (rows * height), "yanchor": "top"},
        showlegend=legend,
    )
    drawing.update_xaxes(**AXIS)
    drawing.update_yaxes(**AXIS)
    return drawing


def axes(
    figure: Sketch,
    x: str,
    y: str,
    *,
    row: int = 1,
    col: int = 1,
    x_range: Any = None,
    y_range: Any = None,
) -> None:
    """Set the titles and ranges of a panel's axes."""
    font = {"size": 13}
    for update, title, span in ((figure.update_xaxes, x, x_range), (figure.update_yaxes, y, y_range)):
        update(title={"text": title, "standoff": 8, "font": font}, row=row, col=col)
        if span is not None:
            update(range=list(span), row=row, col=col)


def logarithmic(figure: Sketch, axis: str, row: int | None = None, col: int | None = None) -> None:
    """Make the ``axis`` ("x" or "y") of some panels logarithmic, by default of all.

    Call this after drawing. Values that are not above 0 become gaps, or plotly draws lines down to the edge.
    """
    update = figure.update_xaxes if axis == "x" else figure.update_yaxes
    update(type="log", nticks=6, row=row, col=col)
    for trace in figure.data:
        if figure.layout[trace[f"{axis}axis"].replace(axis, f"{axis}axis")].get("type") == "log":
            values = np.asarray(trace[axis], dtype=np.float64)
            trace[axis] = np.where(values > 0, values, np.nan)


def scatter(figure: Sketch, name: str, **trace: Any) -> None:
    """Add a scatter trace. Traces with the same name share one legend entry.

    ``row`` and ``col`` select the panel, by default the first. The functions below pass them on as ``panel``.
    """
    first = not any(other.name == name and other.showlegend for other in figure.data)
    own: dict[str, Any] = {"name": name, "legendgroup": name, "showlegend": first, "row": 1, "col": 1}
    figure.add("scatter", **own | trace)


def dots(figure: Sketch, x: Any, y: Any, name: str, marker: dict[str, Any], **trace: Any) -> None:
    """Draw points. ``marker`` is how they look, in plotly's format."""
    scatter(figure, name, x=x, y=y, mode="markers", marker=marker, **trace)


def text(figure: Sketch, x: float, y: float, words: str, **trace: Any) -> None:
    """Write a text at a point."""
    scatter(figure, words, x=[x], y=[y], mode="text", text=words, showlegend=False, hoverinfo="skip", **trace)


def error_bars(lengths: Sequence[float]) -> dict[str, Any]:
    """Return bars of these lengths on both sides of points, for ``error_x`` or ``error_y`` of `dots`."""
    return {"array": list(lengths), "color": QUIET, "thickness": 1.2, "width": 3}


def line(
    figure: Sketch,
    x: Any,
    y: Any,
    name: str,
    colour: str,
    *,
    dash: str = "solid",
    width: float = 2,
    **panel: int,
) -> None:
    """Draw a line, with a gap at each nan."""
    look = {"color": colour, "dash": dash, "width": width, "simplify": False}
    scatter(figure, name, x=np.asarray(x), y=np.asarray(y), mode="lines", line=look, **panel)


def band(figure: Sketch, x: Any, low: Any, high: Any, name: str, colour: str, **panel: int) -> None:
    """Shade the area between two lines of finite values. It shares the legend entry of the line ``name``."""
    scatter(
        figure,
        name,
        showlegend=False,
        x=np.concatenate([x, x[::-1]]),
        y=np.concatenate([low, high[::-1]]),
        mode="lines",
        fill="toself",
        line={"width": 0, "color": colour},
        fillcolor=_faint(colour),
        hoverinfo="skip",
        **panel,
    )


def field(
    figure: Sketch, x: Any, y: Any, dx: Any, dy: Any, span: tuple[float, float], name: str, **panel: int
) -> None:
    """Draw many arrows as one line. With a slider, this is redrawn ten times as fast as rotated markers.

    Args:
        x, y: centres of the arrows. There is no arrow where dx and dy are 0.
        dx, dy: vectors from tail to head.
        span: lengths of both axes in their own units. Arrow heads have the right shape in a square panel.
    """
    moving = np.ravel((np.abs(dx) + np.abs(dy)) > 0)
    x, y, dx, dy = (np.ravel(one)[moving] for one in np.broadcast_arrays(x, y, dx, dy))
    head_x, head_y = x + dx / 2, y + dy / 2
    # both sides of the head: the shaft reversed, scaled by BARB and turned to either side on the page
    side_x, side_y = -dy / span[1] * span[0], dx / span[0] * span[1]
    left, right = ((BARB * (-dx + turn * side_x), BARB * (-dy + turn * side_y)) for turn in (0.6, -0.6))
    gap = np.full(len(x), np.nan)
    scatter(
        figure,
        name,
        x=np.stack([x - dx / 2, head_x, head_x + left[0], head_x, head_x + right[0], gap], axis=1).ravel(),
        y=np.stack([y - dy / 2, head_y, head_y + left[1], head_y, head_y + right[1], gap], axis=1).ravel(),
        mode="lines",
        line={"color": QUIET, "width": 1, "simplify": False},
        hoverinfo="skip",
        **panel,
    )


def directions(figure: Sketch, x: np.ndarray, y: np.ndarray, dx: Any, dy: Any, **panel: int) -> None:
    """Draw the directions (dx, dy) of a flow on the grid x, y, as arrows of equal length. (N, N) each"""
    span = np.ptp(x), np.ptp(y)
    size = np.hypot(dx / span[0], dy / span[1])
    share = np.divide(0.6 / len(x), size, out=np.zeros_like(size), where=size > 1e-12)
    field(figure, x, y, share * dx, share * dy, span, "direction of the flow", **panel)


def point(figure: Sketch, x: float, y: float, stable: bool, **panel: int) -> None:
    """Draw a fixed point: filled if it is stable, open if not."""
    marker = {"size": 11, "color": INK if stable else PAPER, "line": {"color": INK, "width": 2}}
    name = "stable fixed point" if stable else "unstable fixed point"
    dots(figure, np.array([x]), np.array([y]), name, marker, cliponaxis=False, **panel)


def regions(figure: Sketch, x: Any, y: Any, collapsed: np.ndarray) -> None:
    """Shade where modes collapse (True) and where they survive, with legend entries. Shape (y, x)."""
    figure.add(
        "heatmap",
        x=np.asarray(x),
        y=np.asarray(y),
        z=collapsed.astype(np.float32),
        zmin=0,
        zmax=1,
        colorscale=[[0, SURVIVE], [1, COLLAPSE]],
        showscale=False,
        hoverinfo="skip",
        name="collapsed",
    )
    for name, colour in (("collapses", COLLAPSE), ("survives", SURVIVE)):
        nowhere, marker = np.array([np.nan]), {"symbol": "square", "size": 13, "color": colour}
        dots(figure, nowhere, nowhere, name, marker, hoverinfo="skip")


def colours(figure: Sketch, x: Any, y: Any, z: np.ndarray, title: str, *, around_zero: bool = False) -> None:
    """Draw a heatmap of values of shape (y, x), with a colour scale beside it.

    ``around_zero`` uses different colours for positive and negative values. The scale then ends at plus and
    minus the largest value, even if there are lower values. If the largest is 0, it ends at plus and minus
    the lowest.
    """
    scale: dict[str, Any] = {"colorscale": [[i / 9, colour] for i, colour in enumerate(VIRIDIS)]}
    if around_zero:
        # plotly ignores ends that are equal, and 0 would no longer be white
        most = abs(float(np.nanmax(z))) or abs(float(np.nanmin(z))) or 1.0
        scale = {"colorscale": [[0, RED], [0.5, PAPER], [1, BLUE]], "zmin": -most, "zmax": most}
    figure.add(
        "heatmap",
        x=np.asarray(x),
        y=np.asarray(y),
        z=z,
        hoverongaps=False,
        name=title,
        colorbar={
            "title": {"text": title, "side": "right", "font": {"size": 13}},
            "thickness": 14,
            "outlinewidth": 0,
        },
        **scale,
    )


def boundary(
    figure: Sketch,
    x: Any,
    y: Any,
    z: np.ndarray,
    level: float,
    name: str,
    colour: str,
    dash: str = "solid",
) -> None:
    """Draw the line where values of shape (y, x) cross ``level``. If they never do, draw nothing."""
    finite = z[np.isfinite(z)]
    if not (finite < level).any() or not (finite > level).any():
        return
    figure.add(
        "contour",
        x=np.asarray(x),
        y=np.asarray(y),
        z=z.astype(np.float64),
        contours={"start": level, "end": level, "size": 1, "coloring": "none"},
        line={"color": colour, "width": 2, "dash": dash, "smoothing": 0},
        showscale=False,
        hoverinfo="skip",
        name=name,
        showlegend=True,
    )


def _faint(colour: str) -> str:
    red, green, blue = (int(colour[i : i + 2], 16) for i in (1, 3, 5))
    return f"rgba({red},{green},{blue},0.18)"
