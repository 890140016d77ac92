"""Read objects in blocks, each downloaded once, and ahead of the code that needs them."""

import errno
import hashlib
import io
import os
import sys
import threading
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import numpy as np

from stopgrad.data.files.buckets.clients import CONNECTIONS, Object, client_for
from stopgrad.data.files.caches.downloads import MEMORY, downloads
from stopgrad.errors import ReadFailure

BLOCK = 2**18
"""Bytes of a block."""
RUN = 32
"""Most blocks of one request."""
AHEAD, AHEAD_BYTES = 256, MEMORY // 2
"""Most requests, and bytes, that are read ahead."""

Span = tuple[Object, int, int]
"""An object, and the start and stop of some of its bytes."""


class ObjectFile(io.RawIOBase):
    """An object as a file. ``failure`` is the error of a read, which a decoder may have caught.

    It needs no `io.BufferedReader`, which pydicom would open again by its name.
    """

    def __init__(self, source: Object) -> None:
        self.source, self._position = source, 0
        self._number, self._held = -1, b""
        self.failure: ReadFailure | None = None

    def readable(self) -> bool:
        """Return True."""
        return True

    def seekable(self) -> bool:
        """Return True."""
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET, /) -> int:
        """Move to a position, and return it."""
        position = int(offset) + (0, self._position, self.source.size)[whence]
        if position < 0:
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        self._position = position
        return position

    def read(self, size: int | None = -1, /) -> bytes:
        """Return the next ``size`` bytes, or the rest."""
        stop = (
            self.source.size
            if size is None or size < 0
            else min(self.source.size, self._position + int(size))
        )
        pieces = []
        while self._position < stop:
            number, within = divmod(self._position, BLOCK)
            if number != self._number:
                self._held, self._number = self._load(number, stop), number
            pieces.append(self._held[within : within + stop - self._position])
            self._position += len(pieces[-1])
        return b"".join(pieces)

    def readall(self) -> bytes:
        """Return the rest."""
        return self.read()

    def readinto(self, buffer: Any, /) -> int:
        """Fill a buffer; return the number of bytes."""
        target = np.frombuffer(buffer, np.uint8).data
        content = self.read(len(target))
        target[: len(content)] = content
        return len(content)

    def _load(self, number: int, stop: int) -> bytes:
        """Return a block for a read that ends at the byte ``stop``."""
        if self.failure is not None:
            raise self.failure
        for window in list(_process.windows):
            window.reached(self.source, number)
        # a file that is read from start to end, such as a shard or a scene, gets long requests
        if number > 1 and all(downloads.is_recent(_key(self.source, number - n)) for n in (1, 2)):
            stop = self.source.size
        try:
            return _block(self.source, _numbers(self.source, number * BLOCK, stop)[:RUN])
        except ReadFailure as error:
            self.failure = error
            raise


@contextmanager
def reading_ahead(spans: Iterable[Span]) -> Iterator[None]:
    """While open, download spans in their order, at most `AHEAD` beyond the latest that has been read."""
    pool, ended_well = ThreadPoolExecutor(CONNECTIONS, "bucket"), False
    window, windows = _Window(spans, pool), _process.windows
    windows.append(window)
    try:
        yield
        ended_well = True
    finally:
        windows.remove(window)
        window.close()
        pool.shutdown(wait=ended_well, cancel_futures=True)


class _Window:
    """The requests that are made ahead. Their errors are left to the reader, who makes them again."""

    def __init__(self, spans: Iterable[Span], pool: ThreadPoolExecutor) -> None:
        self._requests, self._pool, self._lock = _requests(spans), pool, threading.Lock()
        self._unread: OrderedDict[tuple[Object, int], int] = OrderedDict()  # first block -> bytes
        self._bytes = 0
        self._fill()

    def reached(self, source: Object, number: int) -> None:
        with self._lock:
            while (source, number) in self._unread:
                self._bytes -= self._unread.popitem(last=False)[1]
            self._fill()

    def close(self) -> None:
        with self._lock:
            self._requests = iter(())

    def _fill(self) -> None:
        while len(self._unread) < AHEAD and self._bytes < AHEAD_BYTES:
            if (request := next(self._requests, None)) is None:
                return
            source, numbers = request
            if (source, numbers[0]) not in self._unread:
                size = self._unread[source, numbers[0]] = min(source.size, len(numbers) * BLOCK)
                self._bytes += size
            if not all(downloads.is_recent(_key(source, number)) for number in numbers):
                self._pool.submit(_fetch, source, numbers)


def _requests(spans: Iterable[Span]) -> Iterator[tuple[Object, range]]:
    """Yield the blocks of spans. One that neighbours share, as in a shard, comes once."""
    last = None
    for source, start, stop in spans:
        numbers = _numbers(source, start, stop)
        if (source, numbers.start) == last:
            numbers = numbers[1:]
        for first in range(0, len(numbers), RUN):
            yield source, numbers[first : first + RUN]
            last = source, numbers[-1]


def _numbers(source: Object, start: int, stop: int) -> range:
    return range(max(0, start) // BLOCK, -(-min(stop, source.size) // BLOCK))


def _key(source: Object, number: int) -> bytes:
    return hashlib.blake2b(repr((*source, BLOCK, number)).encode(), digest_size=16).digest()


def _fetch(source: Object, numbers: range) -> None:
    for first in range(len(numbers)):
        _block(source, numbers[first:])


def _block(source: Object, numbers: range) -> bytes:
    """Return the first of some blocks. If it needs a request, that also brings missing ones after it."""
    first = _key(source, numbers[0])
    if downloads.is_recent(first) and (block := downloads.get(first)) is not None:
        return block
    own, keys = Future[dict[bytes, bytes]](), []
    with _process.lock:
        other = _process.under_way.get(first)
        for key in (_key(source, number) for number in numbers):
            if key in _process.under_way:
                break
            if (block := downloads.get(key)) is not None:
                if key == first:
                    return block
                break
            keys.append(key)
        _process.under_way |= dict.fromkeys(keys, own)
    if other is not None:
        return other.result()[first]
    try:
        own.set_result(_download(source, numbers[0] * BLOCK, keys))
    except BaseException as error:  # other threads may wait for it
        own.set_exception(error)
    with _process.lock:
        for key in keys:
            del _process.under_way[key]
    return own.result()[first]


def _download(source: Object, start: int, keys: list[bytes]) -> dict[bytes, bytes]:
    content = client_for(source.url).read(source, start, min(source.size, start + len(keys) * BLOCK))
    blocks = {key: content[i * BLOCK : (i + 1) * BLOCK] for i, key in enumerate(keys)}
    downloads.add(blocks)
    return blocks


class _Process:
    """What the threads of a process share. A forked one has none of these threads, and begins anew."""

    def __init__(self) -> None:
        self._begin()
        if sys.platform != "win32":
            os.register_at_fork(after_in_child=self._begin)

    def _begin(self) -> None:
        self.lock = threading.Lock()
        self.under_way: dict[bytes, Future[dict[bytes, bytes]]] = {}
        self.windows: list[_Window] = []


_process = _Process()
