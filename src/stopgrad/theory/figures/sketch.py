"""A picture as plotly's data and layout, in plain dicts.

Plotly's own objects validate every value. For a picture that follows a slider, this takes longer than the
computation. So pictures are drawn on a `Sketch`, which has only the methods of plotly's Figure that they use.
:meth:`Sketch.figure` converts it to a validated Figure, and :meth:`Sketch.content` to JSON for a browser.
"""

import base64
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal

import numpy as np

if TYPE_CHECKING:
    from plotly.graph_objects import Figure
else:
    Figure = Any  # plotly is an extra, and slow to import

TYPED = {"f8", "f4", "i4", "u1"}
"""Data types that plotly's script can read as raw bytes."""


class Trace(dict[str, Any]):
    """A trace. Attributes that are not set are None, as in plotly."""

    def __getattr__(self, name: str) -> Any:
        return self.get(name)


class Sketch:
    """A grid of panels, and what is drawn in them.

    Attributes:
        data: the traces, in order.
        layout: the layout, in plotly's format.
    """

    def __init__(
        self,
        panels: Sequence[str] = ("",),
        rows: int = 1,
        gap: float = 0.0,
        row_gap: float = 0.0,
        share_y: bool = False,
    ) -> None:
        """Create panels as `plotly.subplots.make_subplots` does; `style.sketch` explains the arguments."""
        self.data: list[Trace] = []
        self.layout: dict[str, Any] = {"annotations": []}
        self.columns = len(panels) // rows
        width = (1 - gap * (self.columns - 1)) / self.columns
        height = (1 - row_gap * (rows - 1)) / rows
        for i, heading in enumerate(panels):
            row, col = divmod(i, self.columns)
            left, low = col * (width + gap), (rows - 1 - row) * (height + row_gap)
            number = _number(i)
            y: dict[str, Any] = {"anchor": f"x{number}", "domain": [low, min(1.0, low + height)]}
            if share_y and col:
                y |= {"matches": f"y{_number(row * self.columns)}", "showticklabels": False}
            self.layout[f"xaxis{number}"] = {"anchor": f"y{number}", "domain": [left, min(1.0, left + width)]}
            self.layout[f"yaxis{number}"] = y
            if heading:
                self.layout["annotations"].append({
                    "text": heading, "showarrow": False, "font": {"size": 16},
                    "x": left + width / 2, "xanchor": "center", "xref": "paper",
                    "y": min(1.0, low + height), "yanchor": "bottom", "yref": "paper",
                })  # fmt: skip

    def add(
        self, kind: Literal["scatter", "heatmap", "contour"], row: int = 1, col: int = 1, **trace: Any
    ) -> None:
        """Add a trace to a panel. Our pages have a small version of plotly's script, without polar plots."""
        number = _number((row - 1) * self.columns + col - 1)
        self.data.append(Trace(type=kind, xaxis=f"x{number}", yaxis=f"y{number}", **trace))

    def update_layout(self, **values: Any) -> None:
        """Update the layout. Nested dicts are merged."""
        _merge(self.layout, values)

    def update_traces(self, selector: Mapping[str, Any], **values: Any) -> None:
        """Change the traces that have the selector's values."""
        for trace in self.data:
            if all(trace.get(key) == value for key, value in selector.items()):
                _merge(trace, values)

    def update_annotations(self, **values: Any) -> None:
        """Change the headings."""
        for note in self.layout["annotations"]:
            _merge(note, values)

    def update_xaxes(self, row: int | None = None, col: int | None = None, **values: Any) -> None:
        """Change the horizontal axes of a row, of a column, of one panel, or of all."""
        for number in self._numbers(row, col):
            _merge(self.layout[f"xaxis{number}"], values)

    def update_yaxes(self, row: int | None = None, col: int | None = None, **values: Any) -> None:
        """Change the vertical axes of a row, of a column, of one panel, or of all."""
        for number in self._numbers(row, col):
            _merge(self.layout[f"yaxis{number}"], values)

    def _numbers(self, row: int | None, col: int | None) -> Iterator[str]:
        for i in range(sum(name.startswith("xaxis") for name in self.layout)):
            if row in (None, i // self.columns + 1) and col in (None, i % self.columns + 1):
                yield _number(i)

    def figure(self) -> Figure:
        """Convert to a plotly Figure, which validates every value."""
        from plotly import graph_objects

        layout = {"template": "none", **self.layout}
        return graph_objects.Figure({"data": self.data, "layout": layout})

    def content(self) -> dict[str, Any]:
        """Return ``data`` and ``layout`` for JSON, with numeric arrays as base64 of their bytes."""
        return {"data": _plain(self.data), "layout": _plain(self.layout)}


def _number(i: int) -> str:
    """Return the number in the names of the i-th panel's axes."""
    return str(i + 1) if i else ""


def _merge(old: dict[str, Any], new: Mapping[str, Any]) -> None:
    for key, value in new.items():
        if isinstance(value, Mapping):
            _merge(old.setdefault(key, {}), value)
        else:
            old[key] = value


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _plain(one) for key, one in value.items() if one is not None}
    if isinstance(value, np.ndarray):
        return _typed(value)
    if isinstance(value, np.generic):
        return value.item()
    if isinstance(value, list | tuple):
        return [_plain(one) for one in value]
    return value


def _typed(values: np.ndarray) -> Any:
    kind = values.dtype.str[1:]
    if kind not in TYPED or values.ndim > 2:
        return values.tolist()
    little = np.ascontiguousarray(values, dtype=f"<{kind}")
    found = {"dtype": kind, "bdata": base64.b64encode(little.tobytes()).decode("ascii")}
    return found if values.ndim == 1 else {**found, "shape": ", ".join(map(str, values.shape))}
