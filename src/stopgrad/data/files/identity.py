"""The ways to recognise an image. Each caller chooses how strict it must be.

- The *stamp* needs no reading. It changes with the image, and also when that is moved.
- The *content* is a digest of the files. It survives a move or a copy.
- The *pixel digest* also survives new tags and lossless compression.
- The *full digest* does so too, but counts all slices, bands and bits, whichever the encoder sees.
- The *checksum of values* is the same for a file and for that picture in Python.

The digests of files and pixels are computed once, and remembered for as long as the stamp stays the same.
"""

import hashlib
import os
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from stopgrad.data.decoding.decode import UnreadableImage, denied_as_unreadable, open_raster
from stopgrad.data.decoding.failures import raise_if_machine
from stopgrad.data.decoding.formats.pillow import pillow
from stopgrad.data.decoding.formats.raster import Raster, Values
from stopgrad.data.decoding.reading import Reading
from stopgrad.data.files.storage import Stamp, absolute, exact_stamp, file_digest, open_file, stamp_of
from stopgrad.data.files.stores import Store
from stopgrad.data.parts import Part
from stopgrad.errors import UsageError

OF_PIXELS = 1 << 62
"""Every `pixel_checksum` is at least this, and that of a file is less."""
_ANIMATED = (".gif", ".webp", ".png", ".avif", ".heic")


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


def full_digest(part: Part, i: int) -> bytes | None:
    """Return the full digest of an image. If some of its pictures are not decoded, its content stands in."""
    with open_raster(part.store.open(part.row(i)), part.reading) as raster:
        if raster.form.others or any(map(_is_animated, part.files(i))):
            content = image_content(part, i)
            return content and hashlib.sha256(content).digest()
        frames, has_alpha = map(raster.frame, range(raster.form.frames)), bool(raster.form.alpha)
        return values_digest(_without_redundant_bands(values, has_alpha) for values in frames)


def values_digest(arrays: Iterable[Values]) -> bytes:
    """Return the SHA-256 of some arrays with their shapes and types, whatever their byte order."""
    digest = hashlib.sha256()
    for values in arrays:
        digest.update(f"{values.shape} {values.dtype.name}".encode())
        digest.update(values.astype(values.dtype.name).tobytes())
    return digest.digest()


def _is_animated(path: str) -> bool:
    if not path.lower().endswith(_ANIMATED):
        return False
    with open_file(path) as file, pillow().open(file) as image:
        return getattr(image, "is_animated", False)


def _without_redundant_bands(values: Values, has_alpha: bool) -> Values:
    """Drop what a program may add when it saves a picture: opaque alpha, and grey as three colours."""
    if values.dtype != np.uint8:
        return values
    if has_alpha and values[-1].min() == 255:
        values = values[:-1]
    return values[:1] if len(values) == 3 and (values == values[0]).all() else values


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


def pixel_checksum(raster: Raster) -> int:
    """Return a number that is the same for a picture in a file, in Pillow, and in an array or a tensor."""
    cyclic, summed = 0, raster.width
    for values in map(raster.frame, range(raster.form.frames)):
        if factor := factor_to_8_bits(values):
            values = np.rint(values * factor).astype(np.uint8)
        is_grey = all(np.array_equal(band, values[0]) for band in values[1:])
        content = np.ascontiguousarray(values[0] if is_grey else values.transpose(1, 2, 0)).data
        cyclic, summed = zlib.crc32(content, cyclic), zlib.adler32(content, summed)
    return OF_PIXELS | cyclic << 30 | summed >> 2


def factor_to_8_bits(values: Values) -> int:
    """Return 255 for 8-bit pixels that were divided by it, 1 for those in a wider type, else 0."""
    is_float = values.dtype.kind == "f"
    if not (is_float or values.dtype == np.int64) or not 0 <= values.min() <= values.max() <= 255:
        return 0
    factor = 255 if is_float and values.max() <= 1 else 1
    levels = values * factor
    return factor if np.abs(levels - np.rint(levels)).max() < 1e-3 else 0
