"""Tell a failure of the machine from a damaged file. The first stops a command, the second is skipped."""

import errno
import io
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO, Any, cast

import numpy as np

from stopgrad.data.files.buckets.reading import ObjectFile
from stopgrad.data.files.storage import open_raw
from stopgrad.errors import FileForbidden, FileGone, ReadFailure

_NO_MEMORY = re.compile(
    "out.of.memory|(insufficient|not enough) memory|(unable to|failed to|can't|cannot) allocate|_MEM_ERROR"
    "|bad_alloc|failed to map segment",
    re.IGNORECASE,
)
"""How decoders that raise no `MemoryError` say it."""
_OF_CONTENT = (None, errno.EINVAL, errno.EOVERFLOW, errno.EISDIR, errno.ENAMETOOLONG)
"""Decoders raise `OSError` without a number, and a damaged header can lead to an impossible position."""
_BYTES_A_VALUE = 8
_CHECKED_READ = 1 << 24


def raise_if_machine(error: BaseException | None, source: object) -> None:
    """Raise `ReadFailure` if an error, or one of its causes, says nothing about the content of ``source``."""
    name = os.fspath(source) if isinstance(source, str | os.PathLike) else "an image"
    while error is not None:
        if isinstance(error, ReadFailure):
            raise error
        if isinstance(error, MemoryError) or _NO_MEMORY.search(str(error).replace(name, "")):
            advice = "close other programs, or read one image at a time with data.workers=0"
            raise ReadFailure(f"out of memory while reading {name}; {advice}") from error
        if isinstance(error, ConnectionError | TimeoutError) or (
            isinstance(error, OSError) and error.errno not in _OF_CONTENT
        ):
            raise _failure(error, name) from error
        error = error.__cause__


def raise_if_no_room(values: int, source: object) -> None:
    """Raise `ReadFailure` if there is no memory to decode so many values. Some codecs call that damage."""
    try:
        np.empty(values * _BYTES_A_VALUE, np.uint8)  # only reserved, never used
    except MemoryError as error:
        raise_if_machine(error, source)


def _failure(error: OSError, name: str) -> ReadFailure:
    what = f"cannot read {name}: {error.strerror or error}"
    if isinstance(error, PermissionError):
        return FileForbidden(f"{what}; allow reading it, or move it away")
    if isinstance(error, FileNotFoundError):
        return (FileGone if is_deleted(name) else ReadFailure)(f"{what}; has it been moved?")
    return ReadFailure(f"{what}; check the disk or the network, and try again")


def is_deleted(path: str) -> bool:
    """Whether a file is missing in a folder that has others. An unmounted disk leaves an empty folder."""
    try:
        with os.scandir(os.path.dirname(path) or ".") as entries:
            return any(entries) and not os.path.exists(path)
    except OSError:
        return False


@contextmanager
def watched(path: str) -> Iterator[IO[bytes]]:
    """Open a file. An error of the disk is raised at the end, even if a decoder has caught it and gone on."""
    raw = open_raw(path)
    file = raw if isinstance(raw, ObjectFile) else _WatchedFile(raw)
    with file:
        try:
            yield cast(IO[bytes], file)
        finally:
            if file.failure is not None:
                raise file.failure


class _WatchedFile(io.BufferedReader):
    failure: OSError | MemoryError | None = None

    def read(self, size: int | None = -1, /) -> bytes:
        try:
            if size is not None and size > _CHECKED_READ:  # a damaged header may ask for terabytes
                size = min(size, os.fstat(self.fileno()).st_size)
            return super().read(size)
        except (OSError, MemoryError) as error:
            self.failure = error
            raise

    def readinto(self, buffer: Any, /) -> int:
        try:
            return super().readinto(buffer)
        except OSError as error:
            self.failure = error
            raise
