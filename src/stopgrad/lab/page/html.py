"""The ledger as one HTML page that works offline, with the papers' figures redrawn from our data."""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from html import escape

from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.rules import CONDITIONAL, FAILS, HOLDS, UNDECIDED, UNREACHABLE
from stopgrad.lab.page import arms, measures, tables
from stopgrad.lab.page.theory_vs_runs import section as theory_vs_runs
from stopgrad.report import sections
from stopgrad.report.page import frame, panel, section
from stopgrad.theory.figures.sketch import Figure, Sketch

SHORT: dict[str, str] = {
    HOLDS: "holds",
    CONDITIONAL: "condition",
    FAILS: "fails",
    UNREACHABLE: "not",
    UNDECIDED: "undecided",
}
"""Verdict -> CSS class of its elements; experiments that have not been run have "open"."""
TONES: dict[str, str] = {HOLDS: "good", CONDITIONAL: "open", FAILS: "bad"}
WIDE, NARROW = 230, 460
"""Minimum width in pixels of a panel among several, and of a single panel. Narrow screens scroll."""
TITLED, BARE = 34, 14
BELOW = 110
"""Margins in pixels of a picture without its title: above panels with headings, above panels without, and
the maximum below."""


def render(rows: Sequence[Row]) -> str:
    """Return the whole page; the same rows give the same text."""
    counted = tables.counts(rows)
    papers = tables.by_paper(rows)
    header = (
        f"<h1>The ledger of claims</h1><p>{escape(tables.ABOUT)}</p>"
        + sections.fact_list([(name, escape(value)) for name, value in tables.facts(rows)])
        + table(counted)
        + _choices(papers)
    )
    parts = [_style(papers)]
    for paper, own in papers.items():
        parts.append(_of(section(paper, tables.NAMES[paper], _claims(own)), f"paper of-{paper}"))
        parts += [experiment(row) for row in own]
    body = sections.note(escape(theory_vs_runs.ABOUT))
    for heading, text, numbers, pictures in theory_vs_runs.content(rows):
        body += f"<h3>{escape(heading)}</h3><p>{escape(text)}</p>"
        body += "".join([*map(table, numbers), *map(picture, pictures)])
    made = f"<p>Made by <code>{escape(tables.COMMAND)}</code> from the store of finished trials.</p>"
    return frame(
        "The ledger of claims", header, [*parts, section("beside", theory_vs_runs.HEADING, body)], made
    )


def draw(row: Row) -> Sketch | None:
    """Return the picture of an experiment; if it has none of its own, its arms and measures."""
    own = row.experiment
    if own.figure is not None:
        return _sketch(own.figure)
    if own.picture is not None:
        return own.picture(row)
    return arms.draw(row)


@cache
def _sketch(figure: Callable[..., Sketch]) -> Sketch:
    """Draw a paper's figure with its defaults. This can take seconds; the result never changes."""
    return figure()


def picture(sketch: Sketch, known: str = "") -> str:
    """Return a picture as HTML, with its title above, unless that is ``known``, and its subtitle below."""
    width = WIDE * sketch.columns if sketch.columns > 1 else NARROW
    drawn = panel("", _on_page(sketch), "", "The trials of this picture have not been run.", width)
    title = sketch.layout["title"]
    top = "" if title["text"] == escape(known) else f"<h3>{title['text']}</h3>"
    reading = sections.note(title["subtitle"]["text"].replace("<br>", " "))
    return top + drawn + reading if sketch.data else drawn


def table(content: tables.Table) -> str:
    """Return a table as HTML."""
    lines = [list(map(escape, row)) for row in content.rows]
    columns = range(1, len(content.head)) if content.numbers else ()
    return sections.table(list(map(escape, content.head)), lines, columns)


def _on_page(sketch: Sketch) -> Figure:
    """Return a picture without its title, and without the room for it."""
    shown = sketch.figure()
    top, bottom = shown.layout.margin.t, shown.layout.margin.b
    margin = {"t": TITLED if shown.layout.annotations else BARE, "b": min(bottom, BELOW)}
    height = shown.layout.height - top - bottom + sum(margin.values())
    return shown.update_layout(title=None, margin=margin, height=height)


def experiment(row: Row, dated: bool = True) -> str:
    """Return the section of one experiment: claim, verdict, picture, numbers and rule.

    With ``dated``, it says how many trials older source code has made. That changes with the code.
    """
    own = row.experiment
    numbers = tables.arms(row)
    body = (
        f'<p><b>Claim.</b> {escape(own.claim)} <span class="note">{escape(own.section)}</span></p>'
        + _verdict(row, f"{row.where.capitalize()}: ")
        + "".join(_verdict(there, f"On {scale}: ") for scale, there in row.elsewhere.items())
        + "".join(f"<p><b>{name}.</b> {escape(text)}</p>" for name, text in tables.notes(row).items())
        + _drawing(row)
        + "".join(f"<h3>On {scale}</h3>{_drawing(there)}" for scale, there in row.elsewhere.items())
        + (table(numbers) + _legend(row) if len(numbers.head) > 1 else "")
        + _judged(row, escape(tables.origin(row)), dated)
        + "".join(_judged(there, f"The rule on {scale}", dated) for scale, there in row.elsewhere.items())
    )
    name = f"{own.id}: {own.title}"
    return _of(section(own.id, name, body), f"is-{_class(row)} of-{own.paper}")


