"""Decode images and run the network on them, a few seconds at a time.

Shapes: N images, C channels, S side of the network's input, D width of the vectors.
"""

import time
from collections.abc import Generator, Iterator, Sized
from functools import partial
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from stopgrad import progress
from stopgrad.data.loaders import read_once
from stopgrad.data.sources import ArrayPart, FilePart, Part
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.decoding.decode import UnreadableImage, shrink_to
from stopgrad.data.views import scaled
from stopgrad.devices import send
from stopgrad.evaluation.measures import Embedder
from stopgrad.evaluation.vector_files import Floats, rows_at_once
from stopgrad.resize import Resize, resize_square
from stopgrad.runs.loading import Layer, LoadedRun

SECONDS = 10.0
"""Length of a round, after which its vectors are saved."""
CPU_PIXELS = 8 * 224**2
"""Most pixels in a batch on a CPU, where larger batches need more memory and are no faster."""


class Round(NamedTuple):
    """Vectors (N, D) of the images ``rows`` (N,), and why other rows could not be read."""

    rows: Ints
    vectors: Floats
    unreadable: dict[int, str]


class Rounds:
    """Embeds the images ``rows`` of a part. With ``fast``, large JPEGs are decoded at a smaller size."""

    def __init__(self, loaded: LoadedRun, part: Part, rows: Ints, layer: Layer, fast: bool) -> None:
        self._network, self._embedder = loaded.network(layer), loaded.embedder
        self._unreadable: dict[int, str] = {}
        self._read = _read(part, rows, loaded.embedder, fast)
        self._batches = self._batched(rows)

    def next(self, stops: Sized) -> Round:
        """Work for `SECONDS`, or until the vectors fill a block, or until ``stops`` is no longer empty."""
        end, rows, vectors = time.monotonic() + SECONDS, list[int](), list[Floats]()
        for own, pixels in self._batches:
            if own:
                rows += own
                vectors.append(self._embed(pixels))
                progress.advance(len(own) * self._embedder.shares.world)
            if (
                len(stops)
                or time.monotonic() >= end
                or (own and len(rows) >= rows_at_once(len(vectors[0][0])))
            ):
                break
        unreadable, self._unreadable = self._unreadable, {}
        joined = np.concatenate(vectors) if rows else np.empty((0, 0), np.float32)
        return Round(np.array(rows, np.int64), joined, unreadable)

    def close(self) -> None:
        """Stop the readers."""
        self._read.close()

    def _batched(self, rows: Ints) -> Iterator[tuple[list[int], Tensor]]:
        """Yield rows and their pixels. While a batch fills, it yields no rows, so that a round can end."""
        size, done = batch_size(self._embedder), 0
        waiting, held = list[int](), list[Tensor]()
        for pixels, reasons in self._read:
            for at in range(done, done := done + len(pixels) + len(reasons)):
                if at in reasons:
                    self._unreadable[int(rows[at])] = reasons[at]
                else:
                    waiting.append(int(rows[at]))
            held.append(pixels)
            while len(waiting) >= (size if done < len(rows) else 1):
                joined = torch.cat(held) if len(held) > 1 else held[0]
                yield waiting[:size], joined[:size]
                waiting, held = waiting[size:], [joined[size:]]
            yield [], pixels[:0]

    def _embed(self, pixels: Tensor) -> Floats:
        images = scaled(send(pixels, self._embedder.device))
        return self._embedder.forward(self._network, images).numpy()


def batch_size(embedder: Embedder) -> int:
    """Return the number of images that the network gets at once."""
    if embedder.device.type != "cpu":
        return embedder.batch_size
    return min(embedder.batch_size, max(2, CPU_PIXELS // embedder.size**2))


def _read(
    part: Part, rows: Ints, embedder: Embedder, fast: bool
) -> Generator[tuple[Tensor, dict[int, str]], None, None]:
    """Yield the squares of the readable images, and the reasons of the others by position in ``rows``."""
    size, resize, index = embedder.size, embedder.resize, torch.from_numpy(rows)
    if isinstance(part, ArrayPart):
        for own in index.split(batch_size(embedder)) if len(rows) else ():
            yield resize_square(part.images[own], size, resize), {}
    else:
        part = part.take(index)
        yield from read_once(partial(_decode, part, size, resize, fast), part)


def _decode(
    part: FilePart, size: int, resize: Resize, fast: bool, rows: range
) -> tuple[Tensor, dict[int, str]]:
    # `shrink_to` leaves twice the side that it is given
    shrink = partial(shrink_to, -(-resize.before_crop(size) // 2)) if fast else None
    squares, reasons = [np.empty((0, part.channels, size, size), np.uint8)], {}
    fitting = (size, size) if resize.before_crop(size) == size else None
    for i in rows:
        try:
            image = part.decode(i, shrink)[None]
        except UnreadableImage as error:
            reasons[i] = str(error)
            continue
        if image.shape[2:] != fitting:
            image = resize_square(torch.from_numpy(image), size, resize).numpy()
        squares.append(np.ascontiguousarray(image))
    return torch.from_numpy(np.concatenate(squares)), reasons
