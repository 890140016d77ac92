"""The tiles of a folder of scenes, as a store of images."""

from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.decoding.formats.raster import Form, Raster
from stopgrad.data.sources.stores import Files, Store
from stopgrad.data.sources.tiles import recent
from stopgrad.data.sources.tiles.grid import corners, tile_name
from stopgrad.data.sources.tiles.scan import Scan, digest_at, paths_of
from stopgrad.data.sources.tiles.scene import Scene, version_of
from stopgrad.errors import ReadFailure


class Tiles(Store):
    """N tiles, scene by scene and row by row.

    Args:
        files: the files of the folder.
        size: the side of a tile.
        scans: the scenes, by their rising rows in ``files``.
        kept: which tiles of each scene are used.

    Attributes:
        scene, x, y, digests: int64 (N,): the row in ``files``, the corner, and a hash of the values.
        sides: height and width of each scene, by its row in ``files``.
        held: the largest `Scene.held`.
        needs_order: whether reading tiles at random would decode the same scenes again and again.
    """

    grows = True

    def __init__(
        self, files: Files, size: int, scans: Mapping[int, Scan], kept: Mapping[int, NDArray[np.bool_]]
    ) -> None:
        self.files, self.size, self.place = files, size, files.place
        self.scene = np.concatenate([np.full(kept[row].sum(), row) for row in scans])
        grids = [corners(scan.height, scan.width, size)[kept[row]] for row, scan in scans.items()]
        self.x, self.y = np.concatenate(grids).T
        self.digests = np.concatenate([scan.digests[kept[row]] for row, scan in scans.items()])
        self.sides = np.zeros((len(files), 2), np.int64)
        self.sides[list(scans)] = [(scan.height, scan.width) for scan in scans.values()]
        self.needs_order = sum(_bytes(scan) for scan in scans.values() if scan.is_slow) > recent.BYTES
        self._stamps = {row: scan.stamps for row, scan in scans.items()}
        self.held = max(scan.held for scan in scans.values())

    def __len__(self) -> int:
        return len(self.scene)

    def name(self, row: int) -> str:
        """The path of the scene, followed by the tile's corner and size."""
        return tile_name(self.files.name(self.scene[row]), self.x[row], self.y[row], self.size)

    def open(self, row: int) -> Raster:
        """The tile, which is decoded on access; `ReadFailure` if it has changed since the scan."""
        scene, x, y = int(self.scene[row]), int(self.x[row]), int(self.y[row])
        paths = paths_of(self.files, scene)
        stamps = [version_of(path) for path in paths]  # those of a copy on another machine differ
        if stamps != self._stamps[scene] and digest_at(paths, x, y, self.size) != self.digests[row]:
            raise ReadFailure(f"{paths[0]}: changed while it was read; try again")
        return Scene(paths, stamps, self.size).tile(x, y)

    def stamp(self, row: int) -> bytes:
        """Return bytes that stand for the values of a tile, wherever it lies."""
        return b"tile %d" % self.digests[row]

    def location(self, row: int) -> tuple[str, int]:
        """Return the file of a tile, and a number that no other tile of this file has."""
        return self.files.open(self.scene[row]), self.size << 64 | int(self.y[row]) << 32 | int(self.x[row])

    def checksums(self, rows: Ints, workers: int | None) -> Ints:
        """Return the hashes of the tiles' values."""
        return self.digests[rows]

    def rows_of(self, scene: int) -> range:
        """Return the tiles of a row of ``files``."""
        return range(*self.scene.searchsorted([scene, scene + 1]))

    def positions(self, rows: Ints) -> dict[str, NDArray[Any]]:
        """Return the columns that say where some tiles lie: file, x, y, width and height."""
        scenes, which = np.unique(self.scene[rows], return_inverse=True)
        names = np.array([self.files.name(scene) for scene in scenes], object)
        height, width = np.minimum(self.sides[self.scene[rows]], self.size).T
        return {"file": names[which], "x": self.x[rows], "y": self.y[rows], "width": width, "height": height}


def _bytes(scan: Scan) -> int:
    form = Form(*scan.form)
    return scan.height * scan.width * form.bands * form.frames * np.dtype(form.dtype).itemsize
