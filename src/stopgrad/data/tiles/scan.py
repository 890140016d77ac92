"""Read each scene once, to learn which tiles are empty and what they hold. The user's cache keeps this."""

import hashlib
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from stopgrad._utils.progress import clock
from stopgrad.data.decoding.decode import UnreadableImage, denied_as_unreadable
from stopgrad.data.decoding.formats.raster import TRANSPARENT, Raster, Values, with_gaps
from stopgrad.data.files.caches.file_checks import Ints, read_cache, write_cache
from stopgrad.data.files.storage import exists, file_digest, resolved, stamp_of
from stopgrad.data.files.stores import Files
from stopgrad.data.settings import DataSettings
from stopgrad.data.tiles._blank import glass_share, missing_shares
from stopgrad.data.tiles._ground import Ground
from stopgrad.data.tiles.grid import corners
from stopgrad.data.tiles.recent import RECENT, readers
from stopgrad.data.tiles.scene import Scene, version_of
from stopgrad.data.workers.parallel import own_processors
from stopgrad.data.workers.sharing import shared_map
from stopgrad.errors import UsageError

MOST_TILES = 1 << 24
"""Limit for one scene."""
_SCENES, _PIXELS = 512, 1 << 20
"""Scenes whose headers are held at once, and pixels that a thread takes at a time."""
FOR_A_PLAN = 60.0
"""Seconds for which a plan without a time limit may read scenes."""


class Scan(NamedTuple):
    """A scene, as in `Scene`, and its N tiles in the order of `corners`.

    Attributes:
        digests: a hash of each tile's values, above 0.
        spreads: the largest difference of two values in a band, without no-data; NaN for a damaged tile.
        missing: the share of no-data in each band, (N, C).
        glass: the share of bare glass.
    """

    stamps: list[str]
    height: int
    width: int
    form: list[int]
    held: int
    is_slow: bool
    digests: Ints
    spreads: NDArray[np.float64]
    missing: NDArray[np.float16]
    glass: NDArray[np.float64]


class Look(NamedTuple):
    """The entries of a `Scan` for one tile."""

    digest: int
    spread: float
    missing: Values
    glass: float


def paths_of(files: Files, row: int) -> list[str]:
    """Return the files of a scene."""
    path = files.open(row)
    return files.reading.files_of(path) if files.reading else [path]


def deadline_of(seconds: float | None, plan: bool) -> float:
    """Return the deadline of a command that starts now, as a `time.time`, which other machines have too."""
    return time.time() + (seconds or (FOR_A_PLAN if plan else math.inf))


def scan_scenes(
    files: Files,
    sizes: Mapping[int, int],
    grounds: Mapping[int, Ground],
    settings: DataSettings,
) -> list[Scan | str]:
    """Return the scan of each scene, or why it cannot be read.

    ``sizes`` has the side of each scene's tiles, by its row in ``files``.

    Raises:
        UsageError: if the deadline of ``settings.opened`` passes. Finished scenes are kept.
    """
    found: dict[int, Scan | str] = {}
    began, tiles_read, scenes, nodata = time.time(), 0, list(sizes), settings.nodata
    for start in range(0, len(scenes), _SCENES):
        new: dict[int, Scene] = {}
        for at in scenes[start : start + _SCENES]:
            paths, size = paths_of(files, at), sizes[at]
            try:
                stamps = [version_of(path) for path in paths]
                if (known := _cached(_key(paths, size, grounds[at], nodata))) and known.stamps == stamps:
                    found[at] = known
                else:
                    with denied_as_unreadable(files):
                        new[at] = _within_limit(Scene(paths, stamps, size))
            except UnreadableImage as error:
                found[at] = str(error)
        if not new:
            continue
        which = f" (scene {start + 1:,} of {len(scenes):,})" if len(scenes) > _SCENES else ""
        scans = _scanned(files, new, grounds, settings, f"Finding the tiles, once{which}")
        for at, scan in zip(new, scans, strict=True):
            tiles_read += len(scan.digests)
            if len(scan.digests) < _count(new[at]):
                continue
            columns = {name: np.asarray(value) for name, value in scan._asdict().items()}
            write_cache("tiles", _key(new[at].paths, sizes[at], grounds[at], nodata), columns)
            found[at] = scan
        if unfinished := sum(_count(scene) for at, scene in new.items() if at not in found):
            later = len(scenes[start + _SCENES :]) * sum(map(_count, new.values())) / len(new)
            needed = (time.time() - began) * (unfinished + later) / tiles_read if tiles_read else None
            raise _out_of_time(len(found), len(scenes), needed)
    return [found[at] for at in scenes]


def _count(scene: Scene) -> int:
    return math.ceil(scene.height / scene.size) * math.ceil(scene.width / scene.size)


def _out_of_time(done: int, scenes: int, needed: float | None) -> UsageError:
    rest = "more time" if needed is None else f"about {clock(needed)}"
    return UsageError(
        f"--tile: a run or a plan first reads each scene once, to find empty tiles; {done:,} of {scenes:,} "
        f"are done and kept, and the rest needs {rest}; give a --time that allows for this too"
    )


