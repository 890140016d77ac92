"""Any folder of images. Its labels, splits and groups come from its subfolders, or from a table."""

import fnmatch
import glob
import re
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextvars import ContextVar
from itertools import chain, compress
from pathlib import Path

import numpy as np

from stopgrad.data.sources.assemble import Found, grouped
from stopgrad.data.sources.blobs import Texts
from stopgrad.data.sources.decoding.channel_names import without_channel
from stopgrad.data.sources.decoding.decode import ADDED_SUFFIXES, printable, suffix_of
from stopgrad.data.sources.decoding.formats.dicom import GROUP_TAGS
from stopgrad.data.sources.finding._band_files import suggested_bands
from stopgrad.data.sources.finding.channel_sets import suggested_channels, with_joined_channels
from stopgrad.data.sources.finding.folder_index import Index, index_folder
from stopgrad.data.sources.labels._batches import batches_in_paths, layout_beside_batches
from stopgrad.data.sources.labels._class_rasters import SUFFIXES as RASTERS
from stopgrad.data.sources.labels._scene_files import label_files
from stopgrad.data.sources.labels._shape_labels import POLYGON
from stopgrad.data.sources.labels.folder_layout import (
    FEWEST_GROUPS,
    Folder,
    Layout,
    mask_files,
    mask_folders,
    stated_layout,
)
from stopgrad.data.sources.labels.label_table import FOUND_BY_ITSELF, LabelTable, read_tables
from stopgrad.data.sources.labels.tile_labels import table_for_tiles
from stopgrad.data.sources.labels.usual_names import composed, counted, some
from stopgrad.data.sources.settings import NONE, DataSettings
from stopgrad.data.sources.skipped import Skipped
from stopgrad.data.sources.splits import legacy_rules
from stopgrad.data.sources.splits.partition import PARTS
from stopgrad.data.sources.storage import Place, exists, place_of, relative
from stopgrad.data.sources.stores import Files, Store
from stopgrad.data.sources.tiles.cutting import cut, suggested_tiles, with_large_scenes
from stopgrad.data.sources.tiles.grid import file_of
from stopgrad.data.sources.tiles.store import Tiles
from stopgrad.errors import UsageError

Images = dict[Folder, dict[str, int]]
"""For each folder, the row of each of its images by name."""
Column = list[str | None]
"""A value, or none, for each row of the index."""
recorded_table = ContextVar[Callable[[Place, Store, DataSettings], LabelTable | None] | None](
    "recorded_table", default=None
)
"""Reads a table whose images are known by their content. The jobs set it, since the record lies above."""
_MASKS = "masks; they are read if data.layout is set"


