"""The ledger for the explorer: the list of claims with their verdicts, and the details of each claim."""

from functools import cached_property
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Any

from fastapi import HTTPException

from stopgrad.explorer.imports import before_drawing
from stopgrad.lab.page import shipped

if TYPE_CHECKING:
    from stopgrad.lab.ledger.rows import Row

SHIPPED = '<p class="note">These results come with the package. The command below repeats them.</p>'
NOT_RUN = '<p class="note">The command below would run the trials.</p>'


class Claims:
    """The claims that are finished in a store, and all others as they come with the package.

    Args:
        store: folder of finished trials. It is read once, on first use, and need not exist.
    """

    def __init__(self, store: Path) -> None:
        self.store = store
        self._lock = Lock()

    def every(self) -> list[dict[str, Any]]:
        """Return a summary of each claim."""
        claims = {name: claim["summary"] | {"shipped": True} for name, claim in shipped.read().items()}
        claims |= {name: shipped.summary(row) | {"shipped": False} for name, row in self.rows.items()}
        return list(claims.values())

    def one(self, name: str) -> dict[str, Any]:
        """Return a claim with its numbers and picture as HTML, and the command that reproduces it."""
        if name in self.rows:
            before_drawing()
            from stopgrad.lab.page import html

            summary, content = shipped.summary(self.rows[name]), html.experiment(self.rows[name])
            content += "" if self.rows[name].finished else NOT_RUN
        elif name in shipped.read():
            summary, content = (shipped.read()[name][part] for part in ("summary", "html"))
            content += NOT_RUN if summary["where"] == "not run" else SHIPPED
        else:
            raise HTTPException(404, f"no claim '{name}'")
        return {"id": name, "html": content, "command": summary["command"]}

    def shown(self, name: str) -> dict[str, Any]:
        """Return the picture of a claim that a paper's page shows."""
        if not name.startswith(shipped.WITH_PICTURE) or name not in shipped.read():
            raise HTTPException(404, f"no picture of '{name}'")
        return self.picture(name) or {}

    def picture(self, name: str) -> dict[str, Any] | None:
        """Return the data of a claim's picture, or None if there are no results to draw."""
        from stopgrad.explorer.pictures import framed

        content = shipped.picture(self.rows[name]) if name in self.rows else shipped.read()[name]["picture"]
        return None if content is None else {"name": name, **framed(content)}

    @property
    def rows(self) -> "dict[str, Row]":
        """The claims that have a verdict in the store, at any scale, by name.

        Raises:
            UsageError: if the store cannot be read.
        """
        with self._lock:
            return self._read

    @cached_property
    def _read(self) -> "dict[str, Row]":
        if not self.store.is_dir():
            return {}
        from stopgrad.lab.page.__main__ import read

        rows = read(self.store)
        return {
            row.experiment.id: row
            for row in rows
            if any(one.verdict for one in (row, *row.elsewhere.values()))
        }
