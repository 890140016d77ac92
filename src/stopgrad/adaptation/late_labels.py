"""Read labels that arrive after a run has ended, and decide which of them a new head may see.

Shapes: N images of the folder.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components
from torch import Tensor

from stopgrad.data.sources import AllImages, DataSettings, load_all
from stopgrad.data.sources.decoding.formats.dicom import GROUP_TAGS
from stopgrad.data.sources.finding.data_names import folder_of
from stopgrad.data.sources.settings import NONE
from stopgrad.data.sources.splits.holdout import TEST, TRAIN, UNUSED, VAL
from stopgrad.data.sources.splits.splits_file import Kept, following
from stopgrad.errors import ReadFailure, UsageError
from stopgrad.files import json_lines, write_text
from stopgrad.run import Run
from stopgrad.runs.images import with_changes
from stopgrad.runs.loading import LoadedRun
from stopgrad.runs.seen_labels import recognised, with_their_groups


@dataclass(frozen=True, eq=False)
class LateLabels:
    """All images with their ``labels`` (N,) or -1, their ``groups``, and which are ``held`` out."""

    settings: DataSettings
    found: AllImages
    labels: Tensor
    groups: Tensor | None
    held: Tensor

    @classmethod
    def read(cls, loaded: LoadedRun, before: DataSettings, changes: Mapping[str, Any]) -> "LateLabels":
        """Read the folder of ``before`` with ``changes``, which name the table. The run's groups still hold.

        Raises:
            UsageError: if the images are no folder, or the table does not give two classes to learn from.
        """
        if (place := folder_of(before)) is None or not place.is_dir():
            raise UsageError(f"refit: {before.name} is not a folder; name the images with --data FOLDER")
        with following(None):
            settings, found = _with_table(before, changes)
            earlier = None if "group" in changes else _earlier_groups(loaded, before, found)
        if (labels := found.images.labels) is None:
            why = f" ({'; '.join(found.partition.notes)})" if found.partition.notes else ""
            raise UsageError(f"{settings.labels}: gives no image a class{why}")
        groups = _joined(earlier, found.images.groups)
        late = cls(settings, found, labels, groups, _held_out(loaded, settings, found, groups))
        late.taught(labels >= 0)
        return late

    def taught(self, readable: Tensor) -> Tensor:
        """Return the rows that the head learns from; `UsageError` unless they have two classes."""
        known = readable & (self.labels >= 0)
        rows = torch.nonzero(known & ~self.held)[:, 0]
        if (classes := len(self.labels[rows].unique())) < 2:
            where = " outside the test part" if (known & self.held).any() else ""
            raise UsageError(
                f"{self.settings.labels}: refit needs labelled images of two classes, and finds {classes}"
                f"{where}; label more images"
            )
        return rows

    def save(self, file: Path) -> DataSettings:
        """Write labels, groups and the test part as a table, and return the settings that read it."""
        names = [*(self.found.classes or ()), ""]
        columns = {"id": self.found.images.ids, "label": [names[label] for label in self.labels.tolist()]}
        if self.held.any():
            columns["split"] = ["test" if held else "" for held in self.held.tolist()]
        if self.groups is not None:
            columns["group"] = list(map(str, self.groups.tolist()))
        rows = (dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True))
        write_text(file, "".join(json.dumps(row) + "\n" for row in rows))
        return _without_columns(self.settings).but(labels=str(file))


def _with_table(before: DataSettings, changes: Mapping[str, Any]) -> tuple[DataSettings, AllImages]:
    """Read the new table. It need not have the columns that the run has named for an earlier one."""
    before = DataSettings(
        **before.model_dump(exclude={"fit", "image_size", "limit", "rules"})
    )  # all, and whole
    if before != _without_columns(before):
        with suppress(UsageError):
            settings = with_changes(before, changes)
            return settings, load_all(settings)
    settings = with_changes(_without_columns(before), changes)
    return settings, load_all(settings)


def _without_columns(settings: DataSettings) -> DataSettings:
    named = settings.group_column is not None and settings.group not in GROUP_TAGS
    return settings.but(image=None, label=None, group=None if named else settings.group)


def _earlier_groups(loaded: LoadedRun, before: DataSettings, found: AllImages) -> Tensor | None:
    """Return the groups (N,) that the images had without the new table."""
    if not (Run(loaded.folder.path).summary.get("read") or {}).get("groups"):
        return None
    try:
        images = load_all(before).images
    except ReadFailure:
        raise
    except UsageError as error:
        if found.images.groups is not None:
            return None
        raise UsageError(
            f"refit: the run's groups cannot be read; give the new table a column of groups, or add "
            f"--set data.group={NONE}. {error}"
        ) from error
    if images.groups is None:
        return None
    group_of = dict(zip(images.ids, images.groups.tolist(), strict=True))
    return torch.tensor([group_of.get(name, -1 - row) for row, name in enumerate(found.images.ids)])


def _joined(first: Tensor | None, second: Tensor | None) -> Tensor | None:
    """Return groups (N,) that keep together whatever one of two groupings does."""
    if first is None or second is None:
        return second if first is None else first.unique(return_inverse=True)[1]
    count = len(first)
    left, right = (groups.unique(return_inverse=True)[1].numpy() for groups in (first, second))
    links = coo_array((np.ones(count), (left, count + right)), shape=(2 * count, 2 * count))
    return torch.from_numpy(connected_components(links, directed=False)[1][left]).long()


def _held_out(loaded: LoadedRun, settings: DataSettings, found: AllImages, groups: Tensor | None) -> Tensor:
    """Return the test images, bool (N,), that the user names or the run has used. None are drawn."""
    run, kept = Run(loaded.folder.path), Kept.read(loaded.folder.splits)

    def were_in(*parts: int) -> set[str]:
        return set() if kept is None else {kept.ids[at] for at in np.flatnonzero(np.isin(kept.split, parts))}

    tested = set()
    if run.folder.label_table.is_file():  # unlike the splits, it also has the test images without a label
        rows, _ = json_lines(run.folder.label_table.read_text(encoding="utf-8"))
        tested = {row["id"] for row in rows if row.get("split") == "test"}
    elif kept is not None and (run.summary.get("knn") is not None or "test" in kept.given):
        tested = were_in(TEST)
    where = loaded, settings, found.partition, found.images
    held = recognised(tested, *where)
    if groups is not None and held.any():  # a test part that was drawn without these groups may touch all
        held &= ~with_their_groups(recognised(were_in(TRAIN, VAL), *where), groups)
    if "test" in found.partition.given:
        held |= torch.from_numpy(found.split == TEST)
    assert found.images.labels is not None
    held |= torch.from_numpy(found.split == UNUSED) & (found.images.labels >= 0)  # train lacks their class
    return with_their_groups(held, groups)
