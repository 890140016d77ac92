"""Attach to images in Python what came with them, what was given for them, or a table."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from stopgrad.data.sources.blobs import Texts
from stopgrad.data.sources.decoding.formats.dicom import GROUP_TAGS
from stopgrad.data.sources.labels.folder_layout import FEWEST_GROUPS
from stopgrad.data.sources.labels.interpreter import LabelTable, interpret
from stopgrad.data.sources.labels.label_table import read_tables
from stopgrad.data.sources.objects.items import columns_of
from stopgrad.data.sources.objects.labels import (
    Cells,
    class_columns,
    column_of,
    labels_in_columns,
    usual_columns,
    without_lone_mark,
)
from stopgrad.data.sources.objects.store import Listed, Objects
from stopgrad.data.sources.settings import NONE, DataSettings
from stopgrad.data.sources.storage import place_of
from stopgrad.errors import UsageError


@dataclass(frozen=True, eq=False)
class GivenImages:
    """The opened `Images`.

    Attributes:
        table: the object, if it has columns that may hold labels or groups.
        own: the labels that came with its items.
        labels, groups, batches: what the user has given.
    """

    store: Objects | Listed
    table: Any = None
    own: Cells | None = None
    labels: Cells | None = None
    groups: Cells | None = None
    batches: Cells | None = None


def table_about(given: GivenImages, settings: DataSettings) -> LabelTable:
    """Return the labels, groups and batches of the images; `UsageError` if the settings do not fit them."""
    store, table = given.store, LabelTable()
    if settings.labels is None:
        table = _labels(given, settings)
    elif settings.labels != NONE:
        root = store.root if isinstance(store, Listed) else Path()
        table = read_tables(
            [place_of(settings.labels)], root, Texts(map(store.name, range(len(store)))), settings
        )
    batches = given.batches or _named_column(given.table, settings.batch_column)
    for role, cells in (("group", _groups(given, table, settings)), ("batch", batches)):
        if cells is not None and settings.options.one_meaning:
            own = interpret(cells.rows(role), None)
            table.columns[role], table.notes = own.columns[role], table.notes + own.notes
        elif cells is not None:
            table.columns[role] = _as_they_are(cells)
    if settings.group not in (None, NONE, *GROUP_TAGS) and "group" not in table.columns:
        raise UsageError(f"data.group={settings.group}: needs a folder; write sg.Images(images, groups=...)")
    return table


def _labels(given: GivenImages, settings: DataSettings) -> LabelTable:
    cells, notes = given.labels, list[str]()
    if not settings.options.one_meaning:
        first = [column_of(given.table, name) for name in class_columns(given.table)[:1]]
        return _as_in_earlier_runs(cells or given.own or next(iter(first), Cells([])), settings.label_kind)
    cells = given.own if cells is None else cells.as_chosen()
    if cells is None and given.table is not None:
        cells, notes = labels_in_columns(given.table, settings.label)
    if cells is None:
        return LabelTable()
    try:
        table = interpret(without_lone_mark(cells).rows("label"), settings.label_kind)
    except UsageError as error:
        if given.labels is not None or settings.label is not None:
            raise UsageError(f"labels: {error}") from error
        return LabelTable(notes=[f"the labels that came with the images are not used: {error}"])
    table.notes[:0] = notes
    return table


def _groups(given: GivenImages, table: LabelTable, settings: DataSettings) -> Cells | None:
    """Return the groups that were given or named, or else those of a column such as "patient"."""
    if settings.group == NONE or (given.groups is None and "group" in table.columns):
        return None
    if given.groups is not None or settings.group is not None or not settings.options.one_meaning:
        return given.groups or _named_column(given.table, settings.group_column)
    for name in usual_columns(given.table, "group"):
        cells = column_of(given.table, name)
        if name == settings.label or _are_taken_from(given.labels, cells):
            continue
        if len(set(cells.values) - {None}) >= FEWEST_GROUPS:
            return cells
        if settings.labels != NONE:
            table.notes.append(f"the column '{name}' has too few values for groups (see data.group)")
    return None


def _are_taken_from(labels: Cells | None, column: Cells) -> bool:
    """Whether the labels are some or all of the values in a column, which then names no groups."""
    pairs = () if labels is None else zip(labels.values, column.values, strict=True)
    return {label == value for label, value in pairs if label not in (None, -1)} == {True}


def _named_column(table: Any, name: str | None) -> Cells | None:
    return column_of(table, name) if name in columns_of(table) else None


def _as_they_are(cells: Cells) -> dict[int, str]:
    return {row: str(value) for row, value in enumerate(cells.values) if value is not None}


def _as_in_earlier_runs(cells: Cells, kind: str) -> LabelTable:
    """Read labels as ``data.rules`` up to 4 do: every text is a class, and only -1 is none."""
    known, types = _as_they_are(cells), set(map(type, cells.values))
    if str not in types and (float in types if kind == "auto" else kind == "measurements"):
        note = "the labels are measurements, not classes (see data.label_kind)"
        return LabelTable(measurements={row: float(text) for row, text in known.items()}, notes=[note])
    return LabelTable({"label": {row: text for row, text in known.items() if text != "-1"}})
