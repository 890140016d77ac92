"""Tables that give images a label, and perhaps a split and a group."""

import os
import re
import sys
from array import array
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, islice
from pathlib import Path

from stopgrad.data.sources.blobs import Texts
from stopgrad.data.sources.labels.match_files import MISSING, FileNames
from stopgrad.data.sources.labels.spreadsheet import LOOKED_AT, Row, read_text, rows_of
from stopgrad.data.sources.labels.usual_names import GROUPS, UNLABELLED, counted, some, splits_among
from stopgrad.data.sources.settings import DataSettings
from stopgrad.errors import UsageError

FOUND_BY_ITSELF = ("metadata.csv", "metadata.tsv", "metadata.jsonl")
_SUFFIX = re.compile(r"\.[a-zA-Z]{3,4}$")
HEADINGS = {
    "image": (
        "filepath", "imagepath", "imgpath", "path", "filename", "filenames", "file", "files", "fname",
        "imagename", "imagefile", "image", "images", "img", "imageid", "photo", "name", "id",
    ),
    "label": (
        "label", "labels", "labelname", "class", "classes", "classname", "classlabel", "category", "target",
        "classid", "labelid", "categoryid", "diagnosis", "dx", "species", "breed",
    ),
    "split": ("split", "splits", "set", "subset", "partition", "part", "dataset", "usage", "phase", "fold"),
    "group": tuple(name + end for name in ("group", *GROUPS) for end in ("", "s", "id", "name", "number")),
}  # fmt: skip
"""The usual headings of each column, the most certain first, without case, spaces and punctuation."""
EMPTY = UNLABELLED | {"", "na", "n/a", "#n/a", "<na>", "nan", "null", "\\n", "?", "-", "–", "—"}
"""Cells that stand for no value. "none" and "unknown" are often classes."""


@dataclass
class LabelTable:
    """What tables say: for "label", "split" and "group", if there is such a column, its value by image."""

    columns: dict[str, dict[int, str]] = field(default_factory=dict)
    rows_without_file: int = 0
    notes: list[str] = field(default_factory=list)


class _Unusable(UsageError):
    """A table that says nothing about these images. That is no error if nobody asked for it."""


def read_tables(files: Sequence[Path], root: Path, paths: Texts, settings: DataSettings) -> LabelTable:
    """Read what some tables say about the images ``paths`` below ``root``.

    Raises:
        UsageError: if a table cannot be read, is ambiguous or contradicts itself; the line is named.
    """
    table, names = LabelTable(), FileNames(root, paths)
    for file in files:
        folder, top = (Path(os.path.abspath(path)) for path in (file.parent, root))
        below = "/".join(folder.relative_to(top).parts) if folder.is_relative_to(top) else ""
        try:
            text, guessed = read_text(file, (Path(path).stem for path in paths))
            notes = _read(table, rows_of(text), names.seen_from(below), settings)
            if guessed:
                notes.append(f"read as {guessed}; if names look wrong, save it as UTF-8")
        except UsageError as error:
            if settings.labels is not None or not isinstance(error, _Unusable):
                way_out = (
                    "" if settings.labels and os.path.exists(file) else " (--labels none reads no table)"
                )
                raise UsageError(f"{file}: {error}{way_out}") from error
            notes = [f"not used: {error}"]
        table.notes += [f"{some([f'{below}/{file.name}'.lstrip('/')])}: {note}" for note in notes]
    for role in ("label", "group"):
        if table.columns.get(role) == {}:
            del table.columns[role]
            table.notes.append(f"the table's column of {role}s is empty")
        elif role in table.columns:
            table.columns[role] = _one_spelling(role, table.columns[role], table.notes)
    return table


