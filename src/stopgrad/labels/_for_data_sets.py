"""Let `adapt`, `pretrain`, `probe` and `embed` read a table as the record does: by the images' content."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from stopgrad.data.sources import DataSettings
from stopgrad.data.sources.finding.folder import recorded_table
from stopgrad.data.sources.labels._shape_labels import POLYGON
from stopgrad.data.sources.labels.label_table import LabelTable
from stopgrad.data.sources.splits.splits_file import followed, following
from stopgrad.data.sources.storage import Place, place_of
from stopgrad.data.sources.stores import Store
from stopgrad.data.sources.tracking.content import Contents
from stopgrad.data.sources.tracking.history import files_in, folder_beside
from stopgrad.data.sources.tracking.table import Said, Scope, Table
from stopgrad.labels.folder import Folder
from stopgrad.stored.run import RunFolder


@contextmanager
def labels_by_content(run: RunFolder | None = None) -> Iterator[None]:
    """Context in which data sets use the history of their table, and what a ``run`` knows of its images."""
    token = recorded_table.set(partial(_read, run))
    try:
        yield
    finally:
        recorded_table.reset(token)


def _read(run: RunFolder | None, place: Place, store: Store, settings: DataSettings) -> LabelTable | None:
    """Return what a table says about the rows of a store; None if its names alone tell the same."""
    if not isinstance(place, Path) or not place.is_file():
        return None
    hidden = folder_beside(place)
    has_history = any(file.is_file() for file in files_in(hidden))
    own = run is not None and followed.get()[0] is not None
    if not has_history and not own:
        return None
    run = run or RunFolder(hidden)  # no run is there, so only the history counts
    with following(None):  # the run's splits do not fit the folder without its table
        images = Folder.find(settings, has_table=True).images
    contents = Contents(images.part, place_of(str(settings.dir)), run.splits)
    scope = Scope(contents, run, own, images.classes or (), writing=False)
    said = Table(place, scope, settings, tracked=has_history).read()
    has_answers = has_history and said.sheet is not None
    if not (has_answers or said.placed.moved or said.placed.replaced):
        return None
    return _by_row(said, contents, store)


def _by_row(said: Said, contents: Contents, store: Store) -> LabelTable:
    row_of = {store.name(row): row for row in range(len(store))}
    # in doubt, an image that was changed is still that patient's, and in that split
    lines = {line.name: line._replace(label="", value=None) for line in said.placed.replaced}
    lines |= {contents.ids[row]: line for row, line in said.lines.items()}
    table = LabelTable(rows_without_file=said.without_file, notes=said.notes, title=said.question)
    if said.classes or any(line.label for line in said.placed.replaced):
        table.columns["label"] = {}  # subfolders do not stand in for these
    for name, line in lines.items():
        if (row := row_of.get(name)) is None:
            continue
        cells = {"group": line.group, "split": line.split, POLYGON: line.polygon}
        if line.value is None:
            cells["label"] = line.label
        else:
            table.measurements[row] = line.value
        for role, cell in cells.items():
            if cell:
                table.columns.setdefault(role, {})[row] = cell
    return table
