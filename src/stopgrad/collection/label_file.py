"""The table that `stopgrad label` writes: the columns ``id``, ``label`` and ``asked``, and any of the user's.

Each change reads the file again, under a lock, and replaces it whole, so edits by others stay. An editor can
still save an old copy over it. So a hidden file beside it records what was confirmed, to restore it from.
"""

import csv
import io
import json
import os
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from threading import RLock

from filelock import FileLock

from stopgrad.answers.labels import ASKED, Entry
from stopgrad.collection.tables import as_text, write_rows
from stopgrad.data.sources.blobs import Texts
from stopgrad.data.sources.labels.match_files import MISSING, FileNames
from stopgrad.data.sources.labels.spreadsheet import clean, read_text
from stopgrad.data.sources.labels.table_columns import heading, meanings, same
from stopgrad.data.sources.labels.usual_names import counted, some
from stopgrad.data.sources.storage import Place
from stopgrad.data.sources.tiles.grid import parsed
from stopgrad.errors import UsageError, first_line
from stopgrad.files import write_text
from stopgrad.stored.formats import CONFIRMED, KEY

COLUMNS = ("id", "label", "asked")
_TITLES = 20  # lines above the headings at most


class Conflict(UsageError):
    """An image has got another label since it was shown."""


@dataclass
class Sheet:
    """The cells of the file, untouched, and what they say. ``lines`` are each image's places in ``cells``."""

    cells: list[list[str]]
    separator: str = ","
    top: int = 0
    entries: dict[int, Entry] = field(default_factory=dict)
    lines: dict[int, list[int]] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)

    @property
    def headings(self) -> list[str]:
        """The names of the columns, without case and punctuation."""
        return [heading(cell) for cell in self.cells[self.top]]


def columns_of(path: Path) -> list[str]:
    """Return the headings of a table of text with ``id`` and ``label``; none for any other file."""
    try:
        return _header(read_text(path, ())[0]).headings
    except UsageError:
        return []


def names_scenes(path: Path) -> bool:
    """Whether a user's own table has an ``id`` that is no tile's. `LabelFile` would leave such rows out."""
    if not (headings := columns_of(path)) or "asked" in headings:
        return False
    sheet = _header(text := read_text(path, ())[0])
    with suppress(csv.Error, UsageError):  # `LabelFile` reports these
        sheet.cells = list(_reader(text, sheet.separator))
        return any(name and label and not parsed(name) for name, label, _ in _body(sheet).values())
    return False


def record_of(table: Path) -> Path:
    """Return the hidden file of confirmed labels. It exists once the page has saved one in this table."""
    real = Path(os.path.realpath(table))
    return real.with_name(f".{real.name}.stopgrad") / "confirmed.json"


def class_name(typed: str, classes: Collection[str]) -> str:
    """Return the class that a user means; `UsageError` if the name would not read back unchanged."""
    name = unicodedata.normalize("NFC", " ".join(typed.split()))
    if known := [one for one in classes if same(one) == same(name)]:
        return known[0]
    cell = clean(as_text(name))
    back = meanings("label", {cell})[cell]
    if any(unicodedata.category(letter) in ("Cc", "Cs") for letter in name) or "\ufeff" in name:
        raise UsageError("The name has an invisible character; type it again.")
    if not name or back != name:
        raise UsageError(f"A table would read '{name}' as {back or 'no label'}; choose another name.")
    return name


