"""Cheap or full vectors of any images of a folder. They are computed on demand, and kept in the run.

Files are only ever added, each at once. So several processes can read and compute without a lock.

Shapes: N images, D width of the vectors.
"""

from collections.abc import Collection, Sized
from contextlib import closing, suppress
from functools import cached_property
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from stopgrad._utils.progress import phase
from stopgrad.data.sources import Part
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.decoding.decode import UnreadableImage
from stopgrad.embedding.cheap import CheapHead, with_cheap_encoder
from stopgrad.embedding.compute import Round, Rounds
from stopgrad.embedding.keys import NO_CONTENT, content_key, fingerprint, keys_of
from stopgrad.embedding.output_cache import OutputCache
from stopgrad.embedding.squares import Squares
from stopgrad.embedding.vector_store import Records, VectorStore
from stopgrad.errors import UsageError
from stopgrad.evaluation.vector_files import rows_at_once
from stopgrad.runs.loading import LoadedRun
from stopgrad.runs.memory import freed_memory_kept


class VectorCache:
    """One encoder's vectors of the images ``part``, kept in ``folder``. ``fast`` is that of `Squares`.

    Attributes:
        unreadable: why the rows that were tried in vain cannot be read.
        computed: the rows that this object has passed through the network.
    """

    def __init__(self, loaded: LoadedRun, part: Part, folder: Path, fast: bool = False) -> None:
        self.unreadable: dict[int, str] = {}
        self.computed = np.zeros(len(part), bool)
        self._loaded, self._part, self._folder, self._fast = loaded, part, folder, fast
        self._how = fingerprint(loaded, part, fast=fast)
        self._keys = keys_of(part, self._how)
        self._contents = np.full(len(part), NO_CONTENT, np.int64)
        self._store = VectorStore()
        self.refresh()

    def refresh(self) -> None:
        """Take in what other processes have saved."""
        self._store.collect(self._folder)

    @property
    def known(self) -> NDArray[np.bool_]:
        """Which images (N,) have a vector. Those of moved files are found only by `compute`."""
        return self._places(np.arange(len(self._part))) >= 0

    def compute(self, rows: Ints, stops: Sized = ()) -> None:
        """Compute the missing vectors of ``rows`` in this order, until ``stops`` is no longer empty."""
        missing, embedder = self._missing(rows), self._loaded.embedder
        if not (left := len(missing)):
            return
        contents = self._store.contents()
        squares = Squares(
            self._part, missing, embedder.size, embedder.resize, self._fast, self._how, contents
        )
        with freed_memory_kept(), closing(Rounds(self._loaded, "h", squares, self._keys)) as rounds:
            while left and not len(stops):
                self._save(made := rounds.next(stops))
                left -= len(made.new) + len(made.recognised) + len(made.unreadable)

    def complete(self, rows: Ints, title: str = "Embedding") -> Ints:
        """Do `compute` with a progress bar, and return those of ``rows`` that can be read."""
        self.refresh()
        if count := len(self._missing(rows)):
            with phase(title, count):
                self.compute(rows)
        return rows[self._places(rows) >= 0]

    def of(self, rows: Ints) -> Tensor:
        """Return the vectors of rows that are `known`."""
        if not len(rows):
            return torch.empty(0, self._loaded.encoder.width)
        return torch.from_numpy(np.concatenate(list(self._store.blocks_at(self._places(rows)))))

    def records(self, rows: Ints) -> Records:
        """Return what was noted when these `known` rows were read."""
        return self._store.records()[self._places(rows)]

    def _places(self, rows: Ints) -> Ints:
        places, contents = self._store.find(self._keys[rows]), self._contents[rows]
        by_content = (places < 0) & (contents != NO_CONTENT)
        places[by_content] = self._store.find(contents[by_content], "content")
        return places

    def _missing(self, rows: Ints) -> Ints:
        once = dict.fromkeys(rows[self._places(rows) < 0].tolist())
        return np.array([row for row in once if row not in self.unreadable], np.int64)

    def _save(self, made: Round) -> None:
        if not np.isfinite(made.vectors).all():
            run = self._loaded.folder.path
            raise UsageError(f"{run}: the encoder gives NaN or infinite vectors; see stopgrad diagnose")
        self._store.add(self._folder, made.new, made.vectors)
        self.computed |= np.isin(self._keys, made.new["key"])
        if len(made.recognised):  # with their new keys, these files need not be read again
            vectors = np.concatenate(list(self._store.blocks(made.recognised["content"], "content")))
            self._store.add(self._folder, made.recognised, vectors)
        self.unreadable |= made.unreadable
        if made.failure is not None:
            raise made.failure


class FullVectors(VectorCache):
    """The full encoder's vectors. They are shared with `adapt`, `refit` and `embed`.

    Those of `adapt` are found by reading the files: the ones named ``adapted``, or all if that is None.
    """

    def __init__(self, loaded: LoadedRun, part: Part, adapted: Collection[str] | None = None) -> None:
        super().__init__(loaded, part, loaded.folder.known_vectors)
        if len(self._store):
            ids = part.ids
            unknown = np.flatnonzero(~self.known).tolist()
            self._read_contents([row for row in unknown if adapted is None or ids[row] in adapted])
        for output in OutputCache.below(loaded.folder.vectors):
            output.copy_unfinished_into(self._store, self._folder, self._keys)
            output.copy_new_into(self._store, self._folder)

    def _read_contents(self, rows: list[int]) -> None:
        with phase("Looking for saved vectors", len(rows), kept=False) as going, self._part.read_ahead(rows):
            for row in rows:
                with suppress(UnreadableImage):  # `compute` reports it
                    self._contents[row] = content_key(self._part, row, self._how)
                going.advance()


class CheapVectors(VectorCache):
    """The cheap encoder's predictions of the full vectors."""

    def __init__(self, loaded: LoadedRun, part: Part, head: CheapHead) -> None:
        super().__init__(with_cheap_encoder(loaded, head), part, loaded.folder.cheap_vectors, fast=True)
        self.head = head

    def of(self, rows: Ints) -> Tensor:
        """Return the vectors of rows that are `known`."""
        return super().of(rows)[:, :-1].contiguous()

    def novelty(self, rows: Ints) -> Tensor:
        """Return how unlike the head's images these rows are. Above 1, their vectors may mislead."""
        return super().of(rows)[:, -1]

    def take_over(self, earlier: "CheapVectors", matrix: Tensor) -> None:
        """Store the vectors of the same images whose head has become this one by `CheapHead.then`."""
        known, step = np.flatnonzero(earlier.known), rows_at_once(len(matrix))
        for start in range(0, len(known), step):
            rows = known[start : start + step]
            records, outputs = earlier.records(rows), VectorCache.of(earlier, rows)
            records["key"], records["content"] = self._keys[rows], NO_CONTENT
            outputs[:, : len(matrix)] = outputs[:, : len(matrix)] @ matrix
            self._store.add(self._folder, records, outputs.numpy())


class FolderVectors:
    """Both kinds of vectors of the images ``part``."""

    def __init__(self, loaded: LoadedRun, part: Part) -> None:
        self._loaded, self._part, self._head = loaded, part, CheapHead.read(loaded.folder)

    @cached_property
    def full(self) -> FullVectors:
        """The vectors that `embed` gives."""
        return FullVectors(self._loaded, self._part, None if self._head is None else set(self._head.ids))

    @cached_property
    def cheap(self) -> CheapVectors | None:
        """Their predictions; None if the run has no cheap head."""
        return None if self._head is None else CheapVectors(self._loaded, self._part, self._head)
