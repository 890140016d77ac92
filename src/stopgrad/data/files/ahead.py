"""Say which images will be read next, so that those in a bucket are downloaded many at a time."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar

from stopgrad.data.files.buckets.listing import listed
from stopgrad.data.files.buckets.reading import AHEAD_BYTES, BLOCK, Span, reading_ahead

Result = TypeVar("Result")
Ranges = Callable[[int], Iterable[tuple[int, int]]]
"""Returns the start and stop of what will be read of a file with so many bytes."""


def ends(size: int) -> list[tuple[int, int]]:
    """Return the ranges that the check of a file reads."""
    return [(0, size)] if size <= 2 * BLOCK else [(0, 1), (size - 1024, size)]


def whole(size: int) -> list[tuple[int, int]]:
    """Return the ranges that decoding reads. Of a huge file, it may need only one frame or level."""
    return [(0, size)] if size <= AHEAD_BYTES else ends(size)


def is_remote(store: object) -> bool:
    """Whether a store has the ``listing`` of a bucket. It then has the method ``extents`` too."""
    return getattr(store, "listing", None) is not None


def read_ahead(store: Any, rows: Iterable[int], ranges: Ranges = whole) -> AbstractContextManager[None]:
    """Return a context in which these rows of a store are read, about in this order."""

    def spans() -> Iterator[Span]:
        for row in rows:
            for url, offset, size in store.extents(int(row)):
                if (source := listed(url)) is not None:
                    for start, stop in ranges(source.size if size is None else size):
                        yield source, offset + start, offset + stop

    return reading_ahead(spans()) if is_remote(store) else nullcontext()


@dataclass(frozen=True)
class Announced(Generic[Result]):
    """Work on single images, for which `in_parallel` opens the context ``read_ahead(items)``."""

    work: Callable[[int], Result]
    read_ahead: Callable[[Sequence[Any]], AbstractContextManager[None]]

    def __call__(self, item: int) -> Result:
        """Do the work."""
        return self.work(item)


def announced(
    work: Callable[[int], Result], store: object, ranges: Ranges = whole
) -> Callable[[int], Result]:
    """Mark work that reads a row of a store, see `Announced`."""
    return Announced(work, partial(read_ahead, store, ranges=ranges)) if is_remote(store) else work
