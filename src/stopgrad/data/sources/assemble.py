"""What a source has found, and the parts of a data set that are built from it."""

from array import array
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

import numpy as np
import torch

from stopgrad.data.sources.checks import Checks, Ints, Store
from stopgrad.data.sources.contents import Contents, settle
from stopgrad.data.sources.parts import (
    FilePart,
    Part,
    Skipped,
    summarise,
)
from stopgrad.data.sources.settings import DataSettings
from stopgrad.errors import UsageError

#: name of a folder or split -> part
PART_NAMES = {"train": "train", "val": "val", "valid": "val", "validation": "val", "test": "test"}
FEWEST = 8
#: images are kept in memory if all have the same size and at most this many bytes (uint8, all parts)
MEMORY = 2**32
#: the same in version 0.1. Its runs depend on it, because images in memory get another mean and std.
FIRST_MEMORY = 2**30

Classes = tuple[str, ...] | None


@dataclass(frozen=True, eq=False)
class Found:
    """The images that a source found.

    ``rows`` are the readable rows of the store for each part, in order. ``label`` (int64) gives the index in
    ``names`` of the label of each row of the store, or -1 without a label. ``group`` and ``group_names``
    do the same for groups, such as patients. For the next two fields see `Partition`.
    """

    store: Store
    checks: Checks
    rows: dict[str, Ints]
    label: Ints
    names: Sequence[str]
    skipped: tuple[Skipped, ...] = ()
    group: Ints | None = None
    group_names: Sequence[str] = ()
    rows_without_file: int = 0
    notes: tuple[str, ...] = ()
    contents: Contents = field(default_factory=Contents)

    def settled(self, settings: DataSettings) -> "Found":
        """Decide how the images are read, see `settle`, and skip those that cannot be read so."""
        contents = settle(self.store, self.checks, np.concatenate(list(self.rows.values())), settings)
        unfit = [Skipped(self.store.name(row), reason) for row, reason in sorted(contents.unfit.items())]
        return replace(
            self,
            rows={name: own[~np.isin(own, list(contents.unfit))] for name, own in self.rows.items()},
            skipped=(*self.skipped, *unfit),
            notes=(*self.notes, *contents.warnings),
            contents=contents,
        )

    def require(self, part: str, fewest: int) -> None:
        """Raise `UsageError` if a part has fewer than ``fewest`` images."""
        count = len(self.rows[part])
        if count >= fewest:
            return
        what = (
            f"only {count} images to train on, at least {fewest} are needed" if count else "no readable image"
        )
        if held := sum(map(len, self.rows.values())) - count:
            what = (
                f"only {count} images to train on, at least {fewest} are needed; {held:,} more are in val "
                "or test (data.layout says whether folders are splits)"
            )
        rest = f"; skipped {summarise(self.skipped)}" if self.skipped else ""
        # give the reason for the first single file
        why = next((f" ({file.path}: {file.reason})" for file in self.skipped if file.count is None), "")
        raise UsageError(f"{self.store.place}: {what}{rest}{why}")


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


def build_parts(
    found: Found, rows: dict[str, Ints], label: Ints | None, settings: DataSettings, in_memory: bool = True
) -> dict[str, Part]:
    """Build the parts: ``in_memory`` if all images have one size and are few, else decoded on access.

    ``label`` has the class of each row of the store.
    """
    channels, size, first = settings.count, settings.image_size, settings.rules == 1
    files: dict[str, FilePart] = {}
    for name, own in rows.items():
        labels = None if label is None else torch.from_numpy(label[own])
        files[name] = FilePart(
            found.store,
            labels,
            settings.reading,
            size,
            torch.from_numpy(own),
            legacy_resize=first,
            workers=settings.workers,
        )
    everything = np.concatenate(list(rows.values()))
    heights, widths = found.checks.height[everything], found.checks.width[everything]
    if size:
        height = width = size
    elif (heights == heights[0]).all() and (widths == widths[0]).all():
        height, width = int(heights[0]), int(widths[0])
    else:
        return {**files}
    if not in_memory or len(everything) * channels * height * width > (FIRST_MEMORY if first else MEMORY):
        return {**files}
    return {name: part.in_memory(height, width, settings.workers) for name, part in files.items()}
