"""The cells of a table with the columns ``id`` and ``label``. Cells that are not set stay as they were."""

import csv
import io
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice

from stopgrad.data.files.storage import Place, exists, is_folder, stamp_of
from stopgrad.data.labels.tables.spreadsheet import (
    CLASSES,
    TITLES,
    Row,
    clean,
    is_json,
    lines_of,
    read_text,
    rows_of,
    separator_of,
)
from stopgrad.data.labels.tables.table_columns import CONFIDENCES, heading
from stopgrad.data.labels.tables.workbook import read_sheets
from stopgrad.errors import ReadFailure, UsageError

COLUMNS = ("id", "label", "asked")
OF_MAPS = {".geojson", ".gpkg", ".shp", ".tif", ".tiff"}  # they may be too large to look into


@dataclass
class Sheet:
    """The ``cells`` by line, with the headings in line ``top``. Only text has a ``separator``."""

    cells: list[list[str]]
    top: int = 0
    separator: str | None = ","

    @classmethod
    def read(cls, place: Place) -> "Sheet | None":
        """Read a file, which need not exist; None if it has another form."""
        if is_folder(place) or place.suffix.lower() in OF_MAPS:
            return None
        if is_new(place):
            return cls([list(COLUMNS)])
        try:
            if (sheets := read_sheets(place)) is not None:
                return next(filter(None, map(cls.of_rows, sheets.values())), None)
            text = read_text(place)[0]
            if text.startswith(CLASSES) or re.match(r"\s*\[\s*\{", text):
                return None
            if is_json(text):
                return cls.of_rows(rows_of(text))
            text = text if text.strip() else ",".join(COLUMNS)
            separator = separator_of(text)
            top = _top(cells for _, cells in lines_of(text, separator))
        except ReadFailure:
            raise
        except UsageError:
            return None  # the reader of other forms says what is wrong
        if top is None or separator == " ":  # between spaces, an empty cell would be lost
            return None
        return cls([cells for _, cells in lines_of(text, separator)], top, separator)

    @classmethod
    def of_rows(cls, rows: Iterable[Row]) -> "Sheet | None":
        """Do `read` for rows that are no text."""
        lines: list[list[str]] = []
        for number, cells in rows:
            lines += [[] for _ in range(number - 1 - len(lines))]  # so that messages name the right line
            lines.append(cells)
        return None if (top := _top(lines)) is None else cls(lines, top, None)

    @cached_property
    def headings(self) -> list[str]:
        """The names of the columns, without case and punctuation."""
        return [heading(cell) for cell in self.cells[self.top]]

    def body(self) -> dict[int, dict[str, str]]:
        """Return the cells by heading of each line with an id or a label; `UsageError` for a broken one."""
        body, empty = {}, dict.fromkeys(COLUMNS, "")
        for at, cells in enumerate(self.cells):
            named = empty | dict(zip(self.headings, map(clean, cells), strict=False))
            said = named["id"] + named["label"]
            # sorting may have moved the headings down
            is_title = at < self.top and not (named["label"] or named["asked"])
            is_header = at == self.top or said.lower() == "idlabel"  # also of tables that were joined
            if is_title or is_header or not said:
                continue
            if any(map(clean, cells[len(self.headings) :])):
                raise UsageError(
                    f"line {at + 1}: more cells than headings; put text with a separator in quotes"
                )
            is_name = (self.separator or ",") not in named["id"]  # an open quotation would take in separators
            if "\r" in said or "\n" in (named["label"] if is_name else said):
                raise UsageError(f"line {at + 1}: a cell has a line break; is a quotation mark missing?")
            body[at] = named
        return body

    def get(self, at: int, column: str) -> str:
        """Return a cell; "" if there is none."""
        return clean(dict(zip(self.headings, self.cells[at], strict=False)).get(column, ""))

    def put(self, at: int, column: str, value: str) -> None:
        """Set a cell, and add its column if there is none."""
        if column not in self.headings:
            self.headings.append(column)
            self.cells[self.top].append(column)
        cells = self.cells[at]
        cells += [""] * (len(self.headings) - len(cells))
        if self.get(at, column) != value:
            cells[self.headings.index(column)] = as_text(value)

    def add_line(self, key: str) -> int:
        """Add a line for an image, and return its place."""
        self.cells.append([])
        self.put(at := len(self.cells) - 1, "id", key)
        return at

    def drop_bare(self, lines: Iterable[int]) -> None:
        """Remove those of some lines that hold nothing but an id."""
        bare = {at for at in lines if sum(map(bool, self.cells[at])) == 1}
        self.top -= sum(at < self.top for at in bare)
        self.cells = [cells for at, cells in enumerate(self.cells) if at not in bare]


def is_new(place: Place) -> bool:
    """Whether a table is missing or has no bytes."""
    return not exists(place) or (not is_folder(place) and not stamp_of(place).size)


def as_text(cell: str) -> str:
    """Put an apostrophe before what a spreadsheet would take for a formula. ``--labels`` removes it again.

    >>> as_text("=1+1"), as_text("cat")
    ("'=1+1", 'cat')
    """
    return f"'{cell}" if re.match(r"\s*'*[=+\-@]", cell) else cell


def csv_text(rows: Iterable[Sequence[object]], separator: str = ",") -> str:
    """Return the text of a table. Excel needs a byte order mark for text beyond ASCII."""
    csv.writer(stream := io.StringIO(), delimiter=separator, lineterminator="\n").writerows(rows)
    text = stream.getvalue()
    return text if text.isascii() else f"\ufeff{text}"


def _top(lines: Iterable[list[str]]) -> int | None:
    """Return the place of the headings."""
    for at, cells in enumerate(islice(lines, TITLES)):
        headings = list(map(heading, cells))
        if headings.count("id") == headings.count("label") == 1:
            # Label Studio's ids number its tasks, and labels with a confidence may be predictions
            is_doubtful = not CONFIDENCES.isdisjoint(headings) and not {"asked", "class"} & {*headings}
            return None if "annotationid" in headings or is_doubtful else at
    return None
