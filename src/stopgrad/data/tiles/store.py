"""The tiles of a folder of scenes, as a store of images."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.decoding.formats.raster import Form, Raster
from stopgrad.data.files.caches.file_checks import Ints
from stopgrad.data.files.stores import Files, Store
from stopgrad.data.settings import DataSettings
from stopgrad.data.tiles import recent
from stopgrad.data.tiles._ground import Ground, Points, outline
from stopgrad.data.tiles._resolution import resampled
from stopgrad.data.tiles.grid import corners, tile_name
from stopgrad.data.tiles.scan import Scan, digest_at, paths_of
from stopgrad.data.tiles.scene import Scene, version_of
from stopgrad.errors import ReadFailure

ON_MAP = ("map_x", "map_y", "crs")
"""The columns of `Tiles.positions` that only scenes on a map have. In a table they come last."""


class CutScene(NamedTuple):
    """A scene, the side of its tiles in its own pixels, and which of them are used."""

    scan: Scan
    ground: Ground
    size: int
    kept: NDArray[np.bool_]


class Tiles(Store):
    """N tiles, scene by scene and row by row.

    Args:
        files: the files of the folder.
        scenes: the scenes, by their rising rows in ``files``.
        settings: how they are cut.

    Attributes:
        size, pixel_size: the side of a tile as it is read, and the metres of its pixels.
        sizes, grounds: as in `CutScene`, by the row in ``files``.
        scene, x, y, digests: int64 (N,): the row in ``files``, the corner, and a hash of the values.
        sides: height and width of each scene, by its row in ``files``.
        held: the largest `Scene.held`.
        needs_order: whether reading tiles at random would decode the same scenes again and again.
    """

    grows, noun = True, "tile"

    def __init__(self, files: Files, scenes: Mapping[int, CutScene], settings: DataSettings) -> None:
        assert settings.tile is not None
        self.files, self.size, self.place = files, settings.tile, files.place
        self.pixel_size, self._nodata = settings.pixel_size, settings.nodata
        scans = {row: scene.scan for row, scene in scenes.items()}
        kept = {row: scene.kept for row, scene in scenes.items()}
        self.grounds = {row: scene.ground for row, scene in scenes.items()}
        self.sizes = np.full(len(files), self.size)
        self.sizes[list(scenes)] = [scene.size for scene in scenes.values()]
        self.scene = np.concatenate([np.full(kept[row].sum(), row) for row in scans])
        grids = [corners(scan.height, scan.width, self.sizes[row])[kept[row]] for row, scan in scans.items()]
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
        return tile_name(self.files.name(self.scene[row]), self.x[row], self.y[row], self._size_of(row))

    def open(self, row: int) -> Raster:
        """The tile, which is decoded on access; `ReadFailure` if it has changed since the scan."""
        scene, x, y = int(self.scene[row]), int(self.x[row]), int(self.y[row])
        paths, size = paths_of(self.files, scene), self._size_of(row)
        stamps = [version_of(path) for path in paths]  # those of a copy on another machine differ
        if stamps != self._stamps[scene] and digest_at(paths, x, y, size) != self.digests[row]:
            raise ReadFailure(f"{paths[0]}: changed while it was read; try again")
        tile = Scene(paths, stamps, size).tile(x, y)
        if size == self.size:
            return tile
        height, width = self.shapes(np.array([row]))[0].tolist()
        return resampled(tile, height, width, self._nodata)

    def _size_of(self, row: int) -> int:
        return int(self.sizes[self.scene[row]])

    def stamp(self, row: int) -> bytes:
        """Return bytes that stand for the values of a tile, wherever it lies."""
        stamp = b"tile %d" % self.digests[row]
        return stamp if self._size_of(row) == self.size else stamp + b" at %d" % self.size

    def location(self, row: int) -> tuple[str, int]:
        """Return the file of a tile, and a number that no other tile of this file has."""
        sizes = (self._size_of(row) ^ self.size) << 16 | self.size
        return self.files.open(self.scene[row]), sizes << 64 | int(self.y[row]) << 32 | int(self.x[row])

    def checksums(self, rows: Ints, workers: int | None) -> Ints:
        """Return the hashes of the tiles' values."""
        return self.digests[rows]

    def take_system(self, crs: str) -> None:
        """Give a reference system to the scenes that have map coordinates, and state none."""
        for scene, ground in self.grounds.items():
            if ground.transform is not None and ground.crs is None:
                self.grounds[scene] = replace(ground, crs=crs)

    def rows_of(self, scene: int) -> range:
        """Return the tiles of a row of ``files``."""
        return range(*self.scene.searchsorted([scene, scene + 1]))

    def rows_at(self, scene: int, pixels: Points) -> Ints:
        """Return the tile that has each pixel as its corner, or else the one that holds it; -1 for none."""
        rows, size, ends = self.rows_of(scene), self.sizes[scene], self.sides[scene, ::-1]
        if not rows:
            return np.full(len(pixels), -1)
        inside = np.asarray(((pixels >= 0) & (pixels < ends)).all(1))
        whole, last = np.where(inside[:, None], pixels, 0).astype(np.int64), np.maximum(ends - size, 0)
        is_corner = ((whole == last) | (whole % size == 0)).all(1, keepdims=True)
        x, y = np.minimum(np.where(is_corner, whole, whole - whole % size), last).T
        known, wanted = self.y[rows.start : rows.stop] << 32 | self.x[rows.start : rows.stop], y << 32 | x
        found = np.minimum(known.searchsorted(wanted), len(rows) - 1)
        return np.where(inside & (known[found] == wanted), rows.start + found, -1)

    def outline(self, scene: int) -> Points:
        """Return the four corners of a scene, in its pixels."""
        return outline(*self.sides[scene])

    def boxes(self, rows: Ints) -> Ints:
        """Return left, top, right and bottom of some tiles in the pixels of their scenes, (N, 4)."""
        scenes, starts = self.scene[rows], np.stack([self.x[rows], self.y[rows]], 1)
        return np.hstack([starts, np.minimum(starts + self.sizes[scenes, None], self.sides[scenes, ::-1])])

    def shapes(self, rows: Ints) -> Ints:
        """Return height and width of some tiles as they are read, (N, 2). A narrow scene has narrow ones."""
        scenes = self.scene[rows]
        shares = np.minimum(self.sides[scenes] / self.sizes[scenes, None], 1)
        return np.asarray(np.rint(shares * self.size).clip(1), np.int64)

    def positions(self, rows: Ints) -> dict[str, NDArray[Any]]:
        """Return the columns that say where some tiles lie: file, x, y, width and height.

        If any scene has map coordinates, map_x and map_y give those of the centres, in the system crs.
        """
        scenes, which = np.unique(self.scene[rows], return_inverse=True)
        names = np.array([self.files.name(scene) for scene in scenes], object)
        x, y, right, bottom = self.boxes(rows).T
        columns = {"file": names[which], "x": x, "y": y, "width": right - x, "height": bottom - y}
        if all(ground.transform is None for ground in self.grounds.values()):
            return columns
        centres, on_map = np.stack([x + right, y + bottom], 1) / 2, np.full((len(rows), 2), np.nan)
        by_scene = np.split(np.argsort(which, kind="stable"), np.bincount(which).cumsum())
        for scene, members in zip(scenes, by_scene, strict=False):
            if self.grounds[scene].transform is not None:
                on_map[members] = self.grounds[scene].on_map(centres[members])
        systems = np.array([self.grounds[scene].crs or "" for scene in scenes], object)
        return columns | dict(zip(ON_MAP, (*on_map.T, systems[which]), strict=True))


def map_columns_last(columns: Mapping[str, Any]) -> dict[str, Any]:
    """Return the columns of a table in their order, in which the others are where they are without a map."""
    return dict(sorted(columns.items(), key=lambda column: column[0] in ON_MAP))


def _bytes(scan: Scan) -> int:
    form = Form(*scan.form)
    return scan.height * scan.width * form.bands * form.frames * np.dtype(form.dtype).itemsize
