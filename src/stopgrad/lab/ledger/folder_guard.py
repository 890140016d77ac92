"""The claims read folders by older rules than `stopgrad pretrain`. This finds where that goes wrong."""

from pathlib import Path

import numpy as np

from stopgrad.data.finding.folder import LEFT_AS_MASKS
from stopgrad.data.sources import AllImages, DataSettings, Survey, load_all
from stopgrad.data.usual_names import composed, counted, some
from stopgrad.errors import UsageError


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
        UsageError: if the claims would have other classes, train on masks, or miss groups or splits.
    """
    settings = DataSettings(name="folder", dir=folder, labels="none")
    try:
        today = load_all(settings)
    except UsageError:  # there is nothing to compare with
        return
    advice = (
        f"give them only folders of classes, alone or in train/ and test/ (--set data.rules={rules} goes on)"
    )
    if strangers := {composed(name) for name in claims.classes or ()} - set(today.classes or ()):
        fault = f"take {some(sorted(strangers))} for classes"
    elif masks := _masks(today):
        fault = f"train on {masks}"
    elif today.partition.groups or set(today.partition.given) - set(claims.read["given"]):
        fault = "ignore the folder's own groups and splits"
    else:
        return
    raise UsageError(f"--data-dir {folder}: the claims would {fault}; {advice}")


def _masks(found: AllImages) -> str:
    """Return words for the files that were left out as masks; empty if there are none."""
    masks = [skipped for skipped in found.skipped if skipped.reason == LEFT_AS_MASKS]
    count = sum(skipped.count or 1 for skipped in masks)
    return f"{counted(count, 'mask')} ({some([skipped.path for skipped in masks])})" if count else ""
