"""A cache on disk of images that have been decoded and shrunk, shared by processes and runs.

Images lie in packs, which are written whole and never changed. A pack of N images holds N keys of 8 bytes,
then N records: a checksum of 4 bytes, and the pixels. A key stands for a file with its size and its times, so
a changed file is not found. Whatever is missing or damaged is decoded again: deleting the cache is safe.
"""

import hashlib
import logging
import math
import os
import shutil
import time
import uuid
import zlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import numpy as np
import torch

from stopgrad._utils.files import whole_file
from stopgrad._utils.locks import file_lock
from stopgrad._utils.progress import phase
from stopgrad._utils.resize import Fit
from stopgrad.data.decoding.formats.raster import Pixels
from stopgrad.data.decoding.reading import Reading
from stopgrad.data.files.ahead import read_ahead
from stopgrad.data.files.caches.file_checks import Ints, decoders
from stopgrad.data.files.caches.space import LIMIT, SPARE, cache_folder, limit
from stopgrad.data.files.storage import absolute, exact_stamp, resolved, stamp_of
from stopgrad.data.files.stores import Store
from stopgrad.data.workers.parallel import processors

log = logging.getLogger(__name__)

VERSION = 1
PACK_IMAGES, PACK_BYTES = 256, 1 << 26
PATIENCE = 300
"""Seconds after which another process is taken to have stopped its work on a pack."""
_KEY, _SUM = 8, 4