def _read(table: LabelTable, rows: Iterator[Row], files: FileNames, settings: DataSettings) -> list[str]:
    """Add the rows of one file to ``table``, and return notes about them."""
    first = list(islice(rows, LOOKED_AT))
    header, first = _header(first, files, settings)
    places, notes = _columns(header, [cells for _, cells in first], files, settings)
    lines = array("q")
    values: dict[str, list[str]] = {role: [] for role in places}
    for line, cells in chain(first, rows):
        if cells == header:  # of tables that were joined
            continue
        own = {role: cells[at] if at < len(cells) else "" for role, at in places.items()}
        if header and any(cells[len(header) :]) and any(map(files.knows, cells)):
            raise UsageError(f"line {line}: more cells than headings; put text with a separator in quotes")
        lines.append(line)
        for role, cell in own.items():
            if "\n" in cell or "\r" in cell:
                raise UsageError(f"line {line}: the {role} has a line break; is a quotation mark missing?")
            values[role].append(cell if role == "image" else sys.intern(cell))
    names = values.pop("image")
    images = files.rows(names, lines)
    lost = [f"{name} (line {n})" for name, n, row in zip(names, lines, images, strict=True) if row == MISSING]
    if len(lost) == len(names):
        raise _Unusable(f"no row names an image of the folder: {some(lost) or 'there are no rows'}")
    if lost:
        table.rows_without_file += len(lost)
        notes.append(f"{counted(len(lost), 'row')} without a file: {some(lost)}")
    for role, cells in values.items():
        column, meant = table.columns.setdefault(role, {}), _meanings(role, set(cells))
        for row, name, line, cell in zip(images, names, lines, cells, strict=True):
            if row == MISSING or (value := meant.get(cell)) == "":
                continue
            if value is None:
                raise UsageError(f"line {line}: the split '{some([cell])}' is not train, val, test or empty")
            if _same(column.setdefault(row, value)) != _same(value):
                raise UsageError(
                    f"line {line}: {some([name])} has the {role} '{some([value])}', but "
                    f"'{some([column[row]])}' in an earlier row; keep one row for each image"
                )
        if role == "label" and (blank := sorted(cell for cell, value in meant.items() if cell and not value)):
            notes.append(f"read as no label: {some(blank)}")
    return notes


def _header(rows: list[Row], files: FileNames, settings: DataSettings) -> tuple[list[str], list[Row]]:
    """Return the headings, if there are any, and the rows below them. Titles above them are dropped."""
    known = {
        *chain(*HEADINGS.values()),
        *(_heading(name) for name in (settings.image, settings.label) if name),
    }
    wide = [at for at, (_, cells) in enumerate(rows) if len(cells) > 1]
    if not wide:
        raise _Unusable("needs a column of file names and a column of labels")
    scores = {at: len(known.intersection(map(_heading, rows[at][1]))) for at in wide}
    data = next((at for at in wide if scores[at] < 2 and any(map(files.knows, rows[at][1]))), len(rows))
    at = max(wide, key=scores.__getitem__)
    if scores[at] < 2:
        # a heading does not occur again in its column, and does not look like a file's name
        seen = {pair for _, cells in rows[data:] for pair in enumerate(cells) if pair[1]}
        above = [
            at for at in wide
            if at < data and sum(map(bool, rows[at][1])) > 1 and seen.isdisjoint(enumerate(rows[at][1]))
            and not any(map(_SUFFIX.search, rows[at][1]))
        ]  # fmt: skip
        if not above:
            return [], [row for at, row in enumerate(rows) if at >= data or sum(map(bool, row[1])) > 1]
        at = max(above, key=lambda at: (scores[at], sum(map(bool, rows[at][1]))))
    width = len(rows[at][1])
    # sorting may have moved the headings down; R leaves out the heading of the row names
    body = [row for row in rows[data:at] if len(row[1]) == width] + rows[at + 1 :]
    numbered = body and all(
        len(cells) == width + 1 and cells[0].isdecimal() and cells[-1] for _, cells in body
    )
    return [""] * bool(numbered) + rows[at][1], body