def digest_at(paths: Sequence[str], x: int, y: int, size: int) -> int:
    """Return the digest of one tile; 0 if there is no such scene or tile."""
    if not all(exists(resolved(path)) for path in paths):
        return 0
    try:
        return look_at(Scene(paths, [version_of(path) for path in paths], size), x, y, Ground()).digest
    except UnreadableImage:
        return 0


def _within_limit(scene: Scene) -> Scene:
    if scene.height * scene.width > MOST_TILES * scene.size**2:
        raise UnreadableImage(
            f"{scene.width}x{scene.height} exceeds limit of {MOST_TILES:,} tiles; choose a larger --tile"
        )
    return scene


def _key(paths: Sequence[str], size: int, ground: Ground, nodata: float | None) -> str:
    names = [str(resolved(path)) for path in paths]
    names += [file_digest(path).hex() for path in paths if not stamp_of(path).changed]  # see `exact_stamp`
    return f"{' '.join(names)} {size} {nodata} {ground.is_mapped}"


def _cached(key: str) -> Scan | None:
    columns = read_cache("tiles", key)
    if set(columns) != set(Scan._fields):
        return None
    of_tiles = {name: columns.pop(name) for name in ("digests", "spreads", "missing", "glass")}
    return Scan(**{name: column.tolist() for name, column in columns.items()} | of_tiles)


class _SceneTask(NamedTuple):
    """A scene's row among the files, its stamps, the size, the corners of some tiles, and its ground."""

    row: int
    stamps: Sequence[str]
    size: int
    corners: Ints
    ground: Ground


def _scanned(
    files: Files,
    scenes: dict[int, Scene],
    grounds: Mapping[int, Ground],
    settings: DataSettings,
    title: str,
) -> Iterator[Scan]:
    """Yield the scan of each scene. After the deadline, it lacks tiles."""
    tasks, counts = [], []
    for row, scene in scenes.items():
        grid, step = corners(scene.height, scene.width, scene.size), max(1, _PIXELS // scene.size**2)
        tasks += [
            _SceneTask(row, scene.stamps, scene.size, grid[at : at + step], grounds[row])
            for at in range(0, len(grid), step)
        ]
        counts.append(math.ceil(len(grid) / step))
    workers = readers(max(scene.held for scene in scenes.values()), settings.workers)
    work = partial(_done, files, settings.nodata, workers, settings.opened.deadline)
    results = shared_map(work, tasks, title, workers)
    for scene, count in zip(scenes.values(), counts, strict=True):
        tiles = list(chain.from_iterable(islice(results, count)))
        digests, spreads, missing, glass = (
            np.array([getattr(look, name) for look in tiles]) for name in Look._fields
        )
        shape = scene.height, scene.width, list(scene.form)
        yield Scan(
            list(scene.stamps),
            *shape,
            scene.held,
            scene.is_slow,
            digests,
            spreads,
            missing.astype(np.float16),
            glass,
        )
    next(results, None)  # ends the threads and the progress bar


def _done(
    files: Files, nodata: float | None, workers: int | None, deadline: float, task: _SceneTask
) -> list[Look]:
    if time.time() > deadline:
        return []
    scene = Scene(paths_of(files, task.row), task.stamps, task.size)
    RECENT.reserve(scene.held, own_processors() if workers is None else workers)
    return [look_at(scene, x, y, task.ground, nodata) for x, y in task.corners.tolist()]


def look_at(scene: Scene, x: int, y: int, ground: Ground, nodata: float | None = None) -> Look:
    """Describe a tile. All bands and frames count, whichever are used."""
    missing, glass = np.ones(scene.form.bands), 1.0
    try:
        tile, spread = scene.tile(x, y), 0.0
        described = tile.height, tile.width, [int(number) for number in tile.form], tile.nodata
        digest = hashlib.sha256(repr(described).encode())
        for number in range(tile.form.frames):
            values = np.ascontiguousarray(tile.frame(number))
            digest.update(values.data)
            spread = max(spread, _spread(values, tile, nodata))
            missing = np.minimum(missing, missing_shares(values, tile, ground, nodata))
            glass = min(glass, glass_share(values, tile, ground))
    except UnreadableImage:
        return Look(0, np.nan, missing, glass)
    return Look(int.from_bytes(digest.digest()[:8]) >> 1 | 1, spread, missing, glass)


def _spread(values: Values, tile: Raster, nodata: float | None) -> float:
    if tile.form.alpha == TRANSPARENT and not values[-1].any():
        return 0.0
    if tile.form.type:
        values = with_gaps(values, nodata, tile.nodata)
    bands = values.reshape(len(values), -1)
    highest, lowest = np.fmax.reduce(bands, 1).astype(float), np.fmin.reduce(bands, 1)
    return float(np.nan_to_num(highest - lowest).max())
