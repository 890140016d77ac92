"""The classes that a person has ruled out for some images. They are kept in a table's hidden folder."""

import json
from collections.abc import Iterable, Mapping
from pathlib import Path

from stopgrad._utils.files import write_text
from stopgrad.data.files.storage import Stamp, stamp_of
from stopgrad.data.labels.tracking.content import Contents, Fingerprint
from stopgrad.errors import UsageError
from stopgrad.stored.formats import KEY, REFUSALS

FILE = "refused.json"
Refused = dict[int, tuple[str, ...]]
"""The classes that an image does not have, by its row."""


class Refusals:
    """Reads and writes them. They hold while an image keeps its name or its place, and its content."""

    def __init__(self, contents: Contents) -> None:
        self._contents = contents
        self._last: tuple[list[tuple[Path, Stamp]], Refused] = [], {}

    def read(self, folders: Iterable[Path]) -> Refused:
        """Return what some hidden folders say together."""
        stamps = [(file, stamp_of(file)) for folder in folders if (file := folder / FILE).is_file()]
        if stamps != self._last[0]:
            refused = Refused()
            for file, _ in stamps:
                for row, classes in self._placed(_read(file)).values():
                    refused[row] = tuple(sorted({*refused.get(row, ()), *classes}))
            self._last = stamps, refused
        return self._last[1]

    def change(self, folder: Path, changes: Mapping[int, Iterable[str]]) -> None:
        """Give some rows these classes. Images that are gone keep theirs, since they may come back."""
        listed = _read(folder / FILE)
        for image, (row, _) in self._placed(listed).items():
            if row in changes:
                del listed[image]
        for row, classes in changes.items():
            if classes := sorted(classes):
                image = self._contents.fingerprint(row, decoded=False) or Fingerprint(self._contents.ids[row])
                listed[image] = classes
        lines = [[image.name, image.digest, image.checksum, classes] for image, classes in listed.items()]
        write_text(folder / FILE, json.dumps(REFUSALS.stamped({"images": lines})))
        self._last = [], {}

    def _placed(self, listed: Mapping[Fingerprint, list[str]]) -> dict[Fingerprint, tuple[int, list[str]]]:
        rows = self._contents.rows_now([image.name for image in listed])
        return {
            image: (rows[image.name], classes)
            for image, classes in listed.items()
            if image.name in rows and self._contents.is_same(rows[image.name], image)
        }


def _read(file: Path) -> dict[Fingerprint, list[str]]:
    if not file.is_file():
        return {}
    try:
        content = json.loads(file.read_bytes())
        REFUSALS.check(content[KEY], file)
        return {
            Fingerprint(name, digest=digest, checksum=checksum): list(classes)
            for name, digest, checksum, classes in content["images"]
        }
    except UsageError:
        raise
    except (ValueError, KeyError, TypeError) as error:
        raise UsageError(f"{file}: damaged; delete it, your labels are safe") from error