def _columns(
    header: list[str], rows: list[list[str]], files: FileNames, settings: DataSettings
) -> tuple[dict[str, int], list[str]]:
    """Return the place of the column of each role, and notes about those that were guessed."""
    titles = header or [str(at + 1) for at in range(max(map(len, rows), default=0))]
    keys, listed = [_heading(title) for title in titles], f"columns: {some(filter(None, titles), 12)}"
    cells = [[row[at] for row in rows if at < len(row) and row[at]] for at in range(len(titles))]
    places: dict[str, int] = {}
    notes = []
    for role, name in (
        ("image", settings.image),
        ("label", settings.label),
        ("group", settings.group_column),
    ):
        if name is not None:
            if _heading(name) not in keys:
                raise UsageError(f"has no column '{name}' (data.{role}); {listed}")
            places[role] = titles.index(name) if name in titles else keys.index(_heading(name))

    def free(role: str | None = None) -> list[int]:
        """Return the columns without a role: those with a usual heading of ``role``, or all with values."""
        usual = [at for name in HEADINGS.get(role or "", ()) for at, key in enumerate(keys) if key == name]
        filled = [at for at, title in enumerate(titles) if title and cells[at]]
        return [at for at in (usual if role else filled) if at not in places.values()]

    def names_files(at: int) -> tuple[bool, bool, int]:
        """Rank a column. Numbers and single words can equal the names of files by chance."""
        found, usual = {cell for cell in cells[at] if files.knows(cell)}, at in free("image")
        suffixed = any(map(_SUFFIX.search, cells[at] if usual else found))
        worded = sum(any(map(str.isalpha, cell)) for cell in map(_plain, found))
        return suffixed or 2 * worded > len(cells[at]), usual, len(found)

    def names_splits(at: int) -> bool:
        meant = _meanings("split", set(cells[at]))
        return keys[at] == "split" or 2 * sum(bool(meant.get(cell)) for cell in cells[at]) > len(cells[at])

    if "image" not in places:
        if not free():
            raise _Unusable("has no rows")
        unnamed = [at for at, title in enumerate(titles) if not title and names_files(at)[0]]
        possible = [at for at in free() if at not in free("label")] or free()
        places["image"] = best = max([*free("image"), *possible, *unnamed], key=names_files)
        certain, _, count = names_files(best)
        rivals = (at for at in possible if cells[at] != cells[best] and names_files(at)[2] >= count > 2)
        if not certain and (rival := next(rivals, None)) is not None:
            notes.append(f"file names are from '{titles[best]}', not '{titles[rival]}' (see data.image)")
    if "label" not in places and (usual := free("label")):
        places["label"] = usual[0]
        if len(usual) > 1:
            notes.append(f"labels are from '{titles[usual[0]]}', not '{titles[usual[1]]}' (see data.label)")
    # under another heading, "valid" or "test" may be a label
    others = [at for at in free() if {"train"} < set(splits_among(set(cells[at])).values())]
    if splits := [at for at in (*free("split"), *others) if names_splits(at)]:
        places["split"] = splits[0]
    if settings.group is None and (usual := free("group")):
        places["group"] = usual[0]
        if len(usual) > 1:
            notes.append(f"groups are from '{titles[usual[0]]}', not '{titles[usual[1]]}' (see data.group)")
    if "label" not in places:
        left = free()
        repeats = len(left) == 1 and 2 * len(set(cells[left[0]])) <= len(cells[left[0]])
        advice = f"choose the column of labels with --set data.label=COLUMN; {listed}"
        if len(left) == 1 and (settings.labels is not None or repeats):
            places["label"] = left[0]
            notes += [f"labels are from '{titles[left[0]]}' (see data.label)"] * bool(header)
        elif len(places) == 1 or (left and settings.labels is not None):
            raise _Unusable(advice)
        else:
            notes.append(f"has no labels; {advice}")
    for at in places.values():
        if any(title == titles[at] != "" and cells[other] != cells[at] for other, title in enumerate(titles)):
            raise UsageError(f"has two columns called '{titles[at]}'; rename one")
    if "group" not in places and settings.group is None and "label" in places and (left := free()):
        notes.append(f"columns not used: {some(titles[at] for at in left)}; data.group can name one of them")
    return places, notes


def _heading(cell: str) -> str:
    return re.sub(r"[\W_]", "", cell.casefold())


def _meanings(role: str, cells: set[str]) -> dict[str, str]:
    """Return the value that each cell stands for, "" for none. Cells that are no split are left out."""
    if role == "split":
        return splits_among(cells) | {cell: "" for cell in cells if cell.casefold() in EMPTY}
    meant = {cell: _plain(cell) for cell in cells}
    empty = set(EMPTY) - ({"-"} if "+" in cells else set())
    if (
        role == "label"
        and set(map(str.casefold, meant.values())) - empty != {"-1", "1"}
        and "+1" not in cells
    ):
        empty.add("-1")
    return {cell: "" if value.casefold() in empty else value for cell, value in meant.items()}


def _plain(cell: str) -> str:
    """Return a cell with single spaces, and a whole number without the decimals that programs add."""
    if re.fullmatch(r"-?\d{1,15}([.,]00?|\.\d+[eE]\+\d\d)", cell) or (len(cell) == 1 and cell.isdecimal()):
        return f"{float(cell.replace(',', '.')):.15g}"
    return " ".join(cell.split())


def _same(value: str) -> str:
    """Return what all spellings of a value share. Single letters keep their case, as in handwriting."""
    return value.casefold() if len(value) > 1 else value


def _one_spelling(role: str, column: dict[int, str], notes: list[str]) -> dict[int, str]:
    """Give the values that differ only in letter case their most common spelling."""
    counts, same = Counter(column.values()), _same if role == "label" else str.casefold
    usual = {same(value): value for value in sorted(counts, key=lambda value: (counts[value], value))}
    if merged := [f"'{value}' as '{usual[same(value)]}'" for value in counts if usual[same(value)] != value]:
        notes.append(f"{role}s that differ only in letter case are one: read {some(merged)}")
    return {row: usual[same(value)] for row, value in column.items()}
