"""Files of vectors with their records, from which single vectors are read. They are arrays in NumPy's format.

Shapes: N vectors of width D.
"""

import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from stopgrad._utils.files import whole_file
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.embedding.keys import NO_CONTENT
from stopgrad.evaluation.vector_files import Floats, rows_at_once

RECORD: list[Any] = [("key", "<i8"), ("content", "<i8"), ("cut", "?"), ("loss", "<f4", (2,))]
"""What is known about a vector: its two keys, whether its image has content in the trimmed border, and the
`RangeLoss` of the image, or NaN."""
Records = NDArray[Any]
By = Literal["key", "content"]


class VectorStore:
    """The vectors in some files ``*.piece``. Only their records are kept in memory."""

    def __init__(self) -> None:
        self._files: dict[Path, Records] = {}
        self._sorted: dict[By, tuple[Ints, Ints]] = {}

    def __len__(self) -> int:
        return sum(map(len, self._files.values()))

    def collect(self, folder: Path) -> None:
        """Take in the pieces of a folder, if it exists."""
        for file in sorted(folder.glob("*.piece")):
            if file in self._files or file.name.startswith("."):  # a hidden one is still being written
                continue
            if (records := load_records(file)) is not None:
                self._files[file] = records
                self._sorted.clear()

    def copy(self) -> "VectorStore":
        """Return the pieces so far. Searching a copy that gets no new ones sorts the keys only once."""
        other = VectorStore()
        other._files = dict(self._files)
        return other

    def add(self, folder: Path, records: Records, vectors: Floats) -> None:
        """Save vectors (N, D) as a new piece, all or none."""
        if len(records):
            piece = np.empty(len(records), [*RECORD, ("vector", "<f4", vectors.shape[1:])])
            for name, *_ in RECORD:
                piece[name] = records[name]
            piece["vector"] = vectors
            save_array(file := folder / f"{uuid.uuid4().hex}.piece", piece)
            self._files[file] = records
            self._sorted.clear()

    def records(self) -> Records:
        """Return all records."""
        return np.concatenate([np.empty(0, RECORD), *self._files.values()])

    def contents(self) -> Ints:
        """Return all content keys, sorted."""
        return np.setdiff1d(self.records()["content"], [NO_CONTENT])

    def find(self, keys: Ints, by: By = "key") -> Ints:
        """Return the position of each key in `records`, or -1."""
        if by not in self._sorted:
            own = self.records()[by]
            order = np.argsort(own)
            self._sorted[by] = own[order], order
        among, order = self._sorted[by]
        if not len(among):
            return np.full(len(keys), -1)
        places = np.searchsorted(among, keys).clip(max=len(among) - 1)
        return np.where(among[places] == keys, order[places], -1)

    def blocks(self, keys: Ints, by: By = "key") -> Iterator[Floats]:
        """Yield the vectors of ``keys`` in order, some megabytes at a time. All must have been saved."""
        return self.blocks_at(self.find(keys, by))

    def blocks_at(self, places: Ints) -> Iterator[Floats]:
        """Do `blocks` for positions in `records`."""
        files = list(self._files)
        assert places.min() >= 0
        starts = np.cumsum([0, *map(len, self._files.values())])
        numbers = np.searchsorted(starts, places, side="right") - 1
        width = np.load(files[numbers[0]], mmap_mode="r")["vector"].shape[1]
        for first in range(0, len(places), step := rows_at_once(width)):
            at, among = places[first : first + step], numbers[first : first + step]
            block = np.empty((len(at), width), np.float32)
            for number in np.unique(among):
                own = among == number
                block[own] = np.load(files[number], mmap_mode="r")["vector"][at[own] - starts[number]]
            yield block


def load_records(file: Path) -> Records | None:
    """Return the records in a file; None if it is missing or cut off. Its vectors are then made again."""
    try:
        array = np.load(file, mmap_mode="r")
    except (FileNotFoundError, ValueError, EOFError):
        return None
    records = np.zeros(len(array), RECORD)
    records["loss"] = np.nan
    if array.dtype.names is None:  # release 0.3 stored the keys alone, and its pieces have no other record
        records["key"] = array
    for name in {name for name, *_ in RECORD} & set(array.dtype.names or ()):
        records[name] = array[name]
    if "content" not in (array.dtype.names or ()):  # its keys of images in shards came from their content
        records["content"] = records["key"]
    return records


def save_array(file: Path, array: NDArray[Any]) -> None:
    """Write an array, whole or not at all."""
    with whole_file(file) as temporary, temporary.open("wb") as content:
        np.lib.format.write_array_header_1_0(content, np.lib.format.header_data_from_array_1_0(array))
        content.write(array.tobytes())  # np.save would not say that the disk is full
