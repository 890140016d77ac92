"""The vectors that have been computed for an output file, found by their keys.

A hidden folder beside the file holds ``HASH.keys``, the records of the rows of the file with that SHA-256.
Until the file is written, it also holds a `VectorStore`.
"""

import hashlib
import itertools
import logging
import os
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import numpy as np
from filelock import FileLock
from numpy.typing import NDArray

from stopgrad._utils.files import replace_file
from stopgrad._utils.progress import phase
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.embedding.keys import NO_CONTENT
from stopgrad.embedding.vector_store import RECORD, Records, VectorStore, load_records, save_array
from stopgrad.errors import UsageError, first_line
from stopgrad.evaluation.vector_files import Floats, read_blocks, read_ids
from stopgrad.stored.run import RunFolder

log = logging.getLogger(__name__)

AGAIN = "the vectors so far are saved, and the same command continues"
EXCHANGED = 0.1
"""Share of its images that an output may lose without being kept, if it gains at least as many."""


class OutputCache:
    """The saved vectors for the file ``out``.

    Attributes:
        name: the output, as the user knows it.
        backup: the name under which `replacing` has kept the earlier output, if it has.
    """

    def __init__(self, out: Path) -> None:
        self.out, self.folder = out, out.with_name(f".{out.name}.stopgrad")
        self.store, self._earlier = VectorStore(), VectorStore()
        self.name = str(out)
        self.backup: str | None = None
        self._stopped: Records = np.empty(0, RECORD)

    @classmethod
    def below(cls, place: Path) -> list["OutputCache"]:
        """Return those of all output files in a folder and its subfolders."""
        return [cls(folder.with_name(folder.stem[1:])) for folder in sorted(place.rglob(".?*.stopgrad"))]

    def copy_into(self, store: VectorStore, folder: Path, contents: Ints) -> None:
        """Give ``store`` the vectors with these content keys. Nothing is written outside ``folder``."""
        if (records := self._records_of_output()) is None:
            return
        useful = np.isin(records["content"], np.setdiff1d(contents, store.contents()))
        for own, vectors in self._rows_of_output(records, useful):
            store.add(folder, own, vectors)

    def copy_new_into(self, store: VectorStore, folder: Path, keys: Ints | None = None) -> None:
        """Give ``store`` the output's vectors that it lacks, all or of ``keys``. This waits for no lock."""
        if not self.out.is_file() or (records := load_records(before := self._record(self.out))) is None:
            return
        useful = store.find(records["key"]) < 0
        if keys is not None:
            useful &= np.isin(records["key"], keys)
        new = list(self._rows_of_output(records, useful))
        if new and self._record(self.out) == before:  # no other command has replaced the output meanwhile
            for own, vectors in new:
                store.add(folder, own, vectors)

    def copy_unfinished_into(self, store: VectorStore, folder: Path, keys: Ints) -> None:
        """Give ``store`` the vectors of ``keys`` that a stopped or running command has saved so far."""
        self.store.collect(self.folder)
        places = self.store.find(keys[store.find(keys) < 0])
        places = places[places >= 0]
        records = self.store.records()[places]
        with suppress(FileNotFoundError):  # the command has just finished, so they are in its output
            for vectors in self.store.blocks_at(places) if len(places) else ():
                store.add(folder, records[: len(vectors)], vectors)
                records = records[len(vectors) :]

    @contextmanager
    def locked(self) -> Iterator[None]:
        """While open, other commands for the same file wait. The lock ends with the process."""
        with ExitStack() as stack:
            with self._writing(), phase(f"Waiting for another command that writes {self.name}", kept=False):
                self.folder.mkdir(parents=True, exist_ok=True)
                with suppress(NotImplementedError, OSError):  # some file systems of clusters have no locks
                    stack.enter_context(FileLock(self.folder / "lock"))
                self._remove(".*.tmp*", "new.*")
            yield

    def missing(self, keys: Ints, run: RunFolder) -> Ints:
        """Collect earlier vectors, also those of the ``run``; return the rows of ``keys`` without one."""
        self.store.collect(self.folder)
        self._stopped = self.store.records()
        self.store.collect(run.known_vectors)
        if (old := self._records_of_output()) is not None:
            useful = np.isin(old["key"], keys)
            if useful.sum() < len(keys):  # the others may be found by their content
                useful |= old["content"] != NO_CONTENT
            useful &= self.store.find(old["key"]) < 0
            for records, vectors in self._rows_of_output(old, useful):
                self.add(records, vectors)
        for other in OutputCache.below(run.vectors):
            with suppress(OSError):  # they only save time
                if other.out != self.out and other._may_hold(keys[self.store.find(keys) < 0]):
                    other.copy_new_into(self.store, self.folder, keys)
        self._earlier = self.store.copy()
        return np.flatnonzero(self.store.find(keys) < 0)

    def add(self, records: Records, vectors: Floats) -> None:
        """Save vectors (N, D), all or none."""
        with self._writing():
            self.store.add(self.folder, records, vectors)

    def add_recognised(self, records: Records) -> None:
        """Give new keys to the vectors that `missing` has collected with the content keys of ``records``."""
        for vectors in self._earlier.blocks(records["content"], "content") if len(records) else ():
            self.add(records[: len(vectors)], vectors)
            records = records[len(vectors) :]

    @contextmanager
    def replacing(self, records: Records, backup: bool = True) -> Iterator[Path]:
        """Yield the path at which to write the rows ``records``; that file then replaces the output.

        An output that was written or changed by another program is kept under another name. With ``backup``,
        so is one that is replaced by a smaller or a different selection of images, and so are the vectors of
        a stopped command if more of them are unused than the new output has.
        """
        new = self.folder / f"new{self.out.suffix}"
        with self._writing():
            yield new
            save_array(current := self._record(new), records)
            reason = self._why_to_keep(new, records, backup)
            self._replace(new, keep=reason is not None)
            if reason is not None:
                log.warning("%s: %s; it is kept as %s", self.name, reason, self.backup)
        unused = int(_not_among(self._stopped, records).sum())
        with suppress(OSError):  # the work is done
            if backup and unused > len(records):
                log.warning(
                    "%s keeps %d vectors of a stopped command; run that again, or delete this folder",
                    self.folder, unused,
                )  # fmt: skip
            else:
                self._remove("*.piece")
            if self.backup is None:  # a backup that gets its name back needs its records
                self._remove("*.keys", but=current)

    def _why_to_keep(self, new: Path, records: Records, backup: bool) -> str | None:
        if not self.out.is_file() or not self.out.stat().st_size:
            return None
        if (old := self._records_of_output()) is None:
            return "was written or changed by something else"
        lost = _not_among(old, records)
        if lost.any():
            lost &= ~np.isin(_hashes(read_ids(self.out)), _hashes(read_ids(new)))
        if backup and (len(records) < len(old) or lost.mean() > EXCHANGED):
            count = max(lost.sum(), len(old) - len(records))
            return f"the earlier file has images that the new one lacks ({count:,} of {len(old):,})"
        return None

    def _replace(self, new: Path, keep: bool) -> None:
        if not keep:
            replace_file(new, self.out)
            return
        names = (f"{self.out}.bak{number or ''}" for number in itertools.count())
        os.rename(self.out, kept := next(name for name in names if not os.path.lexists(name)))
        try:
            replace_file(new, self.out)
        except OSError:
            os.rename(kept, self.out)
            raise
        self.backup = kept

    def _may_hold(self, keys: Ints) -> bool:
        """Return whether the records name one of ``keys``. This does not read the output itself."""
        listed = map(load_records, self.folder.glob("*.keys"))
        return any(np.isin(records["key"], keys).any() for records in listed if records is not None)

    def _record(self, file: Path) -> Path:
        with file.open("rb") as content:
            return self.folder / f"{hashlib.file_digest(content, 'sha256').hexdigest()}.keys"

    def _records_of_output(self) -> Records | None:
        return load_records(self._record(self.out)) if self.out.is_file() else None

    def _rows_of_output(
        self, records: Records, useful: NDArray[np.bool_]
    ) -> Iterator[tuple[Records, Floats]]:
        for vectors in read_blocks(self.out) if useful.any() else ():
            count = len(vectors)
            yield records[:count][useful[:count]], vectors[useful[:count]]
            records, useful = records[count:], useful[count:]

    def _remove(self, *patterns: str, but: Path | None = None) -> None:
        for file in {file for pattern in patterns for file in self.folder.glob(pattern) if file != but}:
            file.unlink(missing_ok=True)

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            kept = f"; {AGAIN}" if self.store else ""
            raise UsageError(f"{self.out}: {error.strerror or first_line(error)}{kept}") from error


def _not_among(old: Records, new: Records) -> NDArray[np.bool_]:
    """Return for each old vector whether neither of its keys is among the new ones."""
    by_content = (old["content"] != NO_CONTENT) & np.isin(old["content"], new["content"])
    found: NDArray[np.bool_] = np.isin(old["key"], new["key"]) | by_content
    return ~found


def _hashes(ids: Iterable[str]) -> Ints:
    """Return a number for each id. Millions of the ids themselves would need much more memory."""
    return np.fromiter(map(hash, ids), np.int64)
