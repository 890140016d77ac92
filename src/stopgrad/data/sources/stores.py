"""The two plain kinds of `Store`: encoded images in memory, and files below a folder."""

import io
import os
from collections.abc import Iterable
from typing import IO

from stopgrad.data.sources.blobs import Blobs, Texts
from stopgrad.data.sources.buckets.listing import Listing
from stopgrad.data.sources.decoding.decode import (
    printable,
)
from stopgrad.data.sources.decoding.reading import Reading
from stopgrad.data.sources.storage import Place, Url


class Held:
    """Store of encoded images in memory. ``place`` says where they are from."""

    near = None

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


class Files:
    """Store of the image files below the folder ``root``. ``reading`` is given if an image has several.

    ``listing`` is given for a folder in a bucket.
    """

    near = None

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

    def location(self, row: int) -> tuple[str, int]:
        """Return the file of an image, and where it begins in there."""
        return self.open(row), 0

    def extents(self, row: int) -> list[tuple[str, int, int | None]]:
        """Return each file of an image, where it begins in there, and its bytes; None for all."""
        path = self.open(row)
        return [(file, 0, None) for file in (self.reading.files_of(path) if self.reading else [path])]
