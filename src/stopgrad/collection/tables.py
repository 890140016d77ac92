"""Write tables whose text stays text in a spreadsheet."""

import hashlib
import io
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from stopgrad.data.sources.storage import Place, back_up, check_writable, open_raw, stamp_of, whole_output
from stopgrad.errors import UsageError, local_output, require
from stopgrad.files import whole_file
from stopgrad.record.sheet import as_text, csv_text


def check_table(out: str | Path, suffixes: Sequence[str] = (".csv", ".parquet")) -> Path:
    """Do `check_result` for a table that must be on this machine."""
    local_output(out)
    check_result(path := Path(out), suffixes)
    return path


def check_result(path: Place, suffixes: Sequence[str] = (".csv", ".parquet"), flag: str = "--out") -> None:
    """Raise `UsageError` if no table can be written under this name."""
    if path.suffix.lower() not in suffixes or path.is_dir():
        raise UsageError(f"{flag} {path}: choose the name of a file that ends in {' or '.join(suffixes)}")
    if path.suffix.lower() == ".parquet":
        require("pyarrow", "data")
    check_writable(path)
    if isinstance(path, Path) and path.is_file() and os.access(path, os.W_OK):
        try:
            path.open("rb+").close()  # on Windows, Excel locks the files that it shows
        except PermissionError as error:
            raise UsageError(f"--out {path}: cannot be replaced; is it open in a spreadsheet?") from error


def write_result(path: Place, columns: Mapping[str, Sequence[object]]) -> list[str]:
    """Do `write_table`. A file that anything else has written or changed is kept; a note says where."""
    notes, record = [], path.with_name(f".{path.name}.sha256")
    written = record.read_bytes() if record.is_file() else None
    if path.is_file() and stamp_of(path).size and _digest(path) != written:
        notes.append(f"{path} was written or changed by something else; it is kept as {back_up(path)}")
    with whole_output(path) as temporary:
        _write_columns(temporary, columns)
        digest = _digest(temporary)
    with whole_output(record) as temporary:
        temporary.write_bytes(digest)
    return notes


def _digest(path: Place) -> bytes:
    with io.BufferedReader(open_raw(path)) as file:
        return hashlib.file_digest(file, "sha256").hexdigest().encode()


def write_table(path: Path, columns: Mapping[str, Sequence[object]]) -> None:
    """Write columns to a .csv or .parquet file. None is an empty cell."""
    with whole_file(path) as temporary:
        _write_columns(temporary, columns)


def _write_columns(path: Path, columns: Mapping[str, Sequence[object]]) -> None:
    if path.suffix.lower() == ".parquet":
        with path.open("wb") as file:
            require("pyarrow.parquet", "data").write_table(require("pyarrow", "data").table(columns), file)
        return
    cells = [[as_text(cell) if isinstance(cell, str) else cell for cell in own] for own in columns.values()]
    path.write_bytes(csv_text([list(columns), *zip(*cells, strict=True)]).encode("utf-8", "backslashreplace"))
