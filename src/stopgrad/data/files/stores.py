"""`Store`, the protocol that all sources of images meet, and its plain kinds: bytes in memory, and files."""

import io
import os
import zlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import IO, Any, Protocol, cast

import numpy as np
from numpy.typing import NDArray

from stopgrad._utils.paths import printable
from stopgrad.data.decoding.decode import Source
from stopgrad.data.decoding.failures import raise_if_machine
from stopgrad.data.decoding.reading import Reading
from stopgrad.data.files.ahead import announced
from stopgrad.data.files.blobs import Blobs, Texts
from stopgrad.data.files.buckets.listing import Listing
from stopgrad.data.files.storage import Place, Url, open_file
from stopgrad.data.workers.sharing import shared_map
from stopgrad.errors import FileForbidden, FileGone, ReadFailure

CHECKED = 2**16
"""Number of bytes from the middle of a file that its checksum covers, besides its size."""


class Store(Protocol):
    """Images by row, before they are decoded. Any number of processes may read them.

    A subclass needs ``place``, a length, `name` and `open`. All else has a default.
    """

    place: str
    """Where the images are, for messages."""
    near: int | None = None
    """None if rows can be read in any order, else how many rows one can go back at no cost."""
    listing: Listing | None = None
    """That of the bucket in which the images lie. Such a store has the method ``extents`` too."""
    archives: Sequence[str] = ()
    """The files that hold several images each."""
    grows: bool = False
    """Whether images may be added between the others, so that only their names tell them apart."""

    def __len__(self) -> int: ...

    def name(self, row: int) -> str:
        """Return the name by which users can find the image."""
        ...

    def open(self, row: int) -> Source:
        """Return the path of the image, its bytes or its values; `UnreadableImage` if the row has none."""
        ...

    def path(self, row: int) -> str | None:
        """Return the file of an image that has one to itself."""
        return None

    def location(self, row: int) -> tuple[str, int] | None:
        """Return the file in which an image lies, if any, and where it begins in there."""
        return None if (path := self.path(row)) is None else (path, 0)

    def stamp(self, row: int) -> bytes | None:
        """Return what changes with an image, if that is known without opening it."""
        return None

    def content(self, row: int) -> bytes:
        """Return what stays the same when an image with a `stamp` moves."""
        return self.stamp(row) or b""

    def checksums(self, rows: NDArray[np.int64], workers: int | None) -> NDArray[np.int64]:
        """Return the numbers by which a run recognises its images; 0 if these would have to be read whole."""
        return np.zeros(len(rows), np.int64)

    def positions(self, rows: NDArray[np.int64]) -> dict[str, NDArray[Any]]:
        """Return the columns that say where tiles lie in their scenes; none for whole images."""
        return {}


@dataclass(frozen=True)
class _Completed:
    given: Store

    def __len__(self) -> int:
        return len(self.given)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):  # pickle asks for these before there is a store
            raise AttributeError(name)
        if hasattr(self.given, name):
            return getattr(self.given, name)
        default = getattr(Store, name)
        return partial(default, self) if callable(default) else default


def with_defaults(store: Store) -> Store:
    """Add the defaults to a user's store that does not inherit from `Store`."""
    return store if hasattr(store, "checksums") else cast(Store, _Completed(store))


class Held(Store):
    """Store of encoded images in memory. ``place`` says where they are from."""

    def __init__(self, place: str, names: Iterable[str], images: Iterable[bytes]) -> None:
        self.place, self._names, self._images = place, Texts(names), Blobs(images)

    def __len__(self) -> int:
        return len(self._images)

    def name(self, row: int) -> str:
        """Name by which users can find the image."""
        return self._names[row]

    def open(self, row: int) -> IO[bytes]:
        """The image's bytes."""
        return io.BytesIO(self._images[row])


class Files(Store):
    """Store of the image files below the folder ``root``. ``reading`` is given if an image has several.

    ``listing`` is given for a folder in a bucket.
    """

    grows = True

    def __init__(
        self,
        root: Place,
        paths: Iterable[str],
        reading: Reading | None = None,
        listing: Listing | None = None,
    ) -> None:
        self.root, self.place, self.reading, self.listing = root, str(root), reading, listing
        self.paths = paths if isinstance(paths, Texts) else Texts(paths)

    def __len__(self) -> int:
        return len(self.paths)

    def name(self, row: int) -> str:
        """The path relative to the root."""
        return printable(self.paths[row])

    def open(self, row: int) -> str:
        """The full path or URL."""
        if isinstance(self.root, Url):
            return str(self.root / self.paths[row])
        return os.path.join(self.root, self.paths[row])

    path = open

    def checksums(self, rows: NDArray[np.int64], workers: int | None) -> NDArray[np.int64]:
        """Return the `checksum_of` each image."""
        work = announced(partial(_of_row, self), self, _middle)
        return np.fromiter(shared_map(work, rows.tolist(), "Computing checksums", workers), np.int64)

    def extents(self, row: int) -> list[tuple[str, int, int | None]]:
        """Return each file of an image, where it begins in there, and its bytes; None for all."""
        path = self.open(row)
        return [(file, 0, None) for file in (self.reading.files_of(path) if self.reading else [path])]


def _of_row(store: Files, row: int) -> int:
    if (checksum := checksum_of(store.open(row), store.reading)) < 0:
        files = [file for file, _, _ in store.extents(row)]
        if all(map(os.path.exists, files)):  # Windows denies a file that another program has locked
            raise ReadFailure(f"cannot read {files[0]}; close it in other programs, or allow reading it")
        raise ReadFailure(f"cannot read {files[0]} any more; has it been moved?")
    return checksum


def checksum_of(path: str | Place, reading: Reading | None) -> int:
    """Return the checksum of an image's files; -1 if one is missing."""
    files = reading.files_of(str(path)) if reading else [str(path)]
    sums = [_checksum(type(path)(file)) for file in files]  # a `Url` does not rely on an earlier listing
    return min(sums) if min(sums) <= 0 else sum(place * own for place, own in enumerate(sums, 1))


def _middle(size: int) -> list[tuple[int, int]]:
    """Return the range that the checksum of a file covers."""
    start = max(0, size - CHECKED) // 2
    return [(start, start + CHECKED)]


def _checksum(path: str | Place) -> int:
    """Return -1 for a missing or forbidden file, 0 for a denied object; `ReadFailure` if a disk fails."""
    try:
        with open_file(path) as file:
            size = file.seek(0, os.SEEK_END)
            file.seek(_middle(size)[0][0])
            return zlib.crc32(file.read(CHECKED), size % 2**32)
    except FileGone:
        return -1
    except FileForbidden:  # it is skipped when it is read, see `denied_as_unreadable`
        return 0
    except OSError as error:
        if not isinstance(error, FileNotFoundError | NotADirectoryError | PermissionError):
            raise_if_machine(error, path)
        return -1
