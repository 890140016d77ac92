"""The ways to recognise an image. Each caller chooses how strict it must be.

- The *stamp* needs no reading. It changes with the image, and also when that is moved.
- The *content* is a digest of the files. It survives a move or a copy.
- The *pixel digest* also survives new tags and lossless compression.
- The *checksum of values* is the same for a file and for that picture in Python.

A digest is computed once, and remembered for as long as the stamp stays the same.
"""

import hashlib
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple
from weakref import WeakKeyDictionary

from stopgrad.data.sources.decoding.decode import UnreadableImage, denied_as_unreadable, open_raster
from stopgrad.data.sources.decoding.failures import raise_if_machine
from stopgrad.data.sources.decoding.formats.raster import Raster
from stopgrad.data.sources.decoding.reading import Reading
from stopgrad.data.sources.objects.store import pixel_checksum
from stopgrad.data.sources.parts import Part
from stopgrad.data.sources.storage import Stamp, absolute, exact_stamp, file_digest, stamp_of
from stopgrad.data.sources.stores import Store
from stopgrad.errors import UsageError


class PixelDigest(NamedTuple):
    """The SHA-256 of a decoded image, and whether all its values are equal."""

    text: str
    is_blank: bool


_pixel_digests = WeakKeyDictionary[Part, dict[tuple[object, ...], PixelDigest]]()


def image_stamp(part: Part, i: int) -> bytes:
    """Return the stamp of an image, or its content if it has none; `ReadFailure` if a file is gone."""
    if part.images is not None:
        return part[i].numpy().tobytes()
    if stamp := part.store.stamp(part.row(i)):
        return stamp
    if files := part.files(i):
        return stamps(files, exact_stamp)
    with _reading(part.store.place):
        source = part.store.open(part.row(i))
        assert not isinstance(source, Raster)  # a tile has a stamp
        return stamps([source], exact_stamp) if isinstance(source, str) else source.read()


def stamps(files: list[str], stamp: Callable[[str], Stamp] = stamp_of) -> bytes:
    """Return the paths, sizes and times of files."""
    found = []
    for path in files:
        with _reading(path):
            found.append(b"%d %d %d %s" % (*stamp(path), os.fsencode(absolute(path))))
    return b"\0".join(found)


def image_content(part: Part, i: int) -> bytes | None:
    """Return the content of an image; None if its stamp is that already.

    The suffixes of its files count, as they choose the decoder.
    """
    if part.store.stamp(row := part.row(i)):
        return part.store.content(row)
    content = b""
    for path in part.files(i):
        with denied_as_unreadable(part.store), _reading(path):
            content += file_digest(path) + os.fsencode(os.path.splitext(path)[1])
    return content or None


def pixel_digest(part: Part, i: int) -> PixelDigest:
    """Return the digest of an image as the part decodes it. The errors are those of `Part.decode`."""
    with _reading(part.name(i)):
        states = [stamp_of(path) for path in part.files(i)]
    known, key = _pixel_digests.setdefault(part, {}), (i, *states)
    if (digest := known.get(key)) is None:
        pixels = part.decode(i)
        digest = PixelDigest(hashlib.sha256(pixels.tobytes()).hexdigest(), bool(pixels.min() == pixels.max()))
        if states and all(state.is_settled for state in states):
            known[key] = digest
    return digest


def checksum_of_values(store: Store, reading: Reading, row: int) -> int:
    """Return the `pixel_checksum` of an image; 0 if it cannot be read."""
    try:
        with open_raster(store.open(row), reading) as raster:
            return pixel_checksum(raster)
    except (UnreadableImage, UsageError):
        return 0


@contextmanager
def _reading(path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise_if_machine(error, path)
        raise
