"""A part of a data set: images in memory, or decoded on access.

Shapes: N images, C channels, H W pixels.
"""

import copy
import logging
import math
import mmap
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import partial, reduce
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from stopgrad._utils.resize import Fit, Resize, legacy_square, resize_square
from stopgrad.data.decoding.decode import (
    Pixels,
    Shrink,
    Source,
    UnreadableImage,
    denied_as_unreadable,
    read_image,
    reading_of,
    shrink_to,
)
from stopgrad.data.decoding.failures import (
    FileGone,
)
from stopgrad.data.decoding.formats.arrays import from_array
from stopgrad.data.decoding.range_losses import RangeLosses
from stopgrad.data.decoding.reading import Reading
from stopgrad.data.files.ahead import Announced, Result, is_remote, read_ahead
from stopgrad.data.files.caches.file_checks import Ints
from stopgrad.data.files.caches.resized_images import Shrunk
from stopgrad.data.files.stores import Store, with_defaults
from stopgrad.data.skipped import Skipped
from stopgrad.data.workers.parallel import in_parallel
from stopgrad.data.workers.sharing import shared_map
from stopgrad.errors import UsageError

log = logging.getLogger(__name__)

HELD = 2500
"""Maximum number of images that are set aside for each of validation and test."""
MOST_GONE = 0.01
"""Once this share of the images has been replaced, a deleted file is an error."""
LARGEST_SQUARE = 1024
"""Largest side in pixels of a padded or squeezed image, unless a size is set."""


def fixed_permutation(count: int) -> Tensor:
    """Return the permutation of ``count`` images that defines splits, int64. It never changes."""
    return torch.from_numpy(np.random.RandomState(0).permutation(count).astype(np.int64))


