"""What is known about a table beyond its cells. It lies in the hidden folder ``.TABLE.stopgrad``.

A *key* is the text by which a line of the table names its image.
"""

import json
import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Set
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice
from pathlib import Path
from typing import Any

from stopgrad._utils.files import write_text
from stopgrad._utils.locks import file_lock
from stopgrad.data.labels.tracking.choices import Choices
from stopgrad.data.labels.tracking.content import Fingerprint, Status
from stopgrad.errors import UsageError
from stopgrad.migrations.histories import complete_confirmed, complete_record
from stopgrad.stored.answers import Entry
from stopgrad.stored.formats import CONFIRMED, KEY, RECORD, Format

_RECORD, _CONFIRMED = "record.json", "confirmed.json"
AUDIT_FILE = "audit.npz"
LOTS = "lots.npz"
"""The file of the table's random sample."""
KEYS = 10
"""Number of classes that have a key in the page."""
_PART = 1000
"""Number of keys that are encoded together."""
_NUMBER = re.compile(r"[-+.,\d]+(?:[eE][-+]?\d+)?")
Step = dict[str, list[str]]
"""One save of the page: for each key its label and ``asked`` before, and then both after."""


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
        steps: the saves of the page in their order; None if they were not recorded.
        disputed: the page's answer, where an editor has changed the same row. The table holds meanwhile.
        class_order: the classes in the order of the page's keyboard shortcuts, also those without labels.
        choices: those for the shares; None until the user has made any.
        renamed: the new name of each class that the page or an editor has renamed while the other gave the
            old name to more images. It is kept until one of the two goes, or the user wants both.
        earlier_classes: those that were read in the table before doubt was an answer. They stay classes.
    """

    images: dict[str, Fingerprint] = field(default_factory=dict)
    names: dict[str, str] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    unclear: set[str] = field(default_factory=set)
    confirmed: dict[str, Entry] = field(default_factory=dict)
    steps: list[Step] | None = field(default_factory=list)
    disputed: dict[str, Entry] = field(default_factory=dict)
    origin: Origin = field(default_factory=Origin)
    class_order: list[str] = field(default_factory=list)
    choices: Choices | None = None
    renamed: dict[str, str] = field(default_factory=dict)
    earlier_classes: set[str] = field(default_factory=set)

    @classmethod
    def read(cls, folder: Path) -> "History":
        """Read a hidden folder, which need not exist; `UsageError` if a file is damaged or too new."""
        history = cls()
        if (folder / _RECORD).is_file():
            with _opened(folder / _RECORD, RECORD) as stored:
                content = complete_record(stored)
                for key, (name, status, *hashes) in content["images"].items():
                    history.images[key] = Fingerprint(name, Status(*status), *hashes)
                history.names, history.labels = dict(content["names"]), dict(content["labels"])
                history.unclear, history.origin = set(content["unclear"]), Origin(**content["origin"])
                history.class_order = list(content["class_order"])
                history.choices = Choices(**content["choices"]) if "choices" in content else None
                history.renamed = dict(content.get("renamed", {}))
                earlier = content["earlier_classes"]
                history.earlier_classes = {name for name in earlier if not _NUMBER.fullmatch(name)}
        if (folder / _CONFIRMED).is_file():
            with _opened(folder / _CONFIRMED, CONFIRMED) as stored:
                content = complete_confirmed(stored)
                history.confirmed = {key: Entry(*entry) for key, entry in content["labels"].items()}
                history.disputed = {key: Entry(*entry) for key, entry in content["disputed"].items()}
                history.steps = content["steps"]
        return history

    def bind(self, key: str, image: Fingerprint | None) -> None:
        """Make a key stand for an image, if that can be recognised."""
        if image is not None:
            self.images[key] = image
            self.names.setdefault(key, image.name)

    def forget(self, keys: Set[str]) -> None:
        """Free keys for whichever images have these names."""
        for known in (self.images, self.names, self.labels, self.confirmed, self.disputed):
            for key in keys:
                known.pop(key, None)
        self.unclear -= keys

    def forget_steps(self, keys: Set[str]) -> None:
        """Take keys out of the ``steps``, so that the table alone says what they have."""
        if keys and self.steps:
            kept = ({key: both for key, both in step.items() if key not in keys} for step in self.steps)
            self.steps = list(filter(None, kept))

    def answers(self) -> dict[str, Entry]:
        """Return what the table should have for each key that the page has answered, skipped or emptied."""
        last = {key: both for step in self.steps or () for key, both in step.items()}
        return {key: Entry("", both[3]) for key, both in last.items() if not both[2]} | self.confirmed

    def ordered(self, classes: Iterable[str], begun: Iterable[str] = ()) -> list[str]:
        """Return the ``class_order``, or else one that was ``begun`` elsewhere, with all of these classes.

        A new one takes the first free key.
        """
        present, order = dict.fromkeys(filter(None, classes)), list(self.class_order or begun)
        free, known = [at for at, name in enumerate(order[:KEYS]) if name not in present], set(order)
        for name in (name for name in present if name not in known):
            if free:
                order[free.pop(0)] = name
            else:
                order.append(name)
        return order

    def follow_renames(self, labels: Mapping[str, str], kept: Iterable[str]) -> None:
        """Pass a class's key on to its new name in ``labels``, unless other sources have ``kept`` it."""
        gone = set(self.class_order).difference(labels.values(), kept)
        changed = (key for key, old in self.labels.items() if old in gone and key in labels) if gone else ()
        for (old, new), _ in Counter((self.labels[key], labels[key]) for key in changed).most_common():
            if old in self.class_order and new not in self.class_order:
                self.class_order[self.class_order.index(old)] = new

    def note_splits(self, saved: Mapping[str, str], merged: Mapping[str, str]) -> None:
        """Find the `renamed` classes, from the labels that an editor has ``saved`` and the ``merged`` ones.

        On the side that has renamed it, a class has no image left, and all that it had have one other name.
        """
        classes = set(merged.values())
        for before, after in ((self.labels, saved), (saved, self.labels)) if saved != merged else ():
            for old in classes.intersection(before.values()).difference(after.values()):
                moved = (key for key, label in before.items() if label == old and key in after)
                names = [after[key] for key in moved if merged.get(key) == after[key]]
                if len(set(names)) == 1 and (len(names) > 1 or names[0] not in before.values()):
                    self.renamed[old] = names[0]
        self.renamed = {old: new for old, new in self.renamed.items() if {old, new} <= classes}

    def save(self, folder: Path) -> None:
        """Write all but the confirmed labels."""
        content = {
            "origin": vars(self.origin),
            "images": self.images,
            "names": self.names,
            "labels": self.labels,
            "unclear": sorted(self.unclear),
            "class_order": self.class_order,
            "earlier_classes": sorted(self.earlier_classes),
            **({"choices": vars(self.choices)} if self.choices else {}),
            **({"renamed": self.renamed} if self.renamed else {}),
        }
        _write(folder / _RECORD, RECORD.stamped(content))

    def save_confirmed(self, folder: Path) -> None:
        """Write the confirmed labels, with their steps and disputes."""
        if self.confirmed or self.steps or (folder / _CONFIRMED).exists():
            content = {"labels": self.confirmed, "disputed": self.disputed, "steps": self.steps}
            _write(folder / _CONFIRMED, CONFIRMED.stamped(content))


def files_in(folder: Path) -> list[Path]:
    """Return the files of a `History`."""
    return [folder / _RECORD, folder / _CONFIRMED]


def folder_beside(table: Path) -> Path:
    """Return the hidden folder of a table."""
    real = Path(os.path.realpath(table))
    return real.with_name(f".{real.name}.stopgrad")


def locked(folder: Path) -> AbstractContextManager[bool]:
    """Return a context in which no other process of ours changes a table or its history."""
    return file_lock(folder / "lock")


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
    text = "{" + ", ".join(f"{json.dumps(name)}: {_encoded(one)}" for name, one in content.items()) + "}"
    if not file.is_file() or file.read_bytes() != text.encode():
        write_text(file, text)


def _encoded(value: object) -> str:
    """Do `json.dumps`. A save adds only a few keys, so the text of the others is mostly known already."""
    if not isinstance(value, dict) or len(value) < _PART:
        return json.dumps(value)
    pairs = iter(value.items())
    return "{" + ", ".join(map(_encoded_part, iter(lambda: tuple(islice(pairs, _PART)), ()))) + "}"


@lru_cache(maxsize=256)
def _encoded_part(pairs: tuple[tuple[str, object], ...]) -> str:
    return json.dumps(dict(pairs))[1:-1]
