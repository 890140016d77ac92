"""A data set with its parts: train, validation and test."""

from dataclasses import dataclass, field, replace
from typing import Any

import torch
from torch import Tensor

from stopgrad.data.parts import Part, fixed_permutation
from stopgrad.data.skipped import Skipped
from stopgrad.data.splits.partition import Partition

ENOUGH = 256
"""Number of images that are enough to measure the spread and the quality of their vectors."""


@dataclass(frozen=True)
class LoadedData:
    """The result of a loader; ``load_dataset`` makes a ``Dataset`` from it.

    ``statistics`` are the per-channel (mean, std) in common use for this data set, None if there are none.
    """

    train: Part
    val: Part
    test: Part
    classes: tuple[str, ...] | None = None
    skipped: tuple[Skipped, ...] = ()
    probe: Part | None = None
    statistics: tuple[tuple[float, ...], tuple[float, ...]] | None = None


@dataclass(frozen=True, eq=False)
class Dataset:
    """A data set in three parts.

    ``mean`` and ``std`` are per channel, of images in [0, 1]. ``probe`` is the labelled part on which probes
    and kNN classifiers are fitted. It is the train part, unless pretraining also uses unlabelled images
    (STL-10). ``probe_rows`` (int64) are the rows of its images in the train part, or None if it is a part of
    its own. ``left_out`` lists files that are not images, or are truncated, as found before decoding.

    If only some images have a label, the others have -1. They are all in ``train``, and none is in ``probe``.
    ``partition`` says how the images were divided; it is None for data sets with fixed parts.
    """

    name: str
    classes: tuple[str, ...] | None
    channels: int
    mean: tuple[float, ...]
    std: tuple[float, ...]
    train: Part
    val: Part
    test: Part
    probe: Part
    probe_rows: Tensor | None
    left_out: tuple[Skipped, ...] = ()
    partition: Partition | None = None
    decided: dict[str, Any] = field(default_factory=dict)
    """The values that were chosen for open settings, such as ``range``. A run must store them."""

    def without_labels(self, part: Part) -> Part:
        """Return the images for measures that need no labels: a held-out part, unless it is too small.

        Only labelled images are held out. Where these are few, training images without a label stand in.
        """
        if self.train.labels is None or len(part) >= ENOUGH:
            return part
        rows = torch.nonzero(self.train.labels < 0)[:ENOUGH, 0]
        return self.train.take(rows) if len(rows) > 2 * len(part) else part

    def fill_cache(self) -> None:
        """Shrink images that are not in memory into the cache on disk. Call it in all processes at once."""
        self.train.fill_cache()

    def with_labelled(self, most: int | None) -> "Dataset":
        """Return the data set with at most ``most`` images in ``probe``, a fixed choice. None keeps all."""
        if most is None or most >= len(self.probe):
            return self
        kept = fixed_permutation(len(self.probe))[:most]
        rows = None if self.probe_rows is None else self.probe_rows[kept]
        return replace(self, probe=self.probe.take(kept), probe_rows=rows)

    def with_scored(self, most: int | None) -> "Dataset":
        """Return the data set with a fixed choice of at most ``most`` images in ``val``, and in ``test``."""
        if most is None:
            return self
        val, test = (
            part if len(part) <= most else part.take(fixed_permutation(len(part))[:most].sort().values)
            for part in (self.val, self.test)
        )
        return replace(self, val=val, test=test)

    @property
    def skipped(self) -> tuple[Skipped, ...]:
        """All files that are not used, including those found damaged later, sorted by path."""
        parts = (self.train, self.val, self.test, self.probe)
        damaged = {file.path: file for part in parts for file in part.damaged}
        return tuple(sorted([*self.left_out, *damaged.values()], key=lambda file: file.path))
