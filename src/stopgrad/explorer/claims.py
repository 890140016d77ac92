"""The ledger for the explorer: the list of claims with their verdicts, and the details of each claim."""

from functools import cached_property
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Any

from fastapi import HTTPException

from stopgrad.errors import UsageError
from stopgrad.explorer.imports import before_drawing

if TYPE_CHECKING:
    from stopgrad.lab.ledger.rows import Row


class Claims:
    """The ledger of a store. It is read once, on first use.

    Args:
        store: folder of finished trials.
    """

    def __init__(self, store: Path) -> None:
        self.store = store
        self._lock = Lock()

    def every(self) -> list[dict[str, Any]]:
        """Return a summary of each claim."""
        from stopgrad.lab.page import html, tables

        return [
            {
                "id": row.experiment.id,
                "paper": tables.NAMES[row.experiment.paper],
                "title": row.experiment.title,
                "section": row.experiment.section,
                "verdict": tables.outcome(row),
                "tone": html.TONES.get(tables.outcome(row), "none"),
                "why": tables.why(row),
                "seeds": tables.seeds(row),
                "verdicts": [
                    {
                        "where": one.where,
                        "verdict": tables.outcome(one),
                        "tone": html.TONES.get(tables.outcome(one), "none"),
                    }
                    for one in (row, *(there for there in row.elsewhere.values() if there.verdict))
                ],
            }
            for row in self.rows.values()
        ]

    def one(self, name: str) -> dict[str, Any]:
        """Return a claim with its numbers and picture as HTML, and the command that reproduces it."""
        if name not in self.rows:
            raise HTTPException(404, f"no claim '{name}'")
        before_drawing()
        from stopgrad.lab.page import html

        return {"id": name, "html": html.experiment(self.rows[name]), "command": f"stopgrad reproduce {name}"}

    def picture(self, name: str) -> dict[str, Any] | None:
        """Return the data of a claim's picture, or None if there are no results to draw."""
        if not self.store.is_dir() or not self.rows[name].finished:
            return None
        from stopgrad.explorer.pictures import framed
        from stopgrad.lab.page import html

        sketch = html.draw(self.rows[name])
        return None if sketch is None else {"name": name, **framed(sketch.content())}

    @property
    def rows(self) -> "dict[str, Row]":
        """Claims by name.

        Raises:
            UsageError: if the store does not exist or cannot be read.
        """
        with self._lock:
            return self._read

    @cached_property
    def _read(self) -> "dict[str, Row]":
        if not self.store.is_dir():
            raise UsageError(f"{self.store}: no ledger here; `stopgrad reproduce all` makes one")
        from stopgrad.lab.page.__main__ import read

        return {row.experiment.id: row for row in read(self.store)}
