"""What is known about a table beyond its cells. It lies in the hidden folder ``.TABLE.stopgrad``.

A *key* is the text by which a line of the table names its image.
"""

import json
import os
from collections.abc import Iterable, Iterator, Set
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from filelock import FileLock

from stopgrad._utils.files import write_text
from stopgrad.errors import UsageError
from stopgrad.labels.tracking.content import Fingerprint, Status
from stopgrad.stored.answers import Entry
from stopgrad.stored.formats import CONFIRMED, KEY, RECORD, Format

_RECORD, _CONFIRMED = "record.json", "confirmed.json"
LOTS = "lots.npz"
"""The file of the table's random sample."""


@dataclass
class Origin:
    """How a table began. Other tables are named by `link_to`.

    Attributes:
        subfolders: whether it adds to the labels of subfolders; None if nobody has said so.
        adds_to: a table whose labels hold where this one has none.
        copied_from: tables whose labels were copied into this one. Their groups still hold.
        group: the column of its own groups, if the user has named one.
        columns: the data settings with which those tables are read.
        question, kind, classes: the heading of the copied labels, their ``data.label_kind`` and names.
    """

    subfolders: bool | None = None
    adds_to: list[str] | None = None
    copied_from: list[list[str]] = field(default_factory=list)
    group: str | None = None
    columns: dict[str, Any] = field(default_factory=dict)
    question: str = ""
    kind: str = "auto"
    classes: list[str] = field(default_factory=list)


@dataclass
class History:
    """What is known about each key, and about the table.

    Attributes:
        images: the image that it stands for.
        names: the id that this image had at first.
        labels: its label at the last reading.
        unclear: the keys that were answered after their names had passed to other images.
        confirmed: what the page has saved. An editor may write an old copy over the table.
        class_order: the classes in the order of the page's keyboard shortcuts.
    """

    images: dict[str, Fingerprint] = field(default_factory=dict)
    names: dict[str, str] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    unclear: set[str] = field(default_factory=set)
    confirmed: dict[str, Entry] = field(default_factory=dict)
    origin: Origin = field(default_factory=Origin)
    class_order: list[str] = field(default_factory=list)

    @classmethod
    def read(cls, folder: Path) -> "History":
        """Read a hidden folder, which need not exist; `UsageError` if a file is damaged or too new."""
        history = cls()
        if (folder / _RECORD).is_file():
            with _opened(folder / _RECORD, RECORD) as content:
                for key, (name, status, *hashes) in content["images"].items():
                    history.images[key] = Fingerprint(name, Status(*status), *hashes)
                history.names, history.labels = dict(content["names"]), dict(content["labels"])
                history.unclear, history.origin = set(content["unclear"]), Origin(**content["origin"])
                history.class_order = list(content.get("class_order", ()))
        if (folder / _CONFIRMED).is_file():
            with _opened(folder / _CONFIRMED, CONFIRMED) as content:
                history.confirmed = {key: Entry(*entry) for key, entry in content["labels"].items()}
        return history

    def bind(self, key: str, image: Fingerprint | None) -> None:
        """Make a key stand for an image, if that can be recognised."""
        if image is not None:
            self.images[key] = image
            self.names.setdefault(key, image.name)

    def forget(self, key: str) -> None:
        """Free a key for whichever image has this name."""
        for known in (self.images, self.names, self.labels, self.confirmed):
            known.pop(key, None)
        self.unclear.discard(key)

    def in_order(self, classes: Iterable[str]) -> list[str]:
        """Return each class once, in the ``class_order``. New ones come last."""
        places = {name: place for place, name in enumerate(self.class_order)}
        return sorted(dict.fromkeys(filter(None, classes)), key=lambda name: places.get(name, len(places)))

    def keep_order(self, before: Iterable[str], remaining: Set[str], saved: Iterable[Entry]) -> None:
        """Update the ``class_order`` for new labels. A class that gets another name keeps its place."""
        order, names = self.in_order(before), self.in_order(entry.label for entry in saved)
        gone = [name for name in order if name not in remaining and name not in names]
        new = [name for name in names if name not in order]
        if gone and new:
            order[order.index(gone[0])] = new.pop(0)
        self.class_order = order + new

    def save(self, folder: Path) -> None:
        """Write all but the confirmed labels."""
        content = {
            "origin": vars(self.origin),
            "images": self.images,
            "names": self.names,
            "labels": self.labels,
            "unclear": sorted(self.unclear),
            "class_order": self.class_order,
        }
        _write(folder / _RECORD, RECORD.stamped(content))

    def save_confirmed(self, folder: Path) -> None:
        """Write the confirmed labels."""
        if self.confirmed or (folder / _CONFIRMED).exists():
            _write(folder / _CONFIRMED, CONFIRMED.stamped({"labels": self.confirmed}))


def files_in(folder: Path) -> list[Path]:
    """Return the files of a `History`."""
    return [folder / _RECORD, folder / _CONFIRMED]


def folder_beside(table: Path) -> Path:
    """Return the hidden folder of a table."""
    real = Path(os.path.realpath(table))
    return real.with_name(f".{real.name}.stopgrad")


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Context in which no other process of ours changes a table or its history."""
    with ExitStack() as stack:
        with suppress(NotImplementedError, OSError):  # some file systems of clusters have no locks
            folder.mkdir(parents=True, exist_ok=True)
            stack.enter_context(FileLock(folder / "lock"))
        yield


@contextmanager
def _opened(file: Path, kind: Format) -> Iterator[dict[str, Any]]:
    try:
        content = json.loads(file.read_bytes())
        kind.check(content[KEY], file)
        yield content
    except UsageError:
        raise
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise UsageError(f"{file}: damaged; delete it, your labels are in the table") from error


def _write(file: Path, content: dict[str, Any]) -> None:
    text = json.dumps(content)
    if not file.is_file() or file.read_bytes() != text.encode():
        write_text(file, text)
