"""Old functions of the ledger, most of them for its comparison of theory and runs."""

from collections.abc import Mapping, Sequence
from html import escape
from types import SimpleNamespace
from typing import Any

from stopgrad._compat.calls import Function
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.schema import Result
from stopgrad.lab.page import html
from stopgrad.lab.page.markdown import plain, table
from stopgrad.lab.page.theory_vs_runs import pairs as compared
from stopgrad.lab.page.theory_vs_runs import section
from stopgrad.lab.papers.tian2021 import fig2
from stopgrad.report import page
from stopgrad.report.figures.style import Figure
from stopgrad.report.sections import note


def read_row(new: Function, *args: Any, any_source: bool = False, **kwargs: Any) -> Row:
    """Read a row. Trials of any version of the code count today."""
    return new(*args, **kwargs)


def figure2(weight_decay: float, seed: int, changes: Mapping[str, Any] | None = None) -> Result:
    """Train for Figure 2 of Tian et al. 2021, and keep the spectra of the last epoch only."""
    found = fig2.figure2(weight_decay, seed, changes=changes)
    return Result(found.numbers, {name: found.series[name][-1] for name in ("p", "s", "cosine")})


def markdown(rows: Sequence[Row]) -> str:
    """Return the comparison in Markdown."""
    blocks = [f"## {section.HEADING}", plain(section.ABOUT)]
    for heading, text, tables, _ in section.content(rows):
        blocks += [f"### {heading}", plain(text), *map(table, tables)]
    return "\n\n".join(blocks) + "\n"


def sections(rows: Sequence[Row]) -> list[str]:
    """Return the comparison as one section of HTML."""
    body = note(escape(section.ABOUT))
    for heading, text, tables, pictures in section.content(rows):
        body += f"<h3>{escape(heading)}</h3><p>{escape(text)}</p>"
        body += "".join([*map(html.table, tables), *map(html.picture, pictures)])
    return [page.section("beside", section.HEADING, body)]


def agreement(pairs: Sequence[compared.PredictedRun]) -> str:
    """Say how often the prediction is right."""
    return compared.agreement(pairs) if pairs else "no trial has both"


def settled(series: dict[str, list[Any]]) -> float | None:
    """Return the epoch from which spread and rank stay near their last values."""
    return vars(compared.PredictedRun)["settled"].fget(SimpleNamespace(run=SimpleNamespace(series=series)))


def target_of(settings: Any) -> str:
    """Name the kind of target in a run's settings."""
    return vars(compared.PredictedRun)["target"].fget(SimpleNamespace(settings=settings))


def spectrum_figure(found: compared.Collected) -> Figure:
    """Draw predicted against measured spectra."""
    return section.spectrum_figure(found).figure()


def time_figure(found: compared.Collected) -> Figure:
    """Draw predicted against measured times."""
    return section.time_figure(found).figure()
