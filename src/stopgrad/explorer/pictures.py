"""Pictures for the explorer's page: heading, explanation, and plotly's data and layout.

Reports and the command line use the same drawing functions. Only the title and subtitle are separate here.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any

from stopgrad._utils.shell import quote
from stopgrad.explorer.views import OFF, View
from stopgrad.lab import figures
from stopgrad.theory import solver
from stopgrad.theory.figures.sketch import Figure


def drawn(
    view: View, values: Mapping[str, Any], unwanted: Callable[[], bool] = lambda: False
) -> dict[str, Any] | None:
    """Draw the pictures of a view, and add the command and the Python code that reproduce each.

    Raises UsageError if no picture can be drawn for this combination of values.

    Args:
        unwanted: callback that is called regularly. Once it returns True, the result is None.
    """
    try:
        with solver.cancel_when(unwanted):
            return {"pictures": [_drawn(name, values) for name in view.figures], "idle": view.idle(values)}
    except solver.GivenUp:
        return None


def _drawn(name: str, values: Mapping[str, Any]) -> dict[str, Any]:
    known = figures.FIGURES[name].parameters
    own = {key: None if value == OFF else value for key, value in values.items() if key in known}
    content = figures.make_sketch(name, **own).content()
    return {"name": name, **framed(content), **copies(name, own)}


def shown(figure: Figure) -> dict[str, Any]:
    """Convert a plotly figure, see :func:`framed`."""
    return framed(json.loads(figure.to_json(engine="json")))


def framed(content: Mapping[str, Any]) -> dict[str, Any]:
    """Separate the title and subtitle from a picture, as HTML with few tags (``sub``, ``sup``, ``b``)."""
    layout = dict(content["layout"])
    title = layout.pop("title", None) or {}
    above = layout.get("margin", {}).get("t", 0)
    return {
        "heading": _line(title.get("text")),
        "reading": [_line(line) for line in (title.get("subtitle") or {}).get("text", "").split("<br>")],
        "data": content["data"],
        "layout": layout,
        "above": above,
    }


def copies(name: str, values: Mapping[str, Any]) -> dict[str, str]:
    """Return the command and the Python code that draw a picture. Default values are left out."""
    known = figures.FIGURES[name].parameters
    changed = {key: value for key, value in values.items() if value != known[key]}
    sets = "".join(f" --set {quote(f'{key}={json.dumps(value)}')}" for key, value in changed.items())
    arguments = "".join(f", {key}={value!r}" for key, value in changed.items())
    return {
        "command": f"stopgrad theory figure {name}{sets} --out {name}.html",
        "python": (
            "from stopgrad.lab.figures import make_figure\n\n"
            f'figure = make_figure("{name}"{arguments})\nfigure.show()'
        ),
    }


def _line(text: str | None) -> str:
    return " ".join((text or "").replace("<br>", " ").split())
