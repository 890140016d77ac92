"""Check that the processes of a job have the same files, if their nodes have copies of their own.

With a common disk, only a few files are looked at. Otherwise all nodes list their copies at the same time,
each with all its processes. As for rsync, files of equal size and time count as equal. Where only the times
differ, the content decides. The amount that is read for this is limited, and a warning tells if it was short.
"""

import hashlib
import os
import platform
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np

from stopgrad._utils.paths import printable
from stopgrad._utils.progress import phase, warn
from stopgrad.data.files.ahead import is_remote
from stopgrad.data.files.blobs import Texts
from stopgrad.data.files.caches.file_checks import Ints, forget_shared
from stopgrad.data.files.stores import Files, Store
from stopgrad.data.tiles.scan import paths_of
from stopgrad.data.tiles.store import Tiles
from stopgrad.errors import UsageError

PROBES = 16
"""Number of files that show whether processes have a common disk. Of copies, so many are always read."""
MOST_FILES, MOST_BYTES = 4096, 1 << 30
"""Limits for what else is read of a copy."""
_PIECES = 16

Gather = Callable[[Any], list[Any]]
"""Takes a value of this process, and returns that of each one."""


def compare_copies(store: Store, rank: int, gather: Gather) -> None:
    """Raise `UsageError` in all processes if their files differ. All must call it together."""
    files = _files_of(store)
    probes = [files.open(row) for row in _spread(np.arange(len(files)), PROBES).tolist()]
    disks = gather([_identity(path) for path in probes])
    if all(disk == disks[0] for disk in disks):
        return
    with phase("Comparing the copies of the images", kept=False):
        paths = Texts(path for row in range(len(files)) for path in paths_of(files, row))
        if len(counts := set(gather(len(paths)))) > 1:
            raise _refusal(f"one has {min(counts):,} files, another {max(counts):,}")
        _Comparison(paths, [disks.index(disk) for disk in disks], rank, gather).run()


class _Comparison:
    """Compares each copy with that of the first process. ``copies`` numbers the copy of each process."""

    def __init__(self, paths: Texts, copies: list[int], rank: int, gather: Gather) -> None:
        self._paths, self._rank, self._gather = paths, rank, gather
        self._has_first_copy = copies[rank] == 0
        self._share = slice(copies[:rank].count(copies[rank]), None, copies.count(copies[rank]))

    def run(self) -> None:
        everything = np.arange(len(self._paths))
        rows = everything[self._share]
        own = np.fromiter((_size_and_time(self._paths[row]) for row in rows), (np.int64, 2))
        sizes, times = self._of_first_copy(own).T
        self._refuse(rows[own[:, 0] != sizes[rows]])

        other_time = own[:, 1] != times[rows]
        doubtful = rows[other_time]
        chosen = self._choose(doubtful, own[other_time, 1], times)
        newest = times.argsort(kind="stable")[-PROBES // 2 :]  # edits in one clock tick have equal times
        chosen = np.unique(np.concatenate([chosen, newest, _spread(everything, PROBES // 2)]))
        rows, most = chosen[self._share], MOST_BYTES // len(chosen)
        if sizes[chosen].sum() <= MOST_BYTES:
            most = MOST_BYTES
        digests = np.array([_digest(self._paths[row], most) for row in rows], np.int64)
        self._refuse(rows[digests != self._of_first_copy(digests)[self._share]])

        settled = np.isin(doubtful, chosen[sizes[chosen] <= most]).all()
        if not all(self._gather(settled)) and self._rank == 0:
            warn(
                "the nodes' copies of the images have different times, so only their sizes and a sample of "
                "their content were compared; copy them with rsync -a or cp -a"
            )

    def _choose(self, doubtful: Ints, own_times: Ints, first_times: Ints) -> Ints:
        """Agree on the files to read. One that was edited after the copying is among the newest of a copy."""
        counts = self._gather(len(doubtful))
        if sum(counts) > MOST_FILES:
            each = max(1, MOST_FILES // (3 * int(np.count_nonzero(counts))))
            newest = [doubtful[times.argsort()[-each:]] for times in (own_times, first_times[doubtful])]
            doubtful = np.concatenate([*newest, _spread(doubtful, each)])
        return np.unique(np.concatenate(self._gather(doubtful)))

    def _of_first_copy(self, own: Ints) -> Ints:
        """Join the values that the processes of the first copy have found for their shares."""
        shares = [one for one in self._gather(own if self._has_first_copy else None) if one is not None]
        joined = np.empty((sum(map(len, shares)), *own.shape[1:]), np.int64)
        for place, share in enumerate(shares):
            joined[place :: len(shares)] = share
        return joined

    def _refuse(self, different: Ints) -> None:
        for rank, path in enumerate(self._gather(self._paths[different[0]] if len(different) else None)):
            if path is not None:
                raise _refusal(f"{printable(path)} of process {rank} is missing or not that of process 0")


def _refusal(reason: str) -> UsageError:
    forget_shared()
    return UsageError(f"the processes see different images: {reason}; give all nodes the same files")


def _files_of(store: Store) -> Files:
    """Return the files on a disk that hold the images."""
    store = store.files if isinstance(store, Tiles) else store
    if is_remote(store):
        return Files(Path(), ())
    return store if isinstance(store, Files) else Files(Path(), store.archives)


def _spread(rows: Ints, count: int) -> Ints:
    return rows[:: max(1, -(-len(rows) // count))]


def _identity(path: str) -> tuple[object, ...]:
    """Return what is equal for processes that see the very same file."""
    try:
        info = os.stat(path)
    except OSError:
        return ()
    is_local = False  # disks that were cloned from one image agree in all the rest
    if sys.platform == "linux":
        is_local = os.path.exists(f"/sys/dev/block/{os.major(info.st_dev)}:{os.minor(info.st_dev)}")
    return os.path.abspath(path), info.st_ino, info.st_ctime_ns, is_local and platform.node()


def _size_and_time(path: str) -> tuple[int, int]:
    try:
        info = os.stat(path)
    except OSError:
        return -1, 0
    return info.st_size, info.st_mtime_ns


def _digest(path: str, most: int) -> int:
    """Hash a file, or ``most`` bytes from all over it; -1 if it cannot be read."""
    digest = hashlib.sha256()
    try:
        with open(path, "rb") as file:
            size = file.seek(0, os.SEEK_END)
            step = size // _PIECES + 1
            for start in range(0, size, step):
                file.seek(start)
                digest.update(file.read(min(step, most // _PIECES + 1)))
    except OSError:
        return -1
    return int.from_bytes(digest.digest()[:7])
