"""Recognise the images whose labels have shaped a run's encoder, so that no accuracy is measured on them."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

import numpy as np
import torch
from torch import Tensor

from stopgrad.data.sources import Dataset, DataSettings, Part
from stopgrad.data.sources.finding.data_names import is_own
from stopgrad.data.sources.labels.usual_names import composed
from stopgrad.data.sources.splits.partition import Partition
from stopgrad.data.sources.splits.splits_file import Kept
from stopgrad.data.sources.tiles.grid import file_of
from stopgrad.errors import UsageError
from stopgrad.evaluation.probes import LINEAR
from stopgrad.run import Run
from stopgrad.runs.loading import LoadedRun


def recognised(
    ids: Collection[str], loaded: LoadedRun, settings: DataSettings, partition: Partition | None, part: Part
) -> Tensor:
    """Return which images of a part, bool (N,), are among the images ``ids`` of a run.

    ``settings`` and ``partition`` are those of the part. A file that was renamed, or copied to another
    folder, is recognised by its checksum.
    """
    if not ids:
        return torch.zeros(len(part), dtype=torch.bool)
    kept, wanted = Kept.read(loaded.folder.splits), set(map(composed, ids))
    own, names = is_own(loaded.settings.data, kept, settings), list(map(composed, part.ids))
    if own and settings.tile != loaded.settings.data.tile:  # other tiles of the same pixels
        scenes = set(map(file_of, wanted))
        return torch.tensor([file_of(name) in scenes for name in names], dtype=torch.bool)
    found = np.array([own and name in wanted for name in names], bool)
    if kept is not None and partition is not None:
        before = dict(zip(map(composed, kept.ids), kept.checksums.tolist(), strict=True))
        row_of = {composed(partition.store.name(row)): row for row in range(len(partition.store))}
        new = [at for at, name in enumerate(names) if not (own and name in before)]
        rows = np.array([row_of[names[at]] for at in new], np.int64)
        sums = partition.store.checksums(rows, settings.workers)
        found[new] |= np.isin(sums, [before[name] for name in wanted if before.get(name)])
    return torch.from_numpy(found)


def with_their_groups(chosen: Tensor, groups: Tensor | None) -> Tensor:
    """Return the images, bool (N,), that are chosen or share a group with a chosen one."""
    return chosen if groups is None else torch.isin(groups, groups[chosen])


def without_seen(loaded: LoadedRun, settings: DataSettings, dataset: Dataset) -> Dataset:
    """Leave out the test images whose labels the encoder has seen, and the others of their groups.

    Raises:
        UsageError: if no test image is left.
    """
    ids, test = Run(loaded.folder.path).labelled_ids, dataset.test
    seen = with_their_groups(recognised(ids, loaded, settings, dataset.partition, test), test.groups)
    if not seen.any():
        return dataset
    if seen.all():
        raise UsageError(
            f"{loaded.folder.path}: the encoder has seen the labels of all test images or of their groups; "
            "give other labelled images with --labels or --data"
        )
    return replace(dataset, test=test.take(torch.nonzero(~seen)[:, 0]))


def without_few_labels(figures: Mapping[str, Any]) -> dict[str, Any]:
    """Empty the probes with few labels. They mean nothing for an encoder that has seen more."""
    return {**figures, **{name: None for name, (few, _) in LINEAR.items() if few}}