class LabelFile:
    """The table at ``path``, which need not exist yet, for the images ``ids`` below ``root``."""

    def __init__(self, path: Path, root: Place, ids: Sequence[str]) -> None:
        self.path, self._ids, self._names = path, ids, FileNames(root, Texts(ids))
        self._rows = {name: row for row, name in enumerate(ids)}
        self._real = Path(os.path.realpath(path))  # replacing a link would leave its target behind
        self._record, self._threads = record_of(path), RLock()

    def read(self) -> Sheet:
        """Read the file as it is now; `UsageError` names a line that is wrong."""
        try:
            text = read_text(self._real, self._ids)[0] if self._real.exists() else ""
            return self._parse(text if text.strip() else ",".join(COLUMNS))
        except UsageError as error:
            raise UsageError(f"{self.path}: {error}") from error

    def write(
        self, changes: Mapping[int, Entry], before: Mapping[int, str], given: Mapping[int, Entry]
    ) -> None:
        """Save all changes, or none. They are on the disk when this returns.

        Args:
            changes: new entries by row. An empty one removes its line.
            before: the labels that the user saw; none for rows that are left out.
            given: labels from elsewhere. They are added, so that the file is complete by itself.

        Raises:
            Conflict: if an image has another label by now.
        """
        with self._locked():
            sheet, record = self.read(), self._confirmed()
            for row, entry in changes.items():
                name, now = self._ids[row], sheet.entries.get(row, Entry()).label
                if now not in (before.get(row, ""), entry.label):
                    raise Conflict(f"Not saved: {name} has meanwhile been labelled '{now}' elsewhere.")
                if "\n" in name or "\r" in name or self._find([clean(as_text(name))], [0]) != [row]:
                    raise UsageError(f"Not saved: a table cannot name the file {name!r}; rename it.")
                if entry.label:
                    record[name] = entry
                elif now:
                    record.pop(name, None)
            added = {row: entry for row, entry in given.items() if row not in sheet.entries}
            write_rows(self._real, self._changed(sheet, {**added, **changes}), sheet.separator)
            if record or self._record.exists():
                self._keep(record)

    def lost(self) -> dict[int, Entry]:
        """Return the labels that were saved here, but that the file no longer has."""
        with self._threads:
            record = {self._rows[name]: one for name, one in self._confirmed().items() if name in self._rows}
            entries = self.read().entries if record else {}
        return {
            row: entry
            for row, entry in record.items()
            if same(entries.get(row, Entry()).label) != same(entry.label)
        }

    def restore_lost(self) -> None:
        """Write them into the file again."""
        now = {row: entry.label for row, entry in self.read().entries.items()}
        self.write(self.lost(), now, {})

    def forget_lost(self) -> None:
        """Accept that the user has removed or changed them."""
        with self._locked():
            gone = {self._ids[row] for row in self.lost()}
            self._keep({name: entry for name, entry in self._confirmed().items() if name not in gone})

    def _parse(self, text: str) -> Sheet:
        sheet = _header(text)
        try:  # an open quotation mark swallows the rest of the file, and with it this last line
            *sheet.cells, last = _reader(text.rstrip("\r\n") + "\n\0", sheet.separator)
        except csv.Error as error:
            raise UsageError(f"{error}; is a quotation mark missing?") from None
        if last != ["\0"]:
            raise UsageError(f"line {len(sheet.cells) + 1}: a quotation mark is not closed")
        body = _body(sheet)
        rows = self._find([name for name, _, _ in body.values()], [at + 1 for at in body])
        meant, spelled = meanings("label", {label for _, label, _ in body.values()}), dict[str, str]()
        missing = []
        for row, (at, (name, label, asked)) in zip(rows, body.items(), strict=True):
            if row == MISSING:
                missing.append(f"{name} (line {at + 1})")
                continue
            if asked not in ASKED:
                raise UsageError(f"line {at + 1}: 'asked' must be empty or one of {', '.join(ASKED[1:])}")
            label = spelled.setdefault(same(meant[label]), meant[label])
            earlier = sheet.entries.get(row, Entry()).label
            if label and earlier and label != earlier:
                raise UsageError(f"line {at + 1}: {name} is '{label}' here, but '{earlier}' above; keep one")
            if not earlier:
                sheet.entries[row] = Entry(label, asked)
            sheet.lines.setdefault(row, []).append(at)
        if missing:
            sheet.notes.append(
                f"{self.path.name}: {counted(len(missing), 'row')} without a file: {some(missing)}"
            )
        return sheet

    def _find(self, names: Sequence[str], lines: Sequence[int]) -> list[int]:
        """Return the image of each name. Exact names, which are the rule, need no search."""
        if all(name in self._rows for name in names):
            return [self._rows[name] for name in names]
        return self._names.rows(names, lines)

    def _changed(self, sheet: Sheet, changes: Mapping[int, Entry]) -> list[list[str]]:
        if "asked" not in sheet.headings:
            sheet.cells[sheet.top].append("asked")
        places, width = [sheet.headings.index(name) for name in COLUMNS], len(sheet.headings)
        removed = set()
        for row, entry in changes.items():
            if row not in sheet.lines:
                sheet.lines[row] = [len(sheet.cells)]
                sheet.cells.append([])
            for at in sheet.lines[row]:
                cells = sheet.cells[at]
                cells += [""] * (width - len(cells))
                for place, value in zip(places, (self._ids[row], *entry), strict=True):
                    cells[place] = as_text(value)
                if sum(map(bool, cells)) == 1:  # nothing but the id
                    removed.add(at)
        return [cells for at, cells in enumerate(sheet.cells) if at not in removed]

    def _confirmed(self) -> dict[str, Entry]:
        if not self._record.is_file():
            return {}
        try:
            content = json.loads(self._record.read_bytes())
            CONFIRMED.check(content[KEY], self._record)
            return {name: Entry(*entry) for name, entry in content["labels"].items()}
        except UsageError:
            raise
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise UsageError(f"{self._record}: damaged; delete it, your labels are in {self.path}") from error

    def _keep(self, record: Mapping[str, Entry]) -> None:
        write_text(self._record, json.dumps(CONFIRMED.stamped({"labels": record})))

    @contextmanager
    def _locked(self) -> Iterator[None]:
        try:
            with self._threads, ExitStack() as stack:
                self._record.parent.mkdir(parents=True, exist_ok=True)
                with suppress(NotImplementedError, OSError):  # some file systems of clusters have no locks
                    stack.enter_context(FileLock(self._record.with_name("lock")))
                yield
        except OSError as error:
            hint = "; is it open in a spreadsheet?" if isinstance(error, PermissionError) else ""
            raise UsageError(
                f"Not saved: {self.path}: {error.strerror or first_line(error)}{hint}"
            ) from error