def _verdict(row: Row, name: str) -> str:
    return f"<p>{name}{_badge(tables.outcome(row))} {escape(tables.why(row))}</p>"


def _drawing(row: Row) -> str:
    drawing = draw(row)
    return "" if drawing is None else picture(drawing, row.experiment.title)


def _legend(row: Row) -> str:
    """Return what the columns of the table of numbers mean."""
    paragraphs = measures.legend(row.experiment, tables.shown_measures(row))
    return "".join(sections.note(re.sub("`+([^`]+)`+", r"<b>\1</b>", escape(text))) for text in paragraphs)


def _judged(row: Row, name: str, dated: bool) -> str:
    """Return the parts of the rule, and the cost of the trials."""
    rule = _parts(tables.parts(row.experiment.rule, row.verdict))
    cost = sections.note(escape(f"{tables.cost(row)}. {tables.older(row) if dated else ''}"))
    return f"<details><summary>{name}</summary>{rule}</details>{cost}"


def _claims(rows: Sequence[Row]) -> str:
    claims = tables.claims(rows)
    needs = claims.head.index("needs")  # the verdicts stand before it, and the times after it
    lines = [
        (
            f'<a href="#{escape(row[0])}">{escape(row[0])}</a>',
            escape(row[1]),
            *(cell if cell == tables.NONE else _badge(cell) for cell in row[2:needs]),
            *map(escape, row[needs:]),
        )
        for row in claims.rows
    ]
    classes = [f"is-{_class(row)}" for row in rows]  # a filter hides the line together with its section
    return sections.table(
        list(map(escape, claims.head)), lines, numbers=range(needs + 1, len(claims.head)), classes=classes
    )


def _parts(parts: Sequence[tables.Part]) -> str:
    """Return the parts as a list, indented by their depth."""
    lines = []
    for part in parts:
        became = "" if part.outcome is None else f": <b>{escape(part.outcome)}</b>"
        lines.append(f'<li style="margin-left:{1.2 * part.depth:g}rem">{escape(part.says)}{became}</li>')
    return f"<ul>{''.join(lines)}</ul>"


def _badge(outcome: str) -> str:
    tone = TONES.get(outcome, "none")
    return f'<span class="badge {tone}">{escape(outcome)}</span>'


def _class(row: Row) -> str:
    return SHORT.get(tables.outcome(row), "open")


def _of(html: str, classes: str) -> str:
    return f'<div class="{classes}">{html}</div>'


def _choices(papers: Iterable[str]) -> str:
    """Return radio buttons that filter the page. This works by CSS, without a script."""
    verdicts = {"is-" + short: name for name, short in SHORT.items()} | {"is-open": tables.NOT_RUN}
    names = {"of-" + paper: tables.NAMES[paper] for paper in papers}
    return "".join(
        f"<fieldset><legend>{escape(legend)}</legend>{_radios(group, {'': 'all'} | options)}</fieldset>"
        for group, legend, options in (
            ("verdict", f"Verdict, {tables.FIRST}", verdicts),
            ("paper", "Paper", names),
        )
    )


def _radios(group: str, options: dict[str, str]) -> str:
    return "".join(
        f'<label><input type="radio" name="{group}" id="{group}-{value or "all"}"'
        f"{'' if value else ' checked'}> {escape(text)}</label> "
        for value, text in options.items()
    )


def _style(papers: Iterable[str]) -> str:
    # browsers would check body:has(...) again after every change of the page, and plotly makes thousands
    hidden = [
        f"header:has(#verdict-is-{short}:checked) ~ main :is(div, tr)[class*=is-]:not(.is-{short})"
        for short in (*SHORT.values(), "open")
    ]
    hidden += [f"header:has(#paper-of-{paper}:checked) ~ main > div:not(.of-{paper})" for paper in papers]
    return (
        "<style>fieldset { border: 0; padding: 0; margin: .4rem 0 0; } legend { color: var(--quiet); "
        "font-size: .8rem; padding: 0; } label { margin-right: .8rem; white-space: nowrap; } "
        ".badge, td > a { white-space: nowrap; } .scroll { margin-bottom: 0; } "
        "figure + .note { margin-top: 0; } "
        ".facts + .scroll { margin-top: .8rem; } .paper td:nth-child(2) { min-width: 9rem; } "
        ".paper th { white-space: normal; } .scroll table { margin-bottom: 1rem; } "
        f"{', '.join(hidden)} {{ display: none; }}</style>"
    )
