"""Open, stamp and write files in the same way on a disk and in a bucket.

Stores name their files by strings. For these, an object is what the store's listing has found. For a `Url`,
the server is asked.
"""

import hashlib
import io
import os
import re
import stat
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, NamedTuple, cast

from stopgrad._utils import windows
from stopgrad._utils.files import new_name, patiently, whole_file
from stopgrad._utils.paths import check_name, is_url, refuse_credentials
from stopgrad._utils.shell import WINDOWS
from stopgrad.data.files.buckets.clients import LIBRARIES, Object
from stopgrad.data.files.buckets.listing import listed
from stopgrad.data.files.buckets.reading import ObjectFile
from stopgrad.data.files.buckets.url import Url
from stopgrad.errors import ReadFailure, UsageError

Place = Path | Url
_STARTS = tuple(f"{scheme}://" for scheme in LIBRARIES)
SETTLED = 2 * 10**9
"""Nanoseconds within which a file may change twice and keep its times, since clocks of disks are coarse."""


class Stamp(NamedTuple):
    """Size in bytes, and times of modification and change in nanoseconds; see also `Object.version`.

    Archives and copies set the time of modification, but not that of change. That is 0 if a disk keeps none.
    """

    size: int
    modified: int
    changed: int

    @property
    def is_settled(self) -> bool:
        """Whether any further change of the file will give it another stamp."""
        return 0 < self.changed < time.time_ns() - SETTLED


def place_of(given: str | Place) -> Place:
    """Return what a user has named; `UsageError` for a URL that is not a bucket's, or has credentials.

    >>> print(place_of(Path("s3://bucket/tiles/")))
    s3://bucket/tiles
    """
    if isinstance(given, Url):
        return given
    if not is_url(given):
        return Path(os.path.expanduser(given))
    refuse_credentials(given)
    scheme, _, rest = str(given).replace(os.sep, "/").partition(":")
    rest = re.sub("/+", "/", rest).strip("/")
    if scheme.lower() not in LIBRARIES or not rest:
        raise UsageError(f"{scheme}://{rest}: give a path, or a bucket's URL with s3://, gs:// or az://")
    return Url(f"{scheme.lower()}://{rest}")


def in_bucket(path: str | Place) -> bool:
    """Whether a place, or a file of a store, is in a bucket."""
    return str(path).startswith(_STARTS)


def absolute(path: str | Place) -> str:
    """Return a name that does not depend on the working directory."""
    return str(path) if in_bucket(path) else os.path.abspath(str(path))


def resolved(place: str | Place) -> Place:
    """Return a place without links."""
    return Url(str(place)) if in_bucket(place) else Path(os.path.realpath(str(place)))


def relative(place: Place, folder: Place) -> str | None:
    """Return the path of a place below a folder, with ``/``; None if it lies elsewhere."""
    inner, outer = Path(absolute(place)), Path(absolute(folder))
    return "/".join(inner.relative_to(outer).parts) if inner.is_relative_to(outer) else None


def is_folder(place: Place) -> bool:
    """Whether a place is a folder. Unlike `Path.is_dir`, it accepts any name."""
    return place.is_dir() if isinstance(place, Url) else os.path.isdir(place)


def exists(place: Place) -> bool:
    """Whether a place exists. Unlike `Path.exists`, it accepts any name."""
    return place.exists() if isinstance(place, Url) else os.path.exists(place)


def stamp_of(path: str | Place) -> Stamp:
    """Return what changes with a file. A disk raises `OSError`, and a bucket `ReadFailure`."""
    if in_bucket(path):
        found = _object(path)
        return Stamp(found.size, found.version, found.version)
    info = os.stat(str(path))
    changed = windows.change_time(str(path)) if WINDOWS else info.st_ctime_ns  # there, it is the creation
    return Stamp(info.st_size, info.st_mtime_ns, changed)


