"""Divide the images that a source found into a train, a validation and a test part.

If a source has no validation or test part, training images are set aside for it by a fixed permutation: a
tenth of them, but at least 8, or a quarter if that is fewer.
"""

import logging
from array import array
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np
import torch

from stopgrad.data.sources.checks import Checks, Ints, Store
from stopgrad.data.sources.parts import (
    FilePart,
    Part,
    Skipped,
    fixed_permutation,
    held_out_count,
    summarise,
)
from stopgrad.data.sources.settings import DataSettings
from stopgrad.errors import UsageError

log = logging.getLogger(__name__)

#: name of a folder or split -> part
PART_NAMES = {"train": "train", "val": "val", "valid": "val", "validation": "val", "test": "test"}
FEWEST = 8
#: images are kept in memory if all have the same size and at most this many bytes (uint8, all parts)
MEMORY = 2**32

Classes = tuple[str, ...] | None


@dataclass(frozen=True, eq=False)
class Found:
    """The images that a source found.

    ``rows`` are the readable rows of the store for each part, in order. ``group`` (int64) gives the index in
    ``names`` of the label of each row of the store, or -1 without a label.
    """

    store: Store
    checks: Checks
    rows: dict[str, Ints]
    group: Ints
    names: Sequence[str]
    skipped: tuple[Skipped, ...] = ()

    def require(self, part: str, fewest: int) -> None:
        """Raise `UsageError` if a part has fewer than ``fewest`` images."""
        count = len(self.rows[part])
        if count >= fewest:
            return
        what = (
            f"only {count} images to train on, at least {fewest} are needed" if count else "no readable image"
        )
        rest = f"; skipped {summarise(self.skipped)}" if self.skipped else ""
        # give the reason for the first single file
        why = next((f" ({file.path}: {file.reason})" for file in self.skipped if file.count is None), "")
        raise UsageError(f"{self.store.place}: {what}{rest}{why}")

    def classes(self, part: str) -> Classes:
        """Return the labels of a part in order; None if an image has no label, or all have the same."""
        present = np.unique(self.group[self.rows[part]])
        labelled = len(present) >= 2 and present[0] >= 0
        return tuple(self.names[i] for i in present) if labelled else None


def grouped(labels: Iterable[str | None], numbers: bool = False) -> tuple[Ints, list[str]]:
    """Return labels as indices into their sorted names, -1 for None; ``numbers`` sorts integers by value.

    >>> grouped(["10", "9", None], numbers=True)
    (array([ 1,  0, -1]), ['9', '10'])
    """
    seen: dict[str, int] = {}
    found = array("q", (-1 if label is None else seen.setdefault(label, len(seen)) for label in labels))
    by_value = numbers and all(name.isdecimal() for name in seen)
    names = sorted(seen, key=int) if by_value else sorted(seen)
    # position of each group, groups in order of first appearance; the last is for rows without a label
    place = np.empty(len(seen) + 1, np.int64)
    place[[seen[name] for name in names]] = np.arange(len(names))
    place[-1] = -1
    return place[np.array(found, dtype=np.int64)], names


def skipped_rows(store: Store, checks: Checks) -> list[Skipped]:
    """Return the rows that are not readable, sorted by name."""
    return sorted(
        (Skipped(store.name(row), why) for row, why in checks.reasons.items()), key=lambda s: s.path
    )


def split(found: Found, settings: DataSettings) -> tuple[dict[str, Ints], Classes]:
    """Return the rows of each part, and the classes.

    Raises:
        UsageError: if there are fewer than 8 training images.
    """
    found.require("train", FEWEST)
    classes = found.classes("train")
    rows = dict(found.rows)
    for name in ("val", "test"):
        groups = {found.names[i] if i >= 0 else None for i in np.unique(found.group[rows[name]])}
        if classes and not groups <= set(classes):
            log.warning(
                "%s: %s is not labelled like train, so it is not used; some training images replace it",
                found.store.place,
                name,
            )
            rows[name] = rows[name][:0]
    rows = _hold_out(rows)
    rows["train"] = rows["train"][: settings.limit]
    return rows, classes


def _hold_out(rows: dict[str, Ints]) -> dict[str, Ints]:
    train = rows["train"]
    order = fixed_permutation(len(train)).numpy()
    count, start = held_out_count(len(train)), 0
    filled = dict(rows)
    for name in ("val", "test"):
        if not len(rows[name]):
            filled[name] = train[np.sort(order[start : start + count])]
            start += count
    # in random order, since `limit` takes the first ones and paths come sorted by class
    filled["train"] = train[order[start:]]
    return filled


def build_parts(
    found: Found, rows: dict[str, Ints], classes: Classes, settings: DataSettings, in_memory: bool = True
) -> dict[str, Part]:
    """Build the parts: ``in_memory`` if all images have one size and are few, else decoded on access."""
    channels, size = settings.channels or 3, settings.image_size
    number = {name: i for i, name in enumerate(classes or ())}
    # class of each group; the last is for rows without a group
    class_of = torch.tensor([*(number.get(name, -1) for name in found.names), -1])
    files: dict[str, FilePart] = {}
    for name, own in rows.items():
        labels = class_of[torch.from_numpy(found.group[own])] if classes else None
        files[name] = FilePart(found.store, labels, channels, size, torch.from_numpy(own))
    everything = np.concatenate(list(rows.values()))
    heights, widths = found.checks.height[everything], found.checks.width[everything]
    if size:
        height = width = size
    elif (heights == heights[0]).all() and (widths == widths[0]).all():
        height, width = int(heights[0]), int(widths[0])
    else:
        return {**files}
    if not in_memory or len(everything) * channels * height * width > MEMORY:
        return {**files}
    return {name: part.in_memory(height, width, settings.workers) for name, part in files.items()}
