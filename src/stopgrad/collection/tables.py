"""Write tables whose text stays text in a spreadsheet."""

import csv
import hashlib
import io
import itertools
import os
import re
import shutil
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from stopgrad.errors import UsageError, local_output, require
from stopgrad.files import whole_file, write_text


def as_text(cell: str) -> str:
    """Put an apostrophe before what a spreadsheet would take for a formula. ``--labels`` removes it again.

    >>> as_text("=1+1"), as_text("cat")
    ("'=1+1", 'cat')
    """
    return f"'{cell}" if re.match(r"\s*'*[=+\-@]", cell) else cell


def write_rows(path: Path, rows: Iterable[Sequence[object]], separator: str = ",") -> None:
    """Write cells as they are, whole or not at all. Excel needs a byte order mark for text beyond ASCII."""
    csv.writer(stream := io.StringIO(), delimiter=separator, lineterminator="\n").writerows(rows)
    text = stream.getvalue()
    write_text(path, text if text.isascii() else f"\ufeff{text}")


def check_table(out: str | Path, suffixes: Sequence[str] = (".csv", ".parquet")) -> Path:
    """Return the path of a table; `UsageError` if none can be written under this name."""
    local_output(out)
    path = Path(out)
    if path.suffix.lower() not in suffixes or path.is_dir():
        raise UsageError(f"--out {path}: choose the name of a file that ends in {' or '.join(suffixes)}")
    if path.suffix.lower() == ".parquet":
        require("pyarrow", "data")
    return path


def write_result(path: Path, columns: Mapping[str, Sequence[object]]) -> list[str]:
    """Do `write_table`. A file that anything else has written or changed is kept; a note says where."""
    notes, record = [], path.with_name(f".{path.name}.sha256")
    written = record.read_text(encoding="utf-8") if record.is_file() else None
    if path.is_file() and path.stat().st_size and _digest(path) != written:
        names = (f"{path}.bak{number or ''}" for number in itertools.count())
        shutil.copy2(path, kept := next(name for name in names if not os.path.lexists(name)))
        notes.append(f"{path} was written or changed by something else; it is kept as {kept}")
    write_table(path, columns)
    write_text(record, _digest(path))
    return notes


def _digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def write_table(path: Path, columns: Mapping[str, Sequence[object]]) -> None:
    """Write columns to a .csv or .parquet file. None is an empty cell."""
    if path.suffix.lower() == ".parquet":
        with whole_file(path) as temporary, temporary.open("wb") as file:
            require("pyarrow.parquet", "data").write_table(require("pyarrow", "data").table(columns), file)
        return
    cells = [[as_text(cell) if isinstance(cell, str) else cell for cell in own] for own in columns.values()]
    write_rows(path, [list(columns), *zip(*cells, strict=True)])
