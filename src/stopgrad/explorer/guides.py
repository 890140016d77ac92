"""The guided page of each paper, and the equations of each view, from the Markdown in ``texts/``.

LaTeX between $ or $$ becomes MathML, which browsers typeset without a script. A line that begins with
``:::`` stands for a part that is kept elsewhere::

    ::: equations VIEW                      the text in texts/views/
    ::: live VIEW NAME=VALUE ... | NAME ... the first picture of a view with these values, and these controls
    ::: trained CLAIM                       the picture of a claim in the ledger
    ::: verdicts                            the paper's claims

The explorer's page fills in the last three. The site of the manual shows them without controls.
"""

import json
import re
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from functools import cache
from html import escape
from importlib import resources
from typing import Any

from latex2mathml.converter import convert
from markdown_it import MarkdownIt

from stopgrad.explorer.views import VIEWS

PAPERS = {"tian2021": "DirectPred", "halvagal2023": "IsoLoss", "raft2021": "RAFT", "zhang2022": "SimSiam"}
"""The papers that have a page, in the order of reading -> a short name."""
_PART = re.compile(r"^::: (\w+) ?(.*)$", re.MULTILINE)


@dataclass(frozen=True)
class Part:
    """A part of a page that is not text.

    Attributes:
        kind: "live", "trained" or "verdicts".
        name: the view, the claim, or the paper.
        values: the values of all of a view's controls.
        controls: the names of those that the reader can change.
    """

    kind: str
    name: str
    values: dict[str, Any] = field(default_factory=dict)
    controls: tuple[str, ...] = ()


def markdown(paper: str, fill: Callable[[Part], str]) -> str:
    """Return a paper's page as Markdown with MathML. ``fill`` gives the text of each `Part`."""

    def part(line: re.Match[str]) -> str:
        kind, (words, _, controls) = line[1], line[2].partition("|")
        name, *settings = words.split() or [paper]
        if kind == "equations":
            return _typeset(_text("views", name))
        if kind != "live":
            return fill(Part(kind, name))
        values = VIEWS[name].query(**dict(one.split("=") for one in settings))
        return fill(Part(kind, name, values.model_dump(), tuple(controls.split())))

    return _PART.sub(part, _typeset(_text(paper)))


@cache
def page(paper: str) -> str:
    """Return a paper's page as HTML, with an empty element for each `Part`."""
    text = markdown(paper, lambda part: f'<div data-part="{escape(json.dumps(asdict(part)))}"></div>')
    return str(MarkdownIt().render(text))


@cache
def equations(view: str) -> str:
    """Return the equations of a view and the meaning of their symbols, as HTML."""
    return str(MarkdownIt().render(_typeset(_text("views", view))))


def _text(*path: str) -> str:
    file = resources.files("stopgrad.explorer").joinpath("texts", *path[:-1], f"{path[-1]}.md")
    return file.read_text(encoding="utf-8")


def _typeset(text: str) -> str:
    text = re.sub(
        r"\$\$(.+?)\$\$", lambda m: f'<div class="equation">{convert(m[1], display="block")}</div>', text
    )
    return re.sub(r"\$(.+?)\$", lambda m: f"<span>{convert(m[1])}</span>", text)
