"""The vectors that have been computed for an output file, found by their keys.

A hidden folder beside the file holds ``HASH.keys``, the keys of the rows of the file with that SHA-256. Until
the file is written, it also holds ``*.piece``: keys with their vectors. Both are arrays in NumPy's format.
"""

import hashlib
import itertools
import logging
import os
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import numpy as np
from filelock import FileLock
from numpy.typing import NDArray

from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.errors import UsageError, first_line
from stopgrad.evaluation.vector_files import Floats, read_blocks, rows_at_once
from stopgrad.files import replace_file, whole_file
from stopgrad.progress import phase

log = logging.getLogger(__name__)

AGAIN = "the vectors so far are saved, and the same command continues"


class Saved:
    """The saved vectors for the file ``out``. Only their keys are kept in memory."""

    def __init__(self, out: Path) -> None:
        self.out, self.folder = out, out.with_name(f".{out.name}.stopgrad")
        self._pieces: dict[Path, Ints] = {}

    @contextmanager
    def locked(self) -> Iterator[None]:
        """While open, other commands for the same file wait. The lock ends with the process."""
        with ExitStack() as stack:
            with self._writing(), phase(f"Waiting for another command that writes {self.out}", kept=False):
                self.folder.mkdir(parents=True, exist_ok=True)
                with suppress(NotImplementedError, OSError):  # some file systems of clusters have no locks
                    stack.enter_context(FileLock(self.folder / "lock"))
                self._remove(".*.tmp*", "new.*")
            yield

    def missing(self, keys: Ints) -> Ints:
        """Collect what earlier commands have computed, and return the rows of ``keys`` without a vector."""
        for file in self.folder.glob("*.piece"):
            if (piece := _load(file)) is not None:
                self._pieces[file] = np.array(piece["key"])
        if (old := self._keys_of_output()) is not None:
            useful = (_places(old, keys) >= 0) & (self._find(old) < 0)
            for vectors in read_blocks(self.out) if useful.any() else ():
                count = len(vectors)
                self.add(old[:count][useful[:count]], vectors[useful[:count]])
                old, useful = old[count:], useful[count:]
        return np.flatnonzero(self._find(keys) < 0)

    def add(self, keys: Ints, vectors: Floats) -> None:
        """Save vectors (N, D), all or none."""
        if len(keys):
            piece = np.empty(len(keys), [("key", "<i8"), ("vector", "<f4", vectors.shape[1:])])
            piece["key"], piece["vector"] = keys, vectors
            self._save(file := self.folder / f"{uuid.uuid4().hex}.piece", piece)
            self._pieces[file] = keys

    def blocks(self, keys: Ints) -> Iterator[Floats]:
        """Yield the vectors of ``keys`` in order, some megabytes at a time. All must have been saved."""
        files, places = list(self._pieces), self._find(keys)
        assert places.min() >= 0
        starts = np.cumsum([0, *map(len, self._pieces.values())])
        numbers = np.searchsorted(starts, places, side="right") - 1
        width = np.load(files[numbers[0]], mmap_mode="r")["vector"].shape[1]
        for first in range(0, len(keys), step := rows_at_once(width)):
            at, among = places[first : first + step], numbers[first : first + step]
            block = np.empty((len(at), width), np.float32)
            for number in np.unique(among):
                own = among == number
                block[own] = np.load(files[number], mmap_mode="r")["vector"][at[own] - starts[number]]
            yield block

    @contextmanager
    def replacing(self, keys: Ints) -> Iterator[Path]:
        """Yield the path at which to write the rows ``keys``; that file then replaces the output.

        An output that was written or changed by another program is kept under another name.
        """
        new = self.folder / f"new{self.out.suffix}"
        with self._writing():
            yield new
            self._save(record := self._record(new), keys)
            if self.out.is_file() and self.out.stat().st_size and self._keys_of_output() is None:
                names = (f"{self.out}.bak{number or ''}" for number in itertools.count())
                os.rename(self.out, kept := next(name for name in names if not os.path.lexists(name)))
                log.warning("%s: was written or changed by something else; it is kept as %s", self.out, kept)
            replace_file(new, self.out)
            self._remove("*.piece", "*.keys", but=record)

    def _find(self, keys: Ints) -> Ints:
        return _places(keys, np.concatenate([keys[:0], *self._pieces.values()]))

    def _record(self, file: Path) -> Path:
        with file.open("rb") as content:
            return self.folder / f"{hashlib.file_digest(content, 'sha256').hexdigest()}.keys"

    def _keys_of_output(self) -> Ints | None:
        keys = _load(self._record(self.out)) if self.out.is_file() else None
        return None if keys is None else np.array(keys)

    def _save(self, file: Path, array: NDArray[Any]) -> None:
        with self._writing(), whole_file(file) as temporary, temporary.open("wb") as content:
            np.lib.format.write_array_header_1_0(content, np.lib.format.header_data_from_array_1_0(array))
            content.write(array.tobytes())  # np.save would not say that the disk is full

    def _remove(self, *patterns: str, but: Path | None = None) -> None:
        for file in {file for pattern in patterns for file in self.folder.glob(pattern) if file != but}:
            file.unlink(missing_ok=True)

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            kept = f"; {AGAIN}" if self._pieces else ""
            raise UsageError(f"{self.out}: {error.strerror or first_line(error)}{kept}") from error


def _load(file: Path) -> NDArray[Any] | None:
    """Map an array into memory; None if it is missing or cut off, so that its vectors are computed again."""
    try:
        array: NDArray[Any] = np.load(file, mmap_mode="r")
    except (OSError, ValueError, EOFError):
        return None
    return array


def _places(keys: Ints, among: Ints) -> Ints:
    """Return the position of each key in ``among``, or -1."""
    if not len(among):
        return np.full(len(keys), -1)
    order = np.argsort(among)
    places = order[np.searchsorted(among, keys, sorter=order).clip(max=len(among) - 1)]
    return np.where(among[places] == keys, places, -1)
