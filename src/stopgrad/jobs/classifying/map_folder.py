"""The folder of pictures beside a table of classes.

The `Receipt` of each picture names the table. Only a file whose receipt fits is replaced or removed, so
nothing is lost that the user has added, renamed or edited.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

from stopgrad.data.files.buckets.listing import Listing
from stopgrad.data.files.receipts import Receipt
from stopgrad.data.files.storage import Place, check_replaceable, check_writable
from stopgrad.data.usual_names import some
from stopgrad.errors import ReadFailure
from stopgrad.migrations.outputs import is_marked

TABLES, LAYERS = (".csv", ".parquet"), (".tif", ".tiff", ".geojson")
"""The formats of a result. All of one name share their pictures."""


class MapFolder:
    """The folder at ``place`` for a ``table``. ``notes`` tell of files that were kept."""

    def __init__(self, table: Place) -> None:
        self.place, self._table = table.with_name(f"{table.stem}-maps"), table
        self.notes: list[str] = []
        self._origin = os.fsencode(table.stem)

    def check(self) -> None:
        """Raise `UsageError` if no picture can be written, or an earlier map cannot be replaced."""
        check_writable(self.place / "map")
        if isinstance(self.place, Path):
            for name in (*self.listed(".svg"), *self.listed(self._table.suffix)):
                check_replaceable(self.place / name)

    def replace(self, pictures: Iterable[tuple[str, str]]) -> str | None:
        """Write the SVG of each scene, and remove earlier ones. Return the folder; None without pictures."""
        earlier, backups, drawn = self.listed(".svg"), [], None
        # removed first, so that a stop leaves no old picture beside the new table
        others = {name for name in earlier if not self._removed(name)}
        for scene, picture in pictures:
            name = "/".join(filter(None, f"{scene}.svg".split("/")))  # a key may have two slashes in a row
            if (kept := self._write(name, picture)) is not None:
                backups.append(kept)
            others.discard(name)
            drawn = str(self.place)
        if backups:
            self.notes.append(f"pictures that something else wrote or changed are kept as {some(backups)}")
        if others:
            self.notes.append(
                f"{self.place} has pictures that are not of this result: {some(sorted(others))}"
            )
        return drawn

    def listed(self, suffix: str) -> list[str]:
        """Return the paths of the files with a suffix, below the folder."""
        if isinstance(self.place, Path):
            return [file.relative_to(self.place).as_posix() for file in self.place.rglob(f"*{suffix}")]
        return [name for name in Listing(f"{self.place}/").names if name.endswith(suffix)]

    def _write(self, name: str, picture: str) -> str | None:
        write = partial(Path.write_bytes, data=picture.encode())
        return Receipt(self.place / name).replace(write, self._origin, keep=lambda: not self._is_ours(name))

    def _removed(self, name: str) -> bool:
        with suppress(OSError, ReadFailure):
            return Receipt(self.place / name).remove(self._is_ours(name))
        return False

    def _is_ours(self, name: str) -> bool:
        picture = self.place / name
        names = (f"{self._table.stem}{suffix}/{name}" for suffix in (self._table.suffix, *TABLES, *LAYERS))
        return Receipt(picture).origin() == self._origin or is_marked(picture.read_bytes(), names)