def exact_stamp(path: str | Place) -> Stamp:
    """Do `stamp_of`. If the disk keeps no time of change, the file is read, and a hash takes its place."""
    stamp = stamp_of(path)
    if stamp.changed or in_bucket(path):
        return stamp
    return stamp._replace(changed=int.from_bytes(file_digest(path)[:7]))


def last_touched(path: str) -> int:
    """Return when a file on a disk got its present name or content, in nanoseconds."""
    # on Windows, a copy is newly created, but may have the original's time of change
    return max(os.stat(path).st_ctime_ns, windows.change_time(path) if WINDOWS else 0)


def file_digest(path: str | Place) -> bytes:
    """Return the SHA-256 of a file. It is remembered for as long as the stamp stays the same."""
    if isinstance(path, Url):
        return _digest(path)
    stamp = stamp_of(path)
    return _remembered_digest(absolute(path), stamp) if stamp.is_settled or in_bucket(path) else _digest(path)


@lru_cache(maxsize=2**16)
def _remembered_digest(path: str, _stamp: Stamp) -> bytes:
    return _digest(path)


def _digest(path: str | Place) -> bytes:
    digest = hashlib.sha256()  # hashlib.file_digest clears a buffer that is larger than most images
    with open_file(path) as file:
        while block := file.read(2**16):
            digest.update(block)
    return digest.digest()


def open_raw(path: str | Place) -> io.RawIOBase:
    """Do `open_file` without a buffer."""
    return ObjectFile(_object(path)) if in_bucket(path) else open(str(path), "rb", buffering=0)


def open_file(path: str | Place) -> IO[bytes]:
    """Open a file for reading at any position. The errors are those of `stamp_of`."""
    return cast(IO[bytes], open_raw(path)) if in_bucket(path) else open(str(path), "rb")


def local_copy(place: Place) -> Path:
    """Return a path with the content of a small file, for code that needs one."""
    if isinstance(place, Path):
        return place
    with whole_file(copy := place.in_cache()) as temporary:
        temporary.write_bytes(place.read_bytes())
    return copy


@contextmanager
def whole_output(place: Place) -> Iterator[Path]:
    """Yield a temporary path. On success, that file replaces the one at ``place``."""
    if isinstance(place, Path):
        with whole_file(place) as temporary:
            yield temporary
        return
    with TemporaryDirectory() as folder:
        yield (temporary := Path(folder, f"new{place.suffix}"))
        place.upload(temporary)


def check_writable(file: Place) -> None:
    """Raise `UsageError` now, and not after hours of work, if this file cannot be written or replaced."""
    if isinstance(file, Url):
        with whole_output(probe := file.with_name(f".{file.name}.writable")) as empty:
            empty.touch()
        with suppress(ReadFailure):  # many users may write, but not delete
            probe.unlink()
        return
    check_name(file)
    folder = next(filter(os.path.lexists, file.absolute().parents), file.parent)
    try:
        empty = new_name(folder, ".writable-")
        empty.touch(exist_ok=False)
        empty.unlink()
    except OSError as error:
        raise UsageError(f"cannot write into {folder}: {error.strerror}; choose another place") from error
    check_replaceable(file)


def check_replaceable(file: Path) -> None:
    """Raise `UsageError` if a file exists, and no other can be renamed over it."""
    if not file.is_file():
        return
    if WINDOWS:
        try:
            patiently(partial(windows.claim, str(file)), seconds=1)
        except PermissionError as error:
            is_read_only = not file.stat().st_mode & stat.S_IWRITE
            why = "it is read-only" if is_read_only else "close it if it is open in a spreadsheet or a viewer"
            raise UsageError(f"{file}: cannot be replaced; {why}, or choose another name") from error
        return
    folder = file.parent.stat()
    only_owners = folder.st_mode & stat.S_ISVTX  # as in /tmp
    if only_owners and os.geteuid() not in (0, folder.st_uid, file.lstat().st_uid):
        raise UsageError(f"{file}: cannot be replaced; it is another user's, so choose another name")


def _object(path: str | Place) -> Object:
    known = listed(path) if isinstance(path, str) else None
    return known or Url(str(path)).find()
