"""The images to embed, and what the file says about each."""

import hashlib
import os
from dataclasses import dataclass
from typing import Literal

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.sources import DataSettings, FilePart, Part, Skipped, is_data_set, load_all, load_dataset
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.splits.partition import SPLIT_NAMES
from stopgrad.evaluation.vector_files import Rows

PartName = Literal["train", "val", "test"]


@dataclass(frozen=True, eq=False)
class Images:
    """N images. ``split`` (N,) holds indices into `SPLIT_NAMES`."""

    part: Part
    classes: tuple[str, ...] | None
    split: NDArray[np.int8]
    skipped: tuple[Skipped, ...]
    notes: tuple[str, ...]

    @classmethod
    def find(cls, settings: DataSettings, named: bool, part: PartName) -> "Images":
        """Find all images of a folder that the user has ``named``, or else one part of the data."""
        if named and not is_data_set(settings.name):
            found = load_all(settings)
            return cls(found.images, found.classes, found.split, found.skipped, found.partition.notes)
        dataset = load_dataset(settings, in_memory=False)
        images, notes = getattr(dataset, part), () if dataset.partition is None else dataset.partition.notes
        split = np.full(len(images), SPLIT_NAMES.index(part), np.int8)
        return cls(images, dataset.classes, split, dataset.skipped, notes)

    def name(self, i: int) -> str:
        """Return the id of an image."""
        part = self.part
        return part.store.name(part.row(i)) if isinstance(part, FilePart) else part.ids[i]

    def listing(self) -> bytes:
        """Return a hash of all ids."""
        digest = hashlib.sha256()
        for i in range(len(self.part)):
            digest.update(os.fsencode(self.name(i)) + b"\0")
        return digest.digest()

    def rows(self, kept: Ints) -> Rows:
        """Describe the images ``kept`` for the file."""
        labels, split = None if self.part.labels is None else self.part.labels.numpy()[kept], self.split[kept]
        return Rows(
            len(kept), lambda i: self.name(kept[i]), labels, self.classes, lambda i: SPLIT_NAMES[split[i]]
        )
