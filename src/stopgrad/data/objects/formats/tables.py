"""Tables with a point, a box or a polygon in each row. Their columns are found as for the labels of tiles."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain, islice
from pathlib import Path

import numpy as np

from stopgrad._utils.extras import require
from stopgrad.data.labels.shapes.overlay import in_pixels
from stopgrad.data.labels.shapes.positions import (
    MICRONS,
    PIXELS,
    Positions,
    Shape,
    find_positions,
    read_shapes,
)
from stopgrad.data.labels.tables.spreadsheet import LOOKED_AT, Row, read_text, rows_of
from stopgrad.data.labels.tables.table_columns import HEADINGS, OBJECT_IDS, heading
from stopgrad.data.labels.tables.workbook import read_sheets
from stopgrad.data.objects.formats.geojson import geometry_of
from stopgrad.data.objects.outlines import Geometry, Outlines, own_id
from stopgrad.data.objects.scenes import Scenes
from stopgrad.data.tiles._ground import Ground
from stopgrad.data.usual_names import some
from stopgrad.errors import UsageError

SUFFIXES = (".csv", ".tsv", ".xlsx")
_COLUMNS = "give x and y for points; add width and height for boxes, or give xmin, ymin, xmax and ymax"


def read(file: Path, scenes: Scenes, scene: int) -> dict[int, Outlines]:
    """Read the rows about these scenes. A table that is named after its ``scene`` need not name it again."""
    sheets = read_sheets(file)
    rows = iter(next(iter(sheets.values()), [])) if sheets is not None else rows_of(read_text(file)[0])
    header, positions, first = _header(list(islice(rows, LOOKED_AT)))
    places = dict(positions.places)
    if (named := _of_files(header, first, scenes, places.values())) is not None:
        places["file"] = named
    elif scene < 0:
        raise UsageError(f"no column names the images; add a column 'file'; columns: {some(header, 12)}")
    keys = [heading(title) if at not in places.values() else "" for at, title in enumerate(header)]
    places |= {key: keys.index(key) for key in (*OBJECT_IDS, "id", "label") if key in keys}
    lines, cells = _columns(chain(first, rows), header, places)
    owners = np.full(len(lines), scene)
    if named is not None:
        line_of = dict(zip(cells["file"], lines, strict=True))
        row_of = dict(zip(line_of, scenes.rows(list(line_of), list(line_of.values())), strict=True))
        owners = np.array([row_of[name] for name in cells["file"]], np.int64)
    is_placed = [any(own) for own in zip(*(cells[role] for role in positions.places), strict=True)]
    if nameless := [
        line for line, *own in zip(lines, is_placed, cells.get("file", ()), strict=False) if own == [True, ""]
    ]:
        raise UsageError(f"line {nameless[0]}: names no image; repeat the file in each row")
    used = np.flatnonzero((owners >= 0) & np.array(is_placed, bool)).tolist()
    found = defaultdict[int, list[tuple[object, Geometry]]](
        list, {at: [] for at in set(owners.tolist()) if at >= 0}
    )
    if used:
        positions = positions._replace(system=scenes.settings.label_crs or positions.system)
        numbers = {role: [cells[role][at] for at in used] for role in positions.places}
        shapes, _ = read_shapes(positions, numbers, owners[used].tolist(), [lines[at] for at in used], scenes)
        for name, shape in zip(_ids(cells, used, owners), shapes, strict=True):
            own = found[shape.scene]
            own.append((name or len(own) + 1, _geometry(shape, scenes.grounds[shape.scene])))
    return {at: scenes.outlines(at, own) for at, own in found.items()}


def _header(rows: list[Row]) -> tuple[list[str], Positions, list[Row]]:
    """Return the first row that names positions, these, and the other rows. Titles above it are dropped."""
    for at, (_, cells) in enumerate(rows):
        if positions := find_positions({n: (cell, heading(cell)) for n, cell in enumerate(cells)}, False):
            body = [row for row in rows[:at] if len(row[1]) == len(cells) and all(row[1])] + rows[at + 1 :]
            # R leaves out the heading of the row names
            if body and all(len(own) == len(cells) + 1 and own[0].isdecimal() and own[-1] for _, own in body):
                return _header([(0, ["", *cells]), *body])
            return cells, positions, body
    raise UsageError(f"has no headings for positions; {_COLUMNS}")


def _of_files(header: list[str], rows: list[Row], scenes: Scenes, taken: Iterable[int]) -> int | None:
    """Return the column that names the images. Numbers can equal their names by chance."""
    usual, ranked = (*HEADINGS["image"][:-2], "scene", "slide", "field"), []
    for at in set(range(len(header))) - set(taken):
        cells, key = {own[at] for _, own in rows if at < len(own)}, heading(header[at])
        known = list(filter(scenes.names.knows, cells))
        is_usual = key in usual or key.startswith("filename")
        if is_usual or any(map(str.isalpha, "".join(known))):
            ranked.append((len(known), is_usual, -at))
    return -max(ranked)[2] if ranked else None


def _columns(
    rows: Iterator[Row], header: list[str], places: dict[str, int]
) -> tuple[list[int], dict[str, list[str]]]:
    """Return the number of each line, and the cells of some columns."""
    lines, columns, same = [], {role: list[str]() for role in places}, dict[str, str]()
    for line, cells in rows:
        if cells == header:  # of tables that were joined
            continue
        if any(cells[len(header) :]):
            raise UsageError(f"line {line}: more cells than headings; put text with a separator in quotes")
        lines.append(line)
        for role, at in places.items():
            cell = cells[at] if at < len(cells) else ""
            columns[role].append(same.setdefault(cell, cell))  # equal cells share their memory
    return lines, columns


def _ids(cells: dict[str, list[str]], used: list[int], owners: np.ndarray) -> list[str]:
    """Return the user's ids, if a column has one for each object of a scene. scikit-image calls it label."""
    for key in (key for key in (*OBJECT_IDS, "id", "label") if key in cells):
        ids = [own_id(cells[key][at]) for at in used]
        are_distinct = len(set(zip(owners[used].tolist(), ids, strict=True))) == len(ids)
        if (
            all(ids)
            and (key in OBJECT_IDS or are_distinct)
            and (key != "label" or all(map(str.isdecimal, ids)))
        ):
            return ids
    return [""] * len(used)


def _geometry(shape: Shape, ground: Ground) -> Geometry:
    if shape.system == MICRONS and not ground.pixel_size:
        raise UsageError(f"line {shape.line}: is in microns, but its image states no size of its pixels")
    converted = partial(in_pixels, ground, shape.system)
    if not isinstance(shape.geometry, tuple):
        return geometry_of(require("shapely", "geo").transform(shape.geometry, converted).__geo_interface__)
    if shape.system == PIXELS:
        return shape.geometry
    return tuple(np.sort(converted(np.reshape(shape.geometry, (-1, 2))), 0).ravel().tolist())
