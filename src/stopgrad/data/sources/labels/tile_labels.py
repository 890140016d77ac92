"""Tables of labels for tiles. A row names a tile, or a scene and with it all its tiles."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain
from typing import TypeVar

import numpy as np

from stopgrad.data.sources.blobs import Texts
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.labels.label_table import LabelTable
from stopgrad.data.sources.tiles.grid import own_start, tile_name
from stopgrad.data.sources.tiles.store import Tiles

Value = TypeVar("Value")


def table_for_tiles(
    read: Callable[[Texts, Sequence[int], Ints], LabelTable],
    tiles: Tiles,
    paths: Texts,
    scenes: Sequence[int],
) -> LabelTable:
    """Return what tables say about each tile. The row of a tile overrules that of its scene.

    Args:
        read: reads the tables, given names, a number for the image of each, and where the tiles end.
        tiles: the tiles.
        paths: the names of the scenes.
        scenes: for each of these names, its row among the files.
    """
    count = len(tiles)  # scenes get the numbers after those of the tiles
    edges = dict(_edges(tiles))
    names = Texts(chain(map(tiles.name, range(count)), edges.values(), paths))
    ends = np.minimum(np.stack([tiles.x, tiles.y], 1) + tiles.size, tiles.sides[tiles.scene, ::-1])
    table = read(names, [*range(count), *edges, *(count + scene for scene in scenes)], ends)

    def by_tile(values: Mapping[int, Value]) -> dict[int, Value]:
        of_scenes = {number - count: value for number, value in values.items() if number >= count}
        inherited = {row: value for scene, value in of_scenes.items() for row in tiles.rows_of(scene)}
        return inherited | {row: value for row, value in values.items() if row < count}

    if any(number >= count for number in chain(table.columns.get("label", ()), table.measurements)):
        table.notes.append("the label of a scene is given to all its tiles")
    table.columns = {role: by_tile(values) for role, values in table.columns.items()}
    table.measurements = by_tile(table.measurements)
    return table


def _edges(tiles: Tiles) -> Iterator[tuple[int, str]]:
    """Yield the tiles that were moved back from an edge, named by their place in the regular grid."""
    size = tiles.size
    for row in (tiles.x % size + tiles.y % size).nonzero()[0].tolist():
        x, y = own_start(tiles.x[row], size), own_start(tiles.y[row], size)
        yield row, tile_name(tiles.files.name(tiles.scene[row]), x, y, size)