class Shrunk:
    """The cached images of some ``rows`` of a store, read in one way and shrunk to ``size``."""

    def __init__(self, store: Store, rows: Ints, reading: Reading, size: int, fit: Fit = "crop") -> None:
        how = reading.but(channels=reading.count).model_dump_json()
        about = f"{VERSION} {decoders()} {torch.__version__} {resolved(store.place)} {how} {size}"
        about += "" if fit == "crop" else f" {fit}"
        self.folder = cache_folder() / "shrunk" / hashlib.sha256(os.fsencode(about)).hexdigest()[:32]
        self.shape = (reading.count, size, size)
        self._store = store
        self._record = _SUM + math.prod(self.shape)
        self._packs: list[str] = []
        self._seen: set[str] = set()
        # key, pack and offset of each row; a tensor, which worker processes share
        self._table = torch.full((len(store), 3), -1)
        keys = np.fromiter((_key(store.location(row), reading) for row in rows.tolist()), np.int64)
        self._table.numpy()[rows, 0] = keys
        self._rows, self._keys = torch.from_numpy(rows[np.argsort(keys)]), torch.from_numpy(np.sort(keys))
        self._find_packs()

    def missing(self, rows: Ints | None = None) -> Ints:
        """Return the rows that are not cached, of these or of all."""
        rows = self._rows.numpy() if rows is None else rows
        return rows[self._table.numpy()[rows, 1] < 0]

    def has(self, row: int) -> bool:
        """Whether an image is cached."""
        return bool(self._table.numpy()[row, 1] >= 0)

    def get(self, row: int) -> Pixels | None:
        """Return a cached image, uint8 (C, size, size), or None."""
        key, pack, offset = self._table.numpy()[row].tolist()
        if pack < 0:
            return None
        record = np.empty(self._record, np.uint8)
        with suppress(OSError):
            with open(self._packs[pack], "rb", buffering=0) as file:
                file.seek(offset)
                file.readinto(record.data)
            if record[:_SUM].tobytes() == _checksum(key, record[_SUM:]):
                return record[_SUM:].reshape(self.shape)
            os.unlink(self._packs[pack])  # the next run writes it anew
        return None

    def fill(self, decode: Callable[[int], Pixels | None], workers: int | None = None) -> None:
        """Decode and store the missing images, as far as there is room. Processes divide this work."""
        if not (count := len(self.missing())):
            return
        rows, many = np.sort(self._rows.numpy()), max(1, min(PACK_IMAGES, PACK_BYTES // self._record))
        pool = ThreadPoolExecutor(workers or processors())
        each = map if workers == 0 else pool.map
        try:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)  # users' images may be private
            with phase("Shrinking the images, once", count) as going:
                chunks = [self.missing(rows[at : at + many]) for at in range(0, len(rows), many)]
                left = {number: own for number, own in enumerate(chunks) if len(own)}
                for patience in (0, PATIENCE):  # first what no other process is working on
                    for number, own in list(left.items()):
                        with file_lock(self.folder / f"{number}.lock", patience) as mine:
                            if mine or patience:
                                self._add(own, lambda rows: each(decode, rows))
                                going.advance(len(left.pop(number)))
        except OSError as error:
            log.warning(
                "%s images are not cached in %s (%s), so they are decoded whenever they are needed; "
                "XDG_CACHE_HOME moves the cache",
                f"{len(self.missing()):,}", self.folder.parent, error.strerror or error,
            )  # fmt: skip
        finally:
            pool.shutdown(cancel_futures=True)

    def _add(self, rows: Ints, decode: Callable[[list[int]], Iterator[Pixels | None]]) -> None:
        """Write a pack of those rows that no other process has stored by now."""
        self._find_packs()
        if not len(rows := self.missing(rows)):
            return
        self._make_room(len(rows) * (_KEY + self._record))
        with read_ahead(self._store, rows):
            decoded = zip(self._table.numpy()[rows, 0].tolist(), decode(rows.tolist()), strict=True)
            images = {key: np.ascontiguousarray(image) for key, image in decoded if image is not None}
        if images:
            with whole_file(self.folder / f"{uuid.uuid4().hex}.pack") as path, path.open("wb") as file:
                file.write(np.array(list(images), "<i8").tobytes())
                for key, image in images.items():
                    file.write(_checksum(key, image) + image.tobytes())
            self._find_packs()

    def _find_packs(self) -> None:
        """Look for our images in the packs that are new since the last call."""
        names: set[str] = set()
        with suppress(OSError):
            names = set(os.listdir(self.folder)) - self._seen
        self._seen |= names
        table, own = self._table.numpy(), self._keys.numpy()
        for path in (self.folder / name for name in names if name.endswith(".pack") and name[0] != "."):
            with suppress(OSError), path.open("rb") as file:
                count, rest = divmod(os.fstat(file.fileno()).st_size, _KEY + self._record)
                keys = np.frombuffer(file.read(0 if rest else _KEY * count), "<i8")
                places = np.searchsorted(own, keys).clip(max=len(own) - 1)
                if len(slots := np.flatnonzero(own[places] == keys)):
                    rows = self._rows.numpy()[places[slots]]
                    table[rows, 1], table[rows, 2] = len(self._packs), _KEY * count + slots * self._record
                    self._packs.append(str(path))
                    os.utime(path)

    def _make_room(self, needed: int) -> None:
        """Delete the packs that have been unused for longest, but none of ours; `OSError` if that fails."""
        packs, ours = [], set(self._packs)
        for path in self.folder.parent.glob("*/*.pack"):
            with suppress(OSError):
                info = path.stat()
                if path.name[0] == "." and info.st_mtime < time.time() - PATIENCE:
                    path.unlink()  # its writer was killed
                else:
                    packs.append((info.st_mtime, info.st_size, path))
        below_limit = limit() - sum(size for _, size, _ in packs)
        on_disk = shutil.disk_usage(self.folder).free - SPARE
        lacking = needed - min(below_limit, on_disk)
        others = [
            (size, path) for _, size, path in sorted(packs) if str(path) not in ours and path.name[0] != "."
        ]
        if lacking > sum(size for size, _ in others):
            raise OSError("the disk is full" if on_disk < below_limit else f"{LIMIT} is {limit() / 1e9:g}")
        for size, path in others:
            if lacking <= 0:
                break
            path.unlink(missing_ok=True)
            lacking -= size


def _key(location: tuple[str, int] | None, reading: Reading) -> int:
    assert location is not None
    path, offset = location
    about = f"{absolute(path)}\0{offset}"
    with suppress(OSError):
        # copying can keep the time of modification, but not that of change
        for stamp in map(stamp_of if offset else exact_stamp, reading.files_of(path)):
            about += f" {stamp.size} {stamp.modified} {stamp.changed}"
    return int.from_bytes(hashlib.blake2b(os.fsencode(about), digest_size=_KEY).digest(), signed=True)


def _checksum(key: int, pixels: Pixels) -> bytes:
    return zlib.crc32(pixels.data, key & 0xFFFFFFFF).to_bytes(_SUM)
