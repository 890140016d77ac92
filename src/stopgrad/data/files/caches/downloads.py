"""A cache of the blocks that were read from buckets: the latest in memory, and more on disk.

On disk it is one SQLite file, however many objects there are. When that is full, the oldest blocks make room.
Whatever is missing or damaged is downloaded again: deleting the file is safe.
"""

import logging
import os
import shutil
import sqlite3
import sys
import threading
import zlib
from collections import OrderedDict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from stopgrad.data.files.caches.space import SPARE, cache_folder, limit

log = logging.getLogger(__name__)

MEMORY, MOST_IN_MEMORY = 2**27, 4096
"""Bytes, and number of blocks, that a process keeps in memory."""
_TABLE = """
PRAGMA synchronous = OFF; PRAGMA journal_mode = TRUNCATE; PRAGMA secure_delete = OFF;
CREATE TABLE IF NOT EXISTS blocks (key BLOB UNIQUE, checksum INTEGER, content BLOB);
"""


class Downloads:
    """Blocks by their keys. Any threads and processes may use it at once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._recent: OrderedDict[bytes, bytes] = OrderedDict()
        self._held, self._warned = 0, False
        self._file: Path | None = None
        self._connection: sqlite3.Connection | None = None
        if sys.platform != "win32":
            release = self._lock.release
            os.register_at_fork(before=self._before_fork, after_in_parent=release, after_in_child=release)

    def is_recent(self, key: bytes) -> bool:
        """Whether a block is in memory."""
        return key in self._recent

    def get(self, key: bytes) -> bytes | None:
        """Return a block, or None."""
        if (block := self._recent.get(key)) is not None or not limit():
            return block
        with self._guarded():
            found = self._database().execute("SELECT checksum, content FROM blocks WHERE key = ?", [key])
            for checksum, content in found.fetchall():
                if isinstance(content, bytes) and checksum == _checksum(key, content):
                    self._remember(key, content)
                    return content
        return None

    def add(self, blocks: Mapping[bytes, bytes]) -> None:
        """Keep blocks, as far as there is room."""
        with self._guarded():
            for key, content in blocks.items():
                self._remember(key, content)
            if not limit():
                return
            with self._database() as database:
                database.execute("BEGIN IMMEDIATE")
                if _make_room(database, sum(map(len, blocks.values()))):
                    rows = [(key, _checksum(key, content), content) for key, content in blocks.items()]
                    database.executemany("REPLACE INTO blocks VALUES (?, ?, ?)", rows)

    def close(self) -> None:
        """Release the memory and the file. The next use opens it again."""
        with self._lock:
            self._recent.clear()
            self._held = 0
            self._disconnect()

    def _remember(self, key: bytes, content: bytes) -> None:
        self._held += len(content) - len(self._recent.pop(key, b""))
        self._recent[key] = content
        while self._held > MEMORY or len(self._recent) > MOST_IN_MEMORY:
            self._held -= len(self._recent.popitem(last=False)[1])

    def _database(self) -> sqlite3.Connection:
        if self._connection is None:
            self._file = bucket_folder() / "blocks.sqlite"
            self._connection = sqlite3.connect(self._file, isolation_level=None, check_same_thread=False)
            self._connection.executescript(_TABLE)
        return self._connection

    @contextmanager
    def _guarded(self) -> Iterator[None]:
        """Hold the lock. The file only saves time, so all goes on if it fails."""
        with self._lock:
            try:
                yield
            except (sqlite3.Error, OSError) as error:
                self._disconnect()
                name = getattr(error, "sqlite_errorname", "")
                if self._file is not None and name.startswith(("SQLITE_CORRUPT", "SQLITE_NOTADB")):
                    with suppress(OSError):
                        self._file.unlink()
                elif name != "SQLITE_BUSY" and not self._warned:
                    self._warned = True
                    log.warning("downloads are not cached (%s); XDG_CACHE_HOME moves the cache", error)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = None

    def _before_fork(self) -> None:
        self._lock.acquire()
        self._disconnect()  # SQLite's locks fail in a process that has inherited a connection


def bucket_folder() -> Path:
    """Create and return the part of the cache for what comes from buckets, or goes there."""
    folder = cache_folder() / "buckets"
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)  # users' images may be private
    return folder


def _make_room(database: sqlite3.Connection, needed: int) -> bool:
    """Delete the oldest blocks until so many bytes fit; return whether they do."""

    def count(name: str) -> int:
        return int(database.execute(f"PRAGMA {name}").fetchone()[0])

    page = count("page_size")
    size = page * count("page_count")
    allowed = min(limit(), size + max(0, shutil.disk_usage(cache_folder()).free - SPARE))
    while size - page * count("freelist_count") + needed > allowed:
        if not database.execute("DELETE FROM blocks WHERE rowid = (SELECT min(rowid) FROM blocks)").rowcount:
            return False
    return True


def _checksum(key: bytes, content: bytes) -> int:
    return zlib.crc32(content, zlib.crc32(key))


downloads = Downloads()