def find_folder(settings: DataSettings) -> Found:
    """Find the images below ``settings.dir``, and what the folder says about them.

    Raises:
        UsageError: if there is no such folder, or if its table or the settings do not fit it.
    """
    if settings.dir is None:
        raise UsageError("data folder: needs --data-dir, the folder with your images")
    if settings.options.legacy_suffixes:
        return legacy_rules.read_folder(
            index_folder(place_of(settings.dir), settings.workers, every=True), settings.options
        )
    index = index_folder(place_of(settings.dir), settings.workers)
    index = with_joined_channels(with_large_scenes(index) if settings.tile else index, settings)
    images, skipped, notes = _images(
        index, without_label_rasters(settings, settings.labels, index.store.root)
    )
    if settings.layout == "auto":
        layout = layout_beside_batches(images, settings.batch_level)
    else:
        layout = stated_layout(images, settings.layout)
    channel_notes = [] if settings.channel_files else suggested_channels(images)
    rows = np.sort(np.fromiter((row for own in images.values() for row in own.values()), np.int64))
    members = {folder: array("q", images.pop(folder).values()) for folder in list(images)}  # frees the names
    store: Store
    if settings.tile and len(rows):
        tiles, checks, left_out = cut(index, rows, settings)
        grey = rows[index.checks.forms[rows, 0] == 1].tolist()
        notes += suggested_bands(tiles, grey) or channel_notes
        table = _table(index, rows.tolist(), settings, tiles)
        members = {
            one: array("q", chain.from_iterable(map(tiles.rows_of, own))) for one, own in members.items()
        }
        store, rows, skipped = tiles, np.arange(len(tiles)), [*skipped, *left_out]
    else:
        store, checks, table = index.store, index.checks, _table(index, rows.tolist(), settings)
        notes += [*channel_notes, *suggested_tiles(index, rows)]
    notes += [*layout.notes, *table.notes]
    if "label" not in table.columns:
        notes += layout.class_notes
    elif settings.layout == "auto" and not _same_classes(layout, members, table):
        folders, layout.group = {*layout.label.values(), *layout.group.values()}, {}
        if len(folders) >= FEWEST_GROUPS and settings.group is None and "group" not in table.columns:
            notes.append(
                f"the images of folders like {some([min(folders)])}/ may be in several splits; for patients "
                "or clips, add --set data.group=folder"
            )
    if stated := table.columns.get("split"):
        moved = [
            row
            for one, own in layout.split.items()
            if own != "train"
            for row in members[one]
            if stated.get(row) == "train"
        ]
        if moved:
            notes.append(
                f"{counted(len(moved))} in the folders of val or test, but in train by the table, which "
                f"decides: {some(map(store.name, moved))}"
            )
    unread = [path for path in index.tables if path.rpartition("/")[2].lower() not in FOUND_BY_ITSELF]
    if "label" not in table.columns and not layout.label and unread and settings.labels is None:
        notes.append(f"if {some(unread)} has labels, name it with --labels")

    def column(role: str, of_folder: dict[Folder, str]) -> Column:
        values: Column = [None] * len(store)
        for folder, value in of_folder.items() if role == "split" or role not in table.columns else ():
            shown = composed(printable(value))
            for row in members[folder]:
                values[row] = shown
        for row, value in table.columns.get(role, {}).items():
            values[row] = value
        return values

    if settings.group is not None:
        layout.group = {one: "/".join(one) for one in members if one and settings.group == "folder"}
    groups = _by_pattern(store, rows.tolist(), settings, notes) or column("group", layout.group)
    splits = column("split", layout.split)
    of_group = {group: split for group, split in zip(groups, splits, strict=True) if group and split}
    own = (splits[row] or of_group.get(groups[row] or "", "train") for row in rows.tolist())
    part = np.fromiter(map(PARTS.index, own), np.int8)
    label, names = grouped(column("label", layout.label), numbers="label" in table.columns)
    group, group_names = grouped(groups)
    measurements = None
    if table.measurements:
        measurements = np.full(len(store), np.nan)
        measurements[list(table.measurements)] = list(table.measurements.values())
    return Found(
        store, checks, {name: rows[part == number] for number, name in enumerate(PARTS)}, label,
        names, (*index.skipped, *skipped), group if group_names else None, group_names,
        table.rows_without_file, tuple(notes), measurements=measurements,
        polygons=table.columns.get(POLYGON, {}),
        batches=_batches(index, store, rows.tolist(), table, settings),
    )  # fmt: skip


def _batches(
    index: Index, store: Store, rows: list[int], table: LabelTable, settings: DataSettings
) -> dict[int, str]:
    """Return the batches by row. A table of labels may name few images, so metadata.csv is read too."""
    if settings.batch_column is None:
        return batches_in_paths(store, rows, settings)
    batches = table.columns.get("batch", {})
    if settings.labels is None:
        return batches
    tiles = store if isinstance(store, Tiles) else None
    files = rows if tiles is None else sorted(set(tiles.scene.tolist()))
    bare = settings.but(labels=None, image=None, label=None, group=NONE, label_kind="classes")
    return table_of(index.store, index.tables, files, bare, tiles).columns.get("batch", {}) | batches


def _same_classes(layout: Layout, members: Mapping[Folder, Iterable[int]], table: LabelTable) -> bool:
    """Whether the labels of a table are the classes of the folders, perhaps under other names."""
    labels = table.columns["label"]
    pairs = {
        (name, labels[row]) for one, name in layout.label.items() for row in members[one] if row in labels
    }
    return 1 < len(pairs) == len(dict(pairs)) == len({label for _, label in pairs})


