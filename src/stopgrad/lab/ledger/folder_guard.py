"""The claims read folders by older rules than `stopgrad pretrain`. This finds where that goes wrong."""

from pathlib import Path

import numpy as np

from stopgrad._utils.progress import warn
from stopgrad.data.finding.folder import LEFT_AS_MASKS
from stopgrad.data.sources import AllImages, DataSettings, Survey, load_all
from stopgrad.data.usual_names import UNLABELLED, composed, core, counted, some, splits_among
from stopgrad.errors import UsageError

FEW_MASKS = 0.05
"""Below this share of the images, files that are named like masks may well be pictures: bottle_label.png."""


def has_own_splits(today: DataSettings, claims: Survey) -> bool:
    """Whether a folder has groups or splits that the claims would miss; `UsageError` for a wrong table."""
    own, of_folders = load_all(today), load_all(today.but(labels="none"))
    assert own.found is not None
    assert of_folders.found is not None
    by_table = not all(map(np.array_equal, own.found.rows.values(), of_folders.found.rows.values()))
    return bool(by_table or own.partition.groups or set(own.partition.given) - set(claims.read["given"]))


def check_reading(folder: Path, claims: Survey, rules: int) -> None:
    """Compare what the claims have found by their ``rules`` with what the subfolders mean today.

    Raises:
        UsageError: if the claims would have other classes, or train on masks.
    """
    settings = DataSettings(name="folder", dir=folder, labels="none")
    try:
        today = load_all(settings)
    except UsageError:  # there is nothing to compare with
        return
    doubts = []
    advice = (
        f"give them only folders of classes, alone or in train/ and test/ (--set data.rules={rules} goes on)"
    )
    if strangers := {composed(name) for name in claims.classes or ()} - set(today.classes or ()):
        names = some(sorted(strangers))
        if today.classes or splits_among(strangers) or any(core(name) in UNLABELLED for name in strangers):
            raise UsageError(f"--data-dir {folder}: the claims would take {names} for classes; {advice}")
        doubts.append(f"take {names} for classes")
    count, masks = _masks(today)
    if count > FEW_MASKS * len(today.images):
        raise UsageError(f"--data-dir {folder}: the claims would train on {masks}; {advice}")
    if count:
        doubts.append(f"train on what looks like {masks}")
    if today.partition.groups or set(today.partition.given) - set(claims.read["given"]):
        doubts.append("draw their own splits here, as for the stored trials, which can raise all accuracies")
    for doubt in doubts:
        warn(f"--data-dir {folder}: the claims {doubt}")


def _masks(found: AllImages) -> tuple[int, str]:
    """Return the number of files that were left out as masks, and words for them."""
    masks = [skipped for skipped in found.skipped if skipped.reason == LEFT_AS_MASKS]
    count = sum(skipped.count or 1 for skipped in masks)
    return count, f"{counted(count, 'mask')} ({some([skipped.path for skipped in masks])})"