def _reader(text: str, separator: str) -> Iterator[list[str]]:
    return csv.reader(io.StringIO(text, newline=""), delimiter=separator, skipinitialspace=True)


def _header(text: str) -> Sheet:
    """Return the lines up to the headings, and the separator that a spreadsheet has chosen."""
    for separator in ",;\t|":
        sheet = Sheet([], separator)
        with suppress(csv.Error):
            for top, cells in zip(range(_TITLES), _reader(text, separator), strict=False):
                sheet.cells.append(cells)
                sheet.top = top
                if sheet.headings.count("id") == sheet.headings.count("label") == 1:
                    return sheet
    raise UsageError("needs one column 'id' and one column 'label'")


def _body(sheet: Sheet) -> dict[int, tuple[str, str, str]]:
    """Return the values of `COLUMNS` in each line that has any. Sorting may have moved the headings down."""
    headings, body = sheet.headings, {}
    for at, cells in enumerate(sheet.cells):
        named = dict(zip(headings, map(clean, cells), strict=False))
        name, label, asked = (named.get(column, "") for column in COLUMNS)
        is_title = at < sheet.top and not (label or asked)
        if is_title or cells == sheet.cells[sheet.top] or not (name or label):
            continue
        if any(map(clean, cells[len(headings) :])):
            raise UsageError(f"line {at + 1}: more cells than headings; put text with a separator in quotes")
        if "\n" in name + label or "\r" in name + label:
            raise UsageError(f"line {at + 1}: a cell has a line break; is a quotation mark missing?")
        body[at] = name, label, asked.lower()
    return body
