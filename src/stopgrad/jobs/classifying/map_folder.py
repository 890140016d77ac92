"""The folder of pictures beside a table of classes.

Each picture ends with a hash of its content, its name and the table's name. Only a file whose hash fits is
replaced or removed, so nothing is lost that the user has added, renamed or edited.
"""

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from stopgrad.data.sources.buckets.listing import Listing
from stopgrad.data.sources.labels.usual_names import some
from stopgrad.data.sources.storage import Place, back_up, check_writable, whole_output
from stopgrad.errors import ReadFailure

TABLES, LAYERS = (".csv", ".parquet"), (".tif", ".tiff", ".geojson")
"""The formats of a result. All of one name share their pictures."""
_MARK = b"<!-- stopgrad "


class MapFolder:
    """The folder at ``place`` for a ``table``. ``notes`` tell of files that were kept."""

    def __init__(self, table: Place) -> None:
        self.place, self._table = table.with_name(f"{table.stem}-maps"), table
        self.notes: list[str] = []

    def check(self) -> None:
        """Raise `UsageError` if no picture can be written."""
        check_writable(self.place / "map")

    def replace(self, pictures: Iterable[tuple[str, str]]) -> str | None:
        """Write the SVG of each scene, and remove earlier ones. Return the folder; None without pictures."""
        earlier, backups, drawn = self.listed(".svg"), [], None
        # removed first, so that a stop leaves no old picture beside the new table
        others = {name for name in earlier if not self._removed(name)}
        for scene, picture in pictures:
            name = "/".join(filter(None, f"{scene}.svg".split("/")))  # a key may have two slashes in a row
            if (self.place / name).is_file() and not self._is_ours(name):
                backups.append(back_up(self.place / name))
            with whole_output(self.place / name) as temporary:
                temporary.write_bytes(self._marked(name, picture.encode(), self._table.suffix))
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

    def _removed(self, name: str) -> bool:
        with suppress(OSError, ReadFailure):  # many users of a bucket may write, but not delete
            if self._is_ours(name):
                (self.place / name).unlink()
                return True
        return False

    def _is_ours(self, name: str) -> bool:
        content = (self.place / name).read_bytes()
        picture, suffixes = content.rpartition(_MARK)[0], (self._table.suffix, *TABLES, *LAYERS)
        return any(content == self._marked(name, picture, suffix) for suffix in suffixes)

    def _marked(self, name: str, picture: bytes, suffix: str) -> bytes:
        digest = hashlib.sha256(os.fsencode(f"{self._table.stem}{suffix}/{name}") + picture).hexdigest()
        return picture + _MARK + f"{digest} -->\n".encode()
