"""For which images, objects and columns a project's answers were given."""

from pathlib import Path

from stopgrad.data.finding.data_names import folder_of
from stopgrad.data.sources import DataSettings
from stopgrad.labels.tracking.history import store_in
from stopgrad.labels.tracking.table import Table
from stopgrad.stored.links import Link, real
from stopgrad.stored.project import INPUTS, Changes, folder_beside

_READING = {"layout", "tile", "group", "batch", "label_kind"}


def inputs_of(table: Table, settings: DataSettings) -> Changes:
    """Return the entries that a store lacks. Places are relative to the table, so a project can move."""
    places = {
        "images": folder_of(settings),
        "objects": settings.objects and Path(settings.objects).expanduser(),
    }
    now = {name: _way(place, table.folder) for name, place in places.items() if isinstance(place, Path)}
    entries = {**now, "settings": settings.model_dump(mode="json", include=_READING)}
    new = {name: value for name, value in entries.items() if table.store.now(INPUTS).get(name) != value}
    return {INPUTS: new} if new else {}


def newer_objects(table: Path, settings: DataSettings) -> Path | None:
    """Return the objects that a project has gone on with, if it has left those of the settings for them.

    So all runs that share the table follow a new segmentation, whichever of them it was named to.
    """
    (store := store_in(folder := folder_beside(table))).refresh()
    images, own = folder_of(settings), _way(Path(str(settings.objects)).expanduser(), folder)
    if not isinstance(images, Path) or store.now(INPUTS).get("images") != _way(images, folder):
        return None
    used = [way for one in store.revisions if (way := one.changes.get(INPUTS, {}).get("objects"))]
    is_left = own in used and own != used[-1]
    return place if is_left and (place := real(folder / used[-1])).exists() else None


def _way(place: Path, folder: Path) -> str:
    link = Link.to(place, folder)
    return link.near or link.whole
