"""The ledger as Markdown: `docs/results/ledger.md`."""

import re
from collections.abc import Sequence

from stopgrad.errors import UsageError
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.page import tables

HEAD = f"""# The ledger of claims

Written by `{tables.COMMAND}` from the finished trials in `results/ledger`, which
`stopgrad reproduce all` makes. Only the notes "What was tried" are written by hand, after the run.

{tables.ABOUT}

The pictures are on the HTML page that the same command writes. [On photographs](photographs.md) shows how to
test a claim on your own images.
"""

LEDGER = "../results/ledger.md"
"""Link from a paper's own page to the ledger."""
CLAIMS = "\n## Its ledger\n"
"""Heading in a paper's own page. The command writes everything below it."""


def render(rows: Sequence[Row], beside: str = "") -> str:
    """Return the whole page; the same rows give the same text. ``beside`` is Markdown for the end."""
    lines = [HEAD]
    lines += [f"- {plain(name)}: {plain(value)}" for name, value in tables.facts(rows)]
    lines += ["", *table(tables.counts(rows)), ""]
    for paper, own in tables.by_paper(rows).items():
        lines += [f"## {plain(tables.NAMES[paper])}", "", *_claims(own), ""]
        for row in own:
            lines += [_experiment(row), ""]
    return "\n".join([*lines, *([beside] if beside else [])]).rstrip() + "\n"


def paper(page: str, rows: Sequence[Row]) -> str:
    """Return a paper's own page with updated verdicts on its claims, linked to the ledger.

    Raises:
        UsageError: if the page has no heading `CLAIMS`.
    """
    words, heading, _ = page.partition(CLAIMS)
    if not heading:
        raise UsageError(f"no heading '{CLAIMS.strip()}', under which the paper's claims are written")
    head = ("claim", "", "verdict", "on photographs")
    lines = [(r.experiment.id, r.experiment.title, tables.outcome(r), tables.on_photographs(r)) for r in rows]
    linked = [(f"[{plain(line[0])}]({LEDGER}#{_anchor(line[0])})", *map(plain, line[1:])) for line in lines]
    said = f"Written by `{tables.COMMAND}`; the numbers are in [the ledger]({LEDGER})."
    return "\n".join([words + heading, said, "", *_top(head), *map(_line, linked)]) + "\n"


def plain(text: str) -> str:
    """Escape a text, so that Markdown shows it as it is, and put it on one line."""
    text = " ".join(text.split()).replace("&", "&amp;")
    text = re.sub(r"([\\`*\[<|~])", r"\\\1", text)
    # an underscore between letters, as in W_p, needs no escape
    return re.sub(r"(?<![^\W_])_|_(?![^\W_])", r"\\_", text)


def table(content: tables.Table) -> list[str]:
    """Return the lines of a table."""
    return [*_top(content.head), *(_line(tuple(map(plain, row))) for row in content.rows)]


def _claims(rows: Sequence[Row]) -> list[str]:
    claims = tables.claims(rows)
    linked = [(f"[{plain(row[0])}](#{_anchor(row[0])})", *map(plain, row[1:])) for row in claims.rows]
    return [*_top(claims.head), *map(_line, linked)]


def _experiment(row: Row) -> str:
    experiment = row.experiment
    arms = tables.arms(row)
    lines = [
        f"### {plain(experiment.id)}",
        "",
        f"**{plain(experiment.title)}** ({plain(experiment.section)})",
        "",
        f"Claim: {plain(experiment.claim)}",
        "",
        _verdict("Verdict", row),
        "",
        *((f"What was tried: {plain(tried)}", "") if (tried := tables.tried(row)) else ()),
        *(() if row.photographs is None else (_verdict("On photographs", row.photographs), "")),
        *(table(arms) if len(arms.head) > 1 else []),
        "",
        f"{plain(tables.origin(row))}:",
        "",
        *_judged(row),
    ]
    if row.photographs is not None:
        lines += ["", "Rule on photographs:", "", *_judged(row.photographs)]
    return "\n".join(lines)


def _verdict(name: str, row: Row) -> str:
    return f"{name}: **{plain(tables.outcome(row))}**: {plain(tables.why(row))}"


def _judged(row: Row) -> list[str]:
    """Return the lines with the parts of the rule, and with the cost of the trials."""
    return [*map(_part, tables.parts(row.experiment.rule, row.verdict)), "", f"{plain(tables.cost(row))}."]


def _part(part: tables.Part) -> str:
    became = "" if part.outcome is None else f": **{plain(part.outcome)}**"
    return f"{'  ' * part.depth}- {plain(part.says)}{became}"


def _top(head: Sequence[str]) -> list[str]:
    return [_line(tuple(map(plain, head))), "|" + "---|" * len(head)]


def _line(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _anchor(heading: str) -> str:
    """Return the anchor that Markdown renderers give to a heading of one word."""
    return heading.lower().replace(".", "")
