"""The label and the split of every image of a source."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.decoding.range_losses import RangeLosses
from stopgrad.data.files.caches.file_checks import Ints
from stopgrad.data.files.stores import Store

PARTS = ("train", "val", "test")
UNUSED = "unused"
"""The split of images that are held out, but cannot be evaluated, because they have no known label."""
SPLIT_NAMES = (*PARTS, UNUSED)


@dataclass(frozen=True, eq=False)
class Partition:
    """Which image is in which split, with which label. Every command reads its data through this.

    Attributes:
        store: the images.
        rows: rows of the store for each of `SPLIT_NAMES`, in the order of their use.
        label: int64 for each row of the store: its index in ``names``, or -1 without a label.
        names: all labels, beginning with those of the training images.
        classes: the labels of the training images; None if no accuracy can be measured.
        given: the held-out parts that the source names itself. The others are drawn.
        groups: number of groups, 0 if there are none.
        rows_without_file: rows of a table of labels that name no image.
        notes: what was guessed or left out, one line each.
        reading_notes: of `load_all`, the notes that are not about dividing the images.
        pixels: bands, number types and range, in one line.
        measurements: for each row of the store its value or NaN, if a table has these instead of classes.
        losses: what the range takes from the images, if there is one.
        oblong: how many images are longer than 4 to 3, and their mean share outside the middle square.
        square: whether all images are square.
        batches: the lab or plate by row of the store, see ``data.batch``.
    """

    store: Store
    rows: dict[str, Ints]
    label: Ints
    names: Sequence[str]
    classes: tuple[str, ...] | None
    given: tuple[str, ...] = ()
    groups: int = 0
    rows_without_file: int = 0
    notes: tuple[str, ...] = ()
    pixels: str = ""
    measurements: NDArray[np.float64] | None = None
    losses: RangeLosses | None = None
    oblong: tuple[int, float] = (0, 0.0)
    reading_notes: tuple[str, ...] = ()
    square: bool = False
    batches: Mapping[int, str] = field(default_factory=dict)

    @property
    def notes_so_far(self) -> list[str]:
        """``notes``, and those on the images that were clipped or flattened up to now."""
        return [*self.notes, *(self.losses.notes() if self.losses else ())]

    @property
    def split(self) -> NDArray[np.int8]:
        """For each row of the store its index in `SPLIT_NAMES`, or -1 if it was skipped."""
        return split_by_row(self.rows, len(self.store))

    def used(self, limit: int | None) -> dict[str, Ints]:
        """Return the rows of the three parts, with at most ``limit`` training images."""
        return {name: self.rows[name][: limit if name == "train" else None] for name in PARTS}

    def to_dict(self) -> dict[str, Any]:
        """Return the numbers of images by split and by class, and the notes, for JSON."""
        counts = {
            part: np.bincount(self.label[self.rows[part]] + 1, minlength=len(self.names) + 1).tolist()
            for part in PARTS
        }
        return {
            "splits": {name: len(rows) for name, rows in self.rows.items()},
            "given": list(self.given),
            "classes": {
                name: {part: counts[part][number] for part in PARTS}
                for number, name in enumerate(self.classes or (), 1)
            },
            "unlabelled": sum(counts[part][0] for part in PARTS),
            "groups": self.groups,
            "rows_without_file": self.rows_without_file,
            "pixels": self.pixels,
            "oblong": list(self.oblong),
            "notes": self.notes_so_far,
        }


def split_by_row(rows: dict[str, Ints], count: int) -> NDArray[np.int8]:
    """Return for each of ``count`` rows its index in `SPLIT_NAMES`, or -1 if it is in none of ``rows``."""
    split = np.full(count, -1, np.int8)
    for name, own in rows.items():
        split[own] = SPLIT_NAMES.index(name)
    return split
