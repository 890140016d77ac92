"""What ``--data`` names: a folder or a data set, the images of a run or others."""

import glob
import logging
import os
from pathlib import Path

from stopgrad.data.sources import DATASETS, is_data_set
from stopgrad.data.sources.finding.folder_index import has_images
from stopgrad.data.sources.settings import DataSettings
from stopgrad.data.sources.splits.splits_file import Kept

log = logging.getLogger(__name__)


def data_name(data: str | Path, data_dir: str | Path | None = None) -> str:
    """Return ``data.name`` for what a user gave. A folder of images wins over a data set of the same name."""
    name = str(data)
    if name.endswith(":") and name[:-1] in DATASETS:
        return name[:-1]
    if data_dir is not None or not is_data_set(name) or not has_images(Path(name)):
        return name
    if isinstance(data, str):
        log.warning(
            "--data %s: reading the folder ./%s; for the data set, write --data %s:", name, name, name
        )
    return f"./{name}"


def folder_of(data: DataSettings) -> Path | None:
    """Return the absolute path of the folder of images that settings name; None for other sources."""
    kind, _, place = data.name.partition(":")
    path = data.name if kind not in DATASETS else (place or data.dir) if kind == "folder" else None
    return None if path is None else Path(os.path.realpath(os.path.expanduser(path)))


def moved(before: DataSettings, now: DataSettings) -> DataSettings:
    """Return the settings of a run with the places of ``now``, if these name the same kind of source.

    A table that lay in the folder, or beside it, has moved with it.
    """
    old, new = folder_of(before), folder_of(now)
    kind, _, place = now.name.partition(":")
    on_hub = kind == "hf" and not glob.glob(place or str(now.dir))
    if (old is None or new is None) and (on_hub or kind != before.name.partition(":")[0]):
        return before
    labels = before.labels and (now.labels or before.labels)
    if old and new and labels and labels == before.labels and not os.path.exists(os.path.expanduser(labels)):
        table = Path(os.path.realpath(os.path.expanduser(labels)))
        for then, here in ((old, new), (old.parent, new.parent)):
            if table.is_relative_to(then) and os.path.isfile(path := here / table.relative_to(then)):
                labels = str(path)
                break
    return before.but(name=now.name, dir=now.dir if now.name in DATASETS else None, labels=labels)


def is_own(own: DataSettings, kept: Kept | None, asked: DataSettings) -> bool:
    """Whether ``asked`` names the images of a run with the settings ``own``, also in a new place."""
    if (folder := folder_of(asked)) is None:
        return all(getattr(own, key) == getattr(asked, key) for key in ("name", "dir", "subset", "split"))
    return folder == folder_of(own) or (kept is not None and kept.lies_in(folder, own))
