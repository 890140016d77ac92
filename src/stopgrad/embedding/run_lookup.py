"""Find the vectors that lie anywhere in the folder of a run, without changing it.

Shapes: N images, D width of the vectors.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import numpy as np
import torch
from torch import Tensor

from stopgrad._utils.progress import phase
from stopgrad.data.sources import FilePart, Part, Skipped
from stopgrad.embedding import pipeline
from stopgrad.embedding.images import Images
from stopgrad.embedding.keys import content_key, fingerprint
from stopgrad.embedding.output_cache import OutputCache
from stopgrad.embedding.vector_store import VectorStore
from stopgrad.evaluation.vector_files import rows_at_once
from stopgrad.runs.loading import LoadedRun


class RunLookup:
    """The vectors that a run has of the files ``part``. Copies of them are kept in the folder ``scratch``.

    Attributes:
        computed: how many images `complete` has passed through the network.
        skipped: those that it could not read.
    """

    def __init__(self, loaded: LoadedRun, part: FilePart, scratch: Path) -> None:
        self.part, self.computed, self.skipped = part, 0, list[Skipped]()
        self._loaded, self._scratch, self._store = loaded, scratch, VectorStore()
        self._row_of = {name: row for row, name in enumerate(part.ids)}
        self._contents, how = np.empty(len(part), np.int64), fingerprint(loaded, part)
        with phase("Looking for saved vectors", len(part), kept=False) as going:
            with part.read_ahead(range(len(part))):
                for row in range(len(part)):
                    self._contents[row] = content_key(part, row, how)
                    going.advance()
            self._store.collect(loaded.folder.known_vectors)
            for cache in OutputCache.below(loaded.folder.path):
                cache.copy_into(self._store, scratch, self._contents)

    @property
    def known(self) -> Tensor:
        """Which images have a vector, bool (N,)."""
        return torch.from_numpy(self._store.find(self._contents, "content") >= 0)

    def complete(self, needed: Tensor, folder: Path) -> None:
        """Compute the missing vectors among the images ``needed``, bool (N,), or find them in ``folder``."""
        missing = needed & ~self.known
        if not missing.any():
            return
        part, out = self.part.take(torch.nonzero(missing)[:, 0]), folder / "missing.npz"
        folder.mkdir(exist_ok=True)
        find = partial(Images, part, None, np.zeros(len(part), np.int8), (), ())
        try:
            counts = pipeline.run(
                self._loaded, find, out, None, layer="h", precision="fp32", fast=False, backup=False
            )
        except pipeline.NothingReadable:
            self.skipped += [Skipped(name, "damaged") for name in part.ids]
            return
        self.computed += counts["images"] - counts["reused"]
        self.skipped += [Skipped(**file) for file in counts["skipped"]]
        OutputCache(out).copy_into(self._store, self._scratch, self._contents)

    def rows_of(self, part: Part) -> Tensor:
        """Return the rows of another selection of these images."""
        return torch.tensor([self._row_of[name] for name in part.ids], dtype=torch.int64)

    def of(self, rows: Tensor) -> Tensor:
        """Return the vectors of some rows that are `known`."""
        blocks = self._store.blocks(self._contents[rows.numpy()], "content")
        return torch.from_numpy(np.concatenate(list(blocks)))

    def batches(self) -> Iterator[tuple[Part, Tensor]]:
        """Yield all images that are `known` with their vectors, some megabytes at a time."""
        for rows in torch.nonzero(self.known)[:, 0].split(rows_at_once(self._loaded.encoder.width)):
            yield self.part.take(rows), self.of(rows)
