"""Read what `duplicates` compares. An encoder may see only one slice of a file, some bands, or 8 of its bits.

Shapes: N images.
"""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from stopgrad.classifiers._changes import SIDES
from stopgrad.classifiers.labels import Ints
from stopgrad.data.sources import Part
from stopgrad.data.sources.decoding.decode import (
    UnreadableImage,
    denied_as_unreadable,
    open_raster,
    shrink_to,
)
from stopgrad.data.sources.decoding.formats.pillow import pillow
from stopgrad.data.sources.decoding.formats.raster import Values
from stopgrad.data.sources.parallel import in_parallel
from stopgrad.data.sources.storage import open_file
from stopgrad.embedding.keys import content_key
from stopgrad.errors import UsageError
from stopgrad.evaluation.copies import SIDE, small_greys

_ANIMATED = (".gif", ".webp", ".png", ".avif", ".heic")


def summaries(part: Part, workers: int | None) -> tuple[Tensor, Ints, Ints]:
    """Return the `small_greys` of all images, digests (N,) of all their values, and their sizes (N,).

    An image that can no longer be read is blank, has the size 0, and equals no other.
    """
    greys = np.empty((len(part), 1, 2 * SIDE, 2 * SIDE), np.float16)
    digests, sizes = np.empty((2, len(part)), np.int64)
    summary = part.announced(partial(_summary, part))
    of_all_values = part.announced(partial(_of_all_values, part))
    for row, found in enumerate(in_parallel(summary, range(len(part)), "Reading images", workers)):
        greys[row], digests[row], sizes[row] = found
    _, place, counts = np.unique(digests, return_inverse=True, return_counts=True)
    if part.reading is not None and (equal := np.flatnonzero(counts[place] > 1).tolist()):
        digests[equal] ^= np.fromiter(
            in_parallel(of_all_values, equal, "Checking equal images", workers), np.int64
        )
    return torch.from_numpy(greys), digests, sizes


def picture(part: Part, row: int) -> Tensor:
    """Return an image (C, H, W) for a close comparison. Of a stack, it is the maximum of all slices."""
    with _still_readable(part, row):
        if (reading := part.reading) is not None:
            with open_raster(part.store.open(part.row(row)), reading) as raster:
                if raster.form.under(reading).frames > 1:
                    return torch.from_numpy(raster.pixels(reading.but(stack="max")))
        return torch.from_numpy(part.decode(row, partial(shrink_to, SIDES[-1])))


def _summary(part: Part, row: int) -> tuple[NDArray[np.float16], int, int]:
    try:
        pixels = part.decode(row)
    except UnreadableImage:
        return np.zeros(1, np.float16), row, 0
    grey = small_greys([torch.from_numpy(pixels)])[0].half().numpy()
    return grey, _number(_described(pixels)), pixels.size


def _of_all_values(part: Part, row: int) -> int:
    """Return a digest of all slices and bands of an image, with all their bits."""
    digest = hashlib.sha256()
    with _still_readable(part, row), open_raster(part.store.open(part.row(row)), part.reading) as raster:
        if raster.form.others or any(map(_is_animated, part.files(row))):  # only one picture is decoded
            return content_key(part, row, b"") or row
        for number in range(raster.form.frames):
            values = raster.frame(number)
            if values.dtype == np.uint8:
                values = _without_redundant_bands(values, bool(raster.form.alpha))
            digest.update(_described(values))
    return _number(digest.digest())


def _is_animated(path: str) -> bool:
    if not path.lower().endswith(_ANIMATED):
        return False
    with open_file(path) as file, pillow().open(file) as image:
        return getattr(image, "is_animated", False)


def _without_redundant_bands(values: Values, has_alpha: bool) -> Values:
    """Drop what a program may add when it saves a picture: opaque alpha, and grey as three colours."""
    if has_alpha and values[-1].min() == 255:
        values = values[:-1]
    return values[:1] if len(values) == 3 and (values == values[0]).all() else values


def _described(values: Values) -> bytes:
    return f"{values.shape} {values.dtype.name}".encode() + values.astype(values.dtype.name).tobytes()


def _number(content: bytes) -> int:
    return int.from_bytes(hashlib.sha256(content).digest()[:8], signed=True)


@contextmanager
def _still_readable(part: Part, row: int) -> Iterator[None]:
    try:
        with denied_as_unreadable(part.store):
            yield
    except UnreadableImage as error:
        raise UsageError(f"{part.name(row)}: {error}; start again, or skip it with data.exclude") from error