def _images(index: Index, settings: DataSettings) -> tuple[Images, list[Skipped], list[str]]:
    """Return the readable images that are neither excluded nor masks, what was left out, and notes."""
    patterns = {text: _matcher(text) for text in settings.exclude}
    excluded, added_formats = dict.fromkeys(patterns, 0), settings.options.added_formats
    by_path: dict[str, dict[str, int]] = defaultdict(dict)
    for row, (path, height) in enumerate(zip(index.store.paths, index.checks.height.tolist(), strict=True)):
        if patterns and (
            hit := next((text for text, one in patterns.items() if one.match(composed(path))), None)
        ):
            excluded[hit] += 1
        elif height > 0 and (added_formats or suffix_of(path) not in ADDED_SUFFIXES):
            above, _, name = path.rpartition("/")
            by_path[above][name] = row
    images = {tuple(path.split("/")) if path else (): own for path, own in by_path.items()}
    skipped = [Skipped(text, "data.exclude", count) for text, count in excluded.items() if count]
    notes = [f"data.exclude: no image is called {text}" for text, count in excluded.items() if not count]
    if settings.layout == "auto":
        tops, masks = set(mask_folders(images)), defaultdict[str, list[str]](list)
        for folder, own in list(images.items()):
            if top := next((folder[:n] for n in range(len(folder) + 1) if folder[:n] in tops), None):
                masks[f"in {top[-1]}/"] += images.pop(folder)
            elif names := sorted(mask_files(own, outputs=settings.options.output_masks)):
                masks[""] += names
                for name in names:
                    del own[name]
        skipped += [
            Skipped(some([where or f"like {own[0]}"]), _MASKS, len(own)) for where, own in masks.items()
        ]
    return images, skipped, notes


def _matcher(pattern: str) -> re.Pattern[str]:
    """Return an expression for the paths in which a file or folder, at any depth, has this pattern."""
    name = composed(pattern).replace("\\", "/").removeprefix("./").strip("/")
    forms = (before + name + after for before in ("", "*/") for after in ("", "/*"))
    return re.compile("|".join(map(fnmatch.translate, forms)), re.IGNORECASE)


def _named(labels: str, root: Place) -> Place:
    """Return the file of labels by its path from here, or else from the folder of the images."""
    named = place_of(labels)
    return root / named if isinstance(named, Path) and not exists(named) and exists(root / named) else named


def without_label_rasters(settings: DataSettings, labels: str | Path | None, root: Place) -> DataSettings:
    """Return settings that do not take the rasters of ``labels`` for scenes, if they lie among these."""
    if not settings.tile or labels in (None, NONE):
        return settings
    rasters = [file for file in label_files(_named(str(labels), root)) if file.suffix.lower() in RASTERS]
    inside = [glob.escape(path) for file in rasters if (path := relative(file, root))]
    return settings.but(exclude=tuple(dict.fromkeys([*settings.exclude, *inside])))


def _table(index: Index, rows: list[int], settings: DataSettings, tiles: Tiles | None = None) -> LabelTable:
    """Match the rows of a table with the images: by content if that is recorded, and otherwise by name."""
    if rows and settings.labels not in (None, NONE) and (read := recorded_table.get()):
        file = _named(str(settings.labels), index.store.root)
        if (table := read(file, index.store if tiles is None else tiles, settings)) is not None:
            return table
    return table_of(index.store, index.tables, rows, settings, tiles)


def table_of(
    store: Files, tables: Sequence[str], rows: list[int], settings: DataSettings, tiles: Tiles | None = None
) -> LabelTable:
    """Read the table that the settings name, or those of the folder's ``tables`` that have a usual name."""
    root = store.root
    if settings.labels is None:
        files = [root / path for path in tables if path.rpartition("/")[2].lower() in FOUND_BY_ITSELF]
    elif settings.labels == NONE:
        files = []
    else:
        files = [_named(settings.labels, root)]
    if not files or not rows:
        group = None if settings.group in GROUP_TAGS else settings.group_column
        if rows and settings.labels != NONE and (name := settings.label or group):
            raise UsageError(f"data: '{name}' names a column, but there is no table; add --labels FILE")
        return LabelTable()
    paths = Texts(compress(store.paths, np.isin(np.arange(len(store)), rows)))
    if channels := settings.channel_files:  # a row may name any channel, or the image as a whole
        names = (
            name for path in paths for name in (*settings.files_of(path), without_channel(path, channels))
        )
        paths, rows = Texts(names), np.repeat(rows, len(channels) + 1).tolist()
    if tiles is None:
        return read_tables(files, root, paths, settings, rows)
    return table_for_tiles(files, tiles, paths, rows, settings)


def _by_pattern(store: Store, rows: Iterable[int], settings: DataSettings, notes: list[str]) -> Column | None:
    """Return the groups that ``data.group`` finds in the paths, if it is a regular expression."""
    if (pattern := settings.group_pattern) is None:
        return None
    groups: Column = [None] * len(store)
    without = []
    for row in rows:
        if match := pattern.search(name := composed(file_of(store.name(row)))):
            groups[row] = "/".join(match.groups(""))
        else:
            without.append(name)
    if without and not any(groups):
        raise UsageError(f"data.group={settings.group}: matches no path, such as {some(without[:1])}")
    if without:
        notes.append(f"data.group does not match {counted(len(without))}: {some(without)}")
    return groups
