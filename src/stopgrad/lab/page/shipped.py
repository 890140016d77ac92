"""The ledger as the explorer shows it, and the copy of it that comes with the package.

The trials themselves are too large for the package. `python -m stopgrad.lab.page --write` writes the copy.
"""

import json
import lzma
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from stopgrad._utils.files import whole_file

if TYPE_CHECKING:
    from stopgrad.lab.ledger.rows import Row

FILE = Path(__file__).with_suffix(".json.xz")
IN_CLONE = Path("src/stopgrad/lab/page") / FILE.name
WITH_PICTURE = "tian2021-phase-"
"""Start of the names of the claims whose picture the explorer also shows beside the theory."""


def summary(row: "Row") -> dict[str, Any]:
    """Return a claim's line in the list of claims."""
    from stopgrad.lab.page import html, tables

    verdicts = [
        {
            "where": one.where,
            "verdict": tables.outcome(one),
            "tone": html.TONES.get(tables.outcome(one), "none"),
        }
        for one in (row, *(there for there in row.elsewhere.values() if there.verdict))
    ]
    return {
        "id": row.experiment.id,
        "paper": tables.NAMES[row.experiment.paper],
        "title": row.experiment.title,
        "section": row.experiment.section,
        "verdict": verdicts[0]["verdict"],
        "tone": verdicts[0]["tone"],
        "why": tables.why(row),
        "seeds": tables.seeds(row),
        "verdicts": verdicts,
    }


def picture(row: "Row") -> dict[str, Any] | None:
    """Return the data and the layout of a claim's picture; None if there are no results to draw."""
    from stopgrad.lab.page import html

    sketch = html.draw(row) if row.finished else None
    return None if sketch is None else sketch.content()


def write(rows: Sequence["Row"]) -> None:
    """Write the `summary`, the section in HTML and some `picture` of each claim; only in a clone's root."""
    from stopgrad.lab.page import html

    if not IN_CLONE.parent.is_dir():
        return
    claims = {
        row.experiment.id: {
            "summary": summary(row),
            "html": html.experiment(row, dated=False),
            "picture": picture(row) if row.experiment.id.startswith(WITH_PICTURE) else None,
        }
        for row in rows
    }
    with whole_file(IN_CLONE) as temporary:
        temporary.write_bytes(lzma.compress(json.dumps(claims).encode()))


@cache
def read() -> dict[str, dict[str, Any]]:
    """Return what `write` has stored, by the names of the claims."""
    return dict(json.loads(lzma.decompress(FILE.read_bytes())))
