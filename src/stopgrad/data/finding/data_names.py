"""What ``--data`` names: a folder or a data set, the images of a run or others."""

import glob
import logging
import os
from contextlib import suppress
from pathlib import Path

from stopgrad._utils.paths import is_url, refuse_credentials
from stopgrad.data.files.storage import Place, exists, place_of, relative, resolved
from stopgrad.data.finding.folder_index import has_images
from stopgrad.data.settings import DataSettings
from stopgrad.data.sources import DATASETS, is_data_set
from stopgrad.data.sources.in_memory import PYTHON
from stopgrad.data.splits.splits_file import Kept
from stopgrad.errors import MissingExtra, ReadFailure

log = logging.getLogger(__name__)


def data_name(data: str | Path, data_dir: str | Path | None = None) -> str:
    """Return ``data.name`` for what a user gave. A folder of images wins over a data set of the same name."""
    name = str(data)
    refuse_credentials(name)
    refuse_credentials(data_dir)
    if is_url(name) and not is_data_set(name):
        return str(place_of(name))
    if name.endswith(":") and name[:-1] in DATASETS:
        return name[:-1]
    if data_dir is not None or not is_data_set(name) or not has_images(Path(name)):
        return name
    if isinstance(data, str):
        log.warning(
            "--data %s: reading the folder ./%s; for the data set, write --data %s:", name, name, name
        )
    return f"./{name}"


def folder_of(data: DataSettings) -> Place | None:
    """Return the absolute path or URL of the folder of images that settings name; else None."""
    kind, _, place = data.name.partition(":")
    path = data.name if kind not in DATASETS else (place or data.dir) if kind == "folder" else None
    return None if path is None else resolved(place_of(path))


def path_of(data: DataSettings) -> str | None:
    """Return the local path that settings name, as it was typed: of a folder, or of a data set's files."""
    kind, _, place = data.name.partition(":")
    path = data.name if kind not in DATASETS else place or data.dir
    return None if path is None or kind == PYTHON or is_url(path) else str(path)


def with_path(data: DataSettings, path: str) -> DataSettings:
    """Return the settings with another `path_of`."""
    kind, _, place = data.name.partition(":")
    if kind not in DATASETS:
        return data.but(name=path)
    return data.but(name=f"{kind}:{path}") if place else data.but(dir=Path(path))


def moved(before: DataSettings, now: DataSettings) -> DataSettings:
    """Return the settings of a run with the places of ``now``, if these name the same kind of source.

    A table that lay in the folder, or beside it, has moved with it.
    """
    old, new = folder_of(before), folder_of(now)
    kind, _, named = now.name.partition(":")
    on_hub = kind == "hf" and not glob.glob(named or str(now.dir))
    if (old is None or new is None) and (on_hub or kind != before.name.partition(":")[0]):
        return before
    labels = before.labels and (now.labels or before.labels)
    if old and new and old != new and labels and labels == before.labels:
        labels = _moved_table(resolved(place_of(labels)), old, new) or labels
    place, objects = now.dir if now.name in DATASETS else None, before.objects
    if objects and isinstance(old, Path) and isinstance(new, Path) and old != new:
        objects = moved_objects(os.path.realpath(objects), old, new) or objects
    return before.but(name=now.name, dir=place, labels=labels, objects=objects, opened=now.opened)


def moved_objects(objects: str, old: str | Path, new: Path) -> str | None:
    """Return the objects that lie in or beside the images' ``new`` folder as they did at the ``old`` one."""
    with suppress(ValueError):  # another drive
        if os.path.exists(place := os.path.normpath(new / os.path.relpath(objects, old))):
            return place
    return None


def _moved_table(table: Place, old: Place, new: Place) -> str | None:
    """Return the new place of a table that is gone, if it has moved with its folder."""
    with suppress(ReadFailure, MissingExtra):  # a copy of a bucket also works without access to it
        if exists(table):
            return None
    for then, here in ((old, new), (old.parent, new.parent)):
        if (below := relative(table, then)) and exists(here / below):
            return str(here / below)
    return None


def is_own(own: DataSettings, kept: Kept | None, asked: DataSettings) -> bool:
    """Whether ``asked`` names the images of a run with the settings ``own``, also in a new place."""
    if (folder := folder_of(asked)) is None:
        return _data_set(own) == _data_set(asked)
    return folder == folder_of(own) or (kept is not None and kept.lies_in(folder, own))


def _data_set(data: DataSettings) -> tuple[object, ...]:
    """Return what tells a data set from others, however its path is typed."""
    if (path := path_of(data)) is not None:
        data = with_path(data, str(resolved(path)))
    return data.name, data.dir, data.subset, data.split