def held_out_count(count: int, capped: bool = True) -> int:
    """Return how many of ``count`` training images are set aside for a missing validation or test part.

    This is a tenth, but at most `HELD`: an accuracy on so many images is known to 2 points. In version 0.1
    it was not ``capped``.

    >>> [held_out_count(n) for n in (8, 20, 200, 50_000)]
    [2, 5, 20, 2500]
    """
    return max(1, min(8, count // 4), min(HELD if capped else count, count // 10))


class _Part(ABC):
    """The protocol of `Part`. Its defaults suit images that need no decoding.

    ``images`` is uint8 (N,C,H,W) if all are in memory, else None. For the other attributes see `FilePart`.
    """

    store: Store
    images: Tensor | None
    reading: Reading | None = None
    losses: RangeLosses | None = None
    workers: int | None = 0

    @abstractmethod
    def read(self, i: int, shrink: Shrink | None = None) -> Tensor:
        """Return image ``i``, uint8 (C,H,W). ``shrink`` allows a smaller one, if that is faster."""

    def __getitem__(self, i: int) -> Tensor:
        return self.read(i)

    def decode(self, i: int, shrink: Shrink | None = None) -> Pixels:
        """Do `read`, but raise `UnreadableImage` instead of replacing the image."""
        return self.read(i, shrink).numpy()

    def row(self, i: int) -> int:
        """Return the row of image ``i`` in the store."""
        return i

    def name(self, i: int) -> str:
        """Return the id of an image."""
        return self.store.name(self.row(i))

    def files(self, i: int) -> list[str]:
        """Return the files of an image; none if it is in memory, or shares its file with other images."""
        path = self.store.path(self.row(i))
        return self.reading.files_of(path) if path and self.reading else []

    def positions(self, images: Ints) -> dict[str, NDArray[Any]]:
        """Return `Store.positions` for some images."""
        return self.store.positions(np.fromiter(map(self.row, images.tolist()), np.int64))

    def map(self, work: Callable[[int], Result], images: Sequence[int], title: str) -> Iterator[Result]:
        """Yield the result of ``work`` for some images, in parallel where that helps; see `shared_map`."""
        if self.images is not None or self.is_stream:
            return map(work, images)
        return shared_map(work, images, title, self.workers)

    @property
    def is_stream(self) -> bool:
        """Whether the images can only be read in their order."""
        return self.store.near is not None

    def read_ahead(self, images: Iterable[int]) -> AbstractContextManager[None]:
        """Return a context in which these images are decoded, about in this order. It speeds up buckets."""
        return nullcontext()

    def announced(self, work: Callable[[int], Result]) -> Callable[[int], Result]:
        """Mark work that reads one of these images, see `Announced`."""
        return Announced(work, self.read_ahead) if is_remote(self.store) else work


@dataclass(frozen=True, eq=False)
class ArrayPart(_Part):
    """Images of one size in memory: ``images`` uint8 (N,C,H,W), ``labels`` int64 (N,) or None.

    ``damaged`` lists the images that were left out because they could not be decoded or differ in size.
    ``groups`` is as for `FilePart`.
    """

    images: Tensor
    labels: Tensor | None
    ids: Sequence[str]
    damaged: tuple[Skipped, ...] = ()
    groups: Tensor | None = None

    def __len__(self) -> int:
        return len(self.images)

    @property
    def channels(self) -> int:
        """The number of channels."""
        return self.images.shape[1]

    @property
    def store(self) -> Store:  # type: ignore[override]
        """The names and the pixels."""
        return _Decoded(self)

    @property
    def readable(self) -> Tensor:
        """Indices of the images that were not replaced, int64: all."""
        return torch.arange(len(self))

    @property
    def replaced(self) -> Tensor:
        """Indices of the images that are not `readable`: none."""
        return torch.arange(0)

    def mark_damaged(self, images: Tensor) -> None:
        """Do nothing: damaged images were left out."""

    def fill_cache(self) -> None:
        """Do nothing: all images are decoded."""

    def read(self, i: int, shrink: Shrink | None = None) -> Tensor:
        """Return image ``i`` as it is."""
        return self.images[i]

    def take(self, rows: Tensor) -> "ArrayPart":
        """Return a part with only the images ``rows`` (int64), in that order."""
        labels = None if self.labels is None else self.labels[rows]
        groups = None if self.groups is None else self.groups[rows]
        return type(self)(
            self.images[rows], labels, [self.ids[i] for i in rows.tolist()], self.damaged, groups
        )


class SamplePart(ArrayPart):
    """Inputs that are no images: ``images`` is float32 (N, *), and reaches the encoder as it is."""

    @property
    def channels(self) -> int:
        """One, whatever the shape."""
        return 1


@dataclass
class _Decoded(Store):
    part: ArrayPart
    place = "images in memory"

    def __len__(self) -> int:
        return len(self.part)

    def name(self, row: int) -> str:
        return self.part.ids[row]

    def open(self, row: int) -> Source:
        return from_array(self.part.decode(row), "CYX")


def hold_out(part: ArrayPart, capped: bool = True) -> tuple[ArrayPart, ArrayPart]:
    """Set images aside for validation, a fixed choice. Return the others, and then these."""
    order, count = fixed_permutation(len(part)), held_out_count(len(part), capped)
    return part.take(order[count:].sort().values), part.take(order[:count].sort().values)


def loaded_side(height: int, width: int, size: int | None, fit: Fit) -> int | None:
    """Return the side of the square as which an image is loaded; None if it stays as it is.

    Images are padded or squeezed also without a ``size``, so that their views have the right proportions.
    """
    return size if size or fit == "crop" else min(max(height, width), LARGEST_SQUARE)


class FilePart(_Part):
    """Images of any size, decoded on access.

    An image that cannot be decoded is replaced by the next one that can (with the same label, if there are
    labels). The replacement is always the same image. The first time, a warning is logged. A few deleted
    files are replaced too, so that they do not end a training. Any other `ReadFailure` is raised.

    Args:
        store: where the encoded images are.
        labels: int64 (N,) or None.
        channels: how the files are read, or only the number of channels.
        size: images are resized to this (see ``DataSettings.image_size``); None keeps their own size.
        rows: rows of the store to use, int64 (N,); all by default.
        bad: bool, whether each row of the store was found damaged; shared by all processes.
        legacy_resize: whether images are resized to ``size`` as in version 0.1.
        workers: how many threads or processes may read it, see ``DataSettings.workers``.
        cache: holds images that have been decoded and resized before.
        groups: int64 (N,), the same number for the images of one patient or clip, in all parts. An image
            without a group has a number of its own. None if there are no groups.
        losses: counts what the range clips or flattens in the images that are decoded.
        fit: how images are made square, see `loaded_side`.
    """

    images: None = None
    reading: Reading

    def __init__(
        self,
        store: Store,
        labels: Tensor | None,
        channels: int | Reading,
        size: int | None = None,
        rows: Tensor | None = None,
        bad: Tensor | None = None,
        legacy_resize: bool = False,
        workers: int | None = None,
        cache: Shrunk | None = None,
        groups: Tensor | None = None,
        losses: RangeLosses | None = None,
        fit: Fit = "crop",
    ) -> None:
        store = with_defaults(store)
        self.cache, self.groups, self.fit = cache, groups, fit
        self.store, self.labels, self.reading, self.size = store, labels, reading_of(channels), size
        self.channels, self.legacy_resize, self.workers = self.reading.count, legacy_resize, workers
        self._rows = torch.arange(len(store)) if rows is None else rows
        self._bad = torch.zeros(len(store), dtype=torch.bool).share_memory_() if bad is None else bad
        if losses is None and self.reading.range not in (None, "image"):
            losses = RangeLosses(len(store), store.name)
        self.losses = losses

    def __len__(self) -> int:
        return len(self._rows)

    @property
    def ids(self) -> Sequence[str]:
        """Names by which users can find the images. For files, these are paths relative to the root."""
        return [self.store.name(row) for row in self._rows.tolist()]

    @property
    def damaged(self) -> tuple[Skipped, ...]:
        """Images that could not be decoded so far."""
        rows = self._rows[self._bad[self._rows]].tolist()
        return tuple(
            Skipped(self.store.name(row), "damaged; replaced in training, not scored") for row in rows
        )

    @property
    def readable(self) -> Tensor:
        """Indices of the images that were not replaced by another because of damage, int64."""
        return torch.nonzero(~self._bad[self._rows])[:, 0]

    @property
    def replaced(self) -> Tensor:
        """Indices of the images that are not `readable`, int64."""
        return torch.nonzero(self._bad[self._rows])[:, 0] if self._bad.any() else torch.arange(0)

    def mark_damaged(self, images: Tensor) -> None:
        """Record that another process has replaced these images."""
        self._bad[self._rows[images]] = True

    def take(self, rows: Tensor) -> "FilePart":
        """Return a part with only the images ``rows`` (int64), in that order."""
        labels = None if self.labels is None else self.labels[rows]
        return FilePart(
            self.store, labels, self.reading, self.size, self._rows[rows], self._bad, self.legacy_resize,
            self.workers, self.cache, None if self.groups is None else self.groups[rows], self.losses,
            self.fit,
        )  # fmt: skip

    def followed_by(self, other: "FilePart") -> "FilePart":
        """Return a part with these images, and then those of another part of the same store."""

        def both(first: Tensor | None, second: Tensor | None) -> Tensor | None:
            return None if first is None or second is None else torch.cat([first, second])

        joined = copy.copy(self)
        joined._rows = torch.cat([self._rows, other._rows])
        joined.labels, joined.groups = both(self.labels, other.labels), both(self.groups, other.groups)
        return joined

    def read(self, i: int, shrink: Shrink | None = None) -> Tensor:
        """Return image ``i``, uint8 (C,H,W). Without a fixed ``size``, ``shrink`` allows a smaller image."""
        for candidate in self._stand_ins(range(len(self))[i]):
            try:
                return torch.from_numpy(self.decode(candidate, shrink))
            except (UnreadableImage, FileGone) as error:
                row = self._rows[candidate]
                if not self._bad[row]:
                    if isinstance(error, FileGone) and self._bad.sum() > MOST_GONE * len(self._bad):
                        raise
                    self._bad[row] = True
                    log.warning(
                        "%s: %s cannot be read (%s); it is replaced by another image",
                        self.store.place, self.store.name(int(row)), error,
                    )  # fmt: skip
        raise UsageError(
            f"{self.store.place}: none of its images can be read any more; have they been moved?"
        )

    def _loaded(self, images: Pixels, reasons: dict[int, str]) -> ArrayPart:
        """Return this part with its decoded ``images``, less those that have a reason to be left out."""
        loaded = ArrayPart(torch.from_numpy(images), self.labels, self.ids, groups=self.groups)
        if not reasons:
            return loaded
        damaged = tuple(Skipped(loaded.ids[i], reasons[i]) for i in sorted(reasons))
        if len(damaged) == len(self):
            first = damaged[0]
            raise UsageError(f"{self.store.place}: no image can be read ({first.path}: {first.reason})")
        kept = torch.tensor([i for i in range(len(self)) if i not in reasons])
        return replace(loaded.take(kept), damaged=damaged)

    def row(self, i: int) -> int:
        """Return the row of image ``i`` in the store."""
        return int(self._rows.numpy()[i])

    @property
    def rows(self) -> Ints:
        """The rows of all images in the store."""
        return self._rows.numpy()

    def read_ahead(self, images: Iterable[int]) -> AbstractContextManager[None]:
        """Return a context in which these images are decoded, about in this order. It speeds up buckets."""
        rows = (self.row(int(i)) for i in images)
        return read_ahead(self.store, (row for row in rows if self.cache is None or not self.cache.has(row)))

    def decode(self, i: int, shrink: Shrink | None = None) -> Pixels:
        """Do `read`, but raise `UnreadableImage` instead of replacing the image."""
        row = self.row(i)
        cached = None if self.cache is None else self.cache.get(row)
        return self._from_store(row, shrink) if cached is None else cached

    def fill_cache(self) -> None:
        """Decode the images that the cache lacks, also those of the other parts that share it."""

        def decode(row: int) -> Pixels | None:
            try:
                return self._from_store(row, None)
            except UnreadableImage:  # it is reported when it is needed
                return None

        if self.cache is not None:
            self.cache.fill(decode, self.workers)

    def _from_store(self, row: int, shrink: Shrink | None) -> Pixels:
        with denied_as_unreadable(self.store):
            return self._decoded(row, shrink)

    def _decoded(self, row: int, shrink: Shrink | None) -> Pixels:
        if self.size is not None and self.legacy_resize:
            whole = torch.from_numpy(read_image(self.store.open(row), self.reading))
            return legacy_square(whole[None], self.size)[0].numpy()
        if self.size is not None:
            shrink = partial(shrink_to, self.size)
        elif self.fit != "crop":
            shrink = partial(shrink_to, LARGEST_SQUARE)
        on_loss = None if self.losses is None else partial(self.losses.add, row)
        image = read_image(self.store.open(row), self.reading, shrink, on_loss)
        side = loaded_side(image.shape[1], image.shape[2], self.size, self.fit)
        if side is None or image.shape[1:] == (side, side):
            return image
        return resize_square(torch.from_numpy(image)[None], side, Resize(fit=self.fit))[0].numpy()

    def _stand_ins(self, i: int) -> Iterator[int]:
        """Yield ``i``, then the images that may replace it."""
        for step in range(len(self)):
            j = (i + step) % len(self)
            if self.labels is None or bool(self.labels[j] == self.labels[i]):
                yield j


def load_parts(
    parts: Sequence[FilePart], height: int, width: int, workers: int | None = None
) -> list[ArrayPart]:
    """Load the images of parts of one store, except those that cannot be decoded or have another size.

    `UsageError` if none is left of a part.
    """
    whole = reduce(FilePart.followed_by, parts)
    shape = (len(whole), whole.channels, height, width)
    # forked workers write into this memory, so they need not send the pixels
    images: Pixels = np.ndarray(shape, np.uint8, mmap.mmap(-1, max(1, math.prod(shape))))

    def load(i: int) -> str | None:
        try:
            image = whole.decode(i, None)
        except UnreadableImage as error:
            return str(error)
        if image.shape[1:] != (height, width):
            return f"{image.shape[2]}x{image.shape[1]} pixels, but the others have {width}x{height}"
        images[i] = image
        return None

    found = list(in_parallel(whole.announced(load), range(len(whole)), "Loading images", workers))
    loaded, start = [], 0
    for part in parts:
        own, start = slice(start, start + len(part)), start + len(part)
        reasons = {i: reason for i, reason in enumerate(found[own]) if reason is not None}
        loaded.append(part._loaded(images[own], reasons))
    return loaded


Part = ArrayPart | FilePart


def joined(parts: Sequence[Part]) -> Part:
    """Return the images of several parts of one data set, one part after the other."""
    if isinstance(first := parts[0], FilePart):
        return reduce(FilePart.followed_by, [part for part in parts if isinstance(part, FilePart)])
    images = torch.cat([part.images for part in parts if part.images is not None])
    return type(first)(images, None, [name for part in parts for name in part.ids])
