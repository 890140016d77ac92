"""Read a table of text as spreadsheets save it: in any usual encoding, and with any usual separator."""

import codecs
import csv
import io
import json
import re
import unicodedata
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

from stopgrad.data.files.storage import Place
from stopgrad.errors import UsageError
from stopgrad.labels.tools.label_studio import flattened

Row = tuple[int, list[str]]
"""The number of a line, and its cells."""

_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32", codecs.BOM_UTF32_BE: "utf-32", codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}  # fmt: skip
_CODE_PAGES = ("cp1252", "mac_roman", "cp850", "cp1250", "cp1251", "cp932", "gbk", "cp949")
_BINARY = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0", b"PAR1", b"\x1f\x8b")
CLASSES = "# classes of the data set: "
"""Begins the first line of a stored `GivenTable` that has classes. They follow as JSON."""
LOOKED_AT = 200
"""Number of rows from which the separator and the header are found."""


@dataclass(frozen=True)
class GivenTable:
    """A table that a program holds: the ``cells`` by line, and the ``classes`` that its data set names."""

    cells: Sequence[Sequence[str]]
    classes: Mapping[str, str] = field(default_factory=dict)

    def rows(self) -> Iterator[Row]:
        """Yield the rows that are not empty, as `rows_of` does."""
        for line, cells in enumerate(self.cells, 1):
            if any(cleaned := [clean(cell) for cell in cells]):
                yield line, cleaned

    @property
    def text(self) -> str:
        """The table as CSV, below a line with its classes if it has any."""
        csv.writer(text := io.StringIO(), lineterminator="\n").writerows(self.cells)
        first = f"{CLASSES}{json.dumps(dict(self.classes))}\n" if self.classes else ""
        return first + text.getvalue()


def without_classes(text: str) -> tuple[str, dict[str, str]]:
    """Return the CSV of `GivenTable.text`, and its classes. Any other text has none."""
    if text.startswith(CLASSES):
        first, _, rest = text.partition("\n")
        with suppress(ValueError, AttributeError):
            return rest, {cell: str(name) for cell, name in json.loads(first.removeprefix(CLASSES)).items()}
    return text, {}


def read_bytes(path: Place) -> bytes:
    """Return the content of a file; `UsageError` says why it cannot be read."""
    try:
        return path.read_bytes()
    except OSError as error:
        raise UsageError(error.strerror or str(error)) from error


def read_text(path: Place, expected: Iterable[str]) -> tuple[str, str | None]:
    """Return the text of a file, and its encoding if that had to be guessed.

    Of the encodings that a file does not declare, the one is taken that gives most of the ``expected`` names.

    Raises:
        UsageError: if the file cannot be read, or is not text.
    """
    content = read_bytes(path)
    declared = next((name for mark, name in _MARKS.items() if content.startswith(mark)), None)
    if declared is None and b"\0" in content[:2]:
        declared = "utf-16-le" if content[0] else "utf-16-be"
    texts = {}
    for encoding in (
        () if content.startswith(_BINARY) else [declared] if declared else ["utf-8", *_CODE_PAGES]
    ):
        with suppress(UnicodeError):
            if "\0" not in (text := content.decode(encoding).replace("\ufeff", "").rstrip("\x1a\0")):
                if encoding not in _CODE_PAGES:
                    return text, None
                texts[encoding] = text
    if not texts:
        raise UsageError("not a table of text; save it as CSV")
    foreign = list(islice((unicodedata.normalize("NFC", one) for one in expected if not one.isascii()), 50))
    best = max(texts, key=lambda encoding: sum(name in texts[encoding] for name in foreign))
    return texts[best], best


def rows_of(text: str) -> Iterator[Row]:
    """Yield the rows that are not empty, of separated values or of JSON, without spaces around cells.

    Raises:
        UsageError: if a quotation mark is not closed, or a line of JSON is wrong.
    """
    if re.match(r'\s*\[?\s*\{\s*"', text):
        return rows_of_records(_json_records(text))
    if stated := re.match(r'"?sep=(.)"?(?=[\r\n])', text, re.IGNORECASE):
        return _separated(text[stated.end() :], stated[1])
    lines = text[:100_000].splitlines()[:LOOKED_AT]

    def fit(separator: str) -> tuple[int, int]:
        """Return how many rows have the most common number of cells above 1, and that number."""
        widths = Counter(len(next(csv.reader([line], delimiter=separator))) for line in lines)
        return max(((count, width) for width, count in widths.items() if width > 1), default=(0, 0))

    best = max("\t;,|", key=fit)
    return _separated(text, best if 2 * fit(best)[0] > fit(" ")[0] or fit(best)[0] > 2 else " ")


def _separated(text: str, separator: str) -> Iterator[Row]:
    # an open quotation mark swallows the rest of the file, and with it this last line
    reader = csv.reader(io.StringIO(f"{text}\n\0", newline=""), delimiter=separator, skipinitialspace=True)
    line = 1
    with suppress(csv.Error):
        for cells in reader:
            if cells == ["\0"]:
                return
            if cells and cells[-1].endswith("\0"):
                break
            if any(cleaned := [clean(cell) for cell in cells]):
                yield line, cleaned
            line = reader.line_num + 1
    raise UsageError(f"line {line}: a quotation mark is not closed, or a cell is too long")


def clean(cell: str) -> str:
    """Return a cell without spaces around it, and without the marks that keep it text in a spreadsheet."""
    if not cell.isascii():
        cell = unicodedata.normalize("NFC", cell).replace("\xa0", " ").replace("\u200b", "")
    cell = cell.strip()
    if cell.startswith("'") and cell.lstrip("'").startswith(("=", "+", "-", "@")):
        return cell[1:]
    return cell[2:-1] if cell.startswith('="') and cell.endswith('"') else cell  # Excel keeps zeros this way


def rows_of_records(numbered: Iterable[tuple[int, Mapping[str, Any]]]) -> Iterator[Row]:
    """Yield the headings of some records, and then the cells of each."""
    records = list(numbered)
    names = list(dict.fromkeys(name for _, record in records for name in record))
    yield 0, names
    for line, record in records:
        yield line, ["" if record.get(name) is None else clean(str(record[name])) for name in names]


def _json_records(text: str) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield the objects of JSON lines, or of one list. There, an object's number stands for its line."""
    line, is_list = 1, text.lstrip().startswith("[")
    try:
        for line, item in enumerate(json.loads(text) if is_list else text.split("\n"), 1):
            if is_list or item.strip():
                for record in flattened(item if is_list else json.loads(item)):
                    yield line, record
    except (ValueError, TypeError, AttributeError, KeyError, RecursionError) as error:
        line = getattr(error, "lineno", line) if is_list else line
        raise UsageError(f"line {line}: not a JSON object; write one on each line, or use CSV") from None
