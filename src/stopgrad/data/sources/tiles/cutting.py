"""From the index of a folder to its tiles."""

import copy
from dataclasses import replace

import numpy as np

from stopgrad.data.sources.caches.file_checks import Checks, Ints
from stopgrad.data.sources.decoding.choose_reading import tables_among
from stopgrad.data.sources.decoding.decode import UnreadableImage, suffix_of
from stopgrad.data.sources.decoding.formats.pillow import COLOUR
from stopgrad.data.sources.finding.folder_index import Index
from stopgrad.data.sources.labels.usual_names import counted, some
from stopgrad.data.sources.settings import DataSettings
from stopgrad.data.sources.skipped import Skipped
from stopgrad.data.sources.tiles.scan import scan_scenes
from stopgrad.data.sources.tiles.scene import version_of, windows_of
from stopgrad.data.sources.tiles.store import Tiles
from stopgrad.errors import UsageError

HUGE, HUGE_PHOTOGRAPH = 4096**2, 8192**2
"""Pixels from which an image is probably a scene. Formats of cameras need more."""
_OF_CAMERAS = (".jpg", ".jpeg", ".heic", ".heif", ".hif", ".avif", ".webp")
_TOO_LARGE = "exceeds limit"


def suggested_tiles(index: Index, rows: Ints) -> list[str]:
    """Return a note if some of the images ``rows`` seem to be scenes, or files were too large to read."""
    pixels, name = index.checks.height * index.checks.width, index.store.name
    shrunk = [
        name(row)
        for row in rows[pixels[rows] >= HUGE].tolist()
        if pixels[row] >= HUGE_PHOTOGRAPH or suffix_of(name(row)) not in _OF_CAMERAS
    ]
    skipped = [name(row) for row in _too_large(index) if "aspect ratio" not in index.checks.reasons[row]]
    return [
        f"{counted(len(names), 'huge image')} {fate}: {some(names)}; to cut scenes into tiles, add --tile 256"
        for names, fate in ((shrunk, "shrunk to the encoder's size"), (skipped, "skipped"))
        if names
    ]


def with_large_scenes(index: Index) -> Index:
    """Return an index in which files over the limits are readable, if they can be read in parts."""
    if not (large := _too_large(index)):
        return index
    checks, names = copy.deepcopy(index.checks), set(map(index.store.name, large))
    skipped = [file for file in index.skipped if file.path not in names]
    for row in large:
        try:
            windows = windows_of(path := index.store.open(row), version_of(path))
        except UnreadableImage as error:
            reason = str(error)
            if _TOO_LARGE in reason:
                reason = f"{reason.partition(';')[0]}; save it as a tiled TIFF, which is read in parts"
            skipped.append(Skipped(index.store.name(row), reason))
        else:
            checks.height[row], checks.width[row] = windows.height, windows.width
            checks.forms[row] = windows.form
            del checks.reasons[row]
    return replace(index, checks=checks, skipped=tuple(skipped))


def cut(index: Index, rows: Ints, settings: DataSettings) -> tuple[Tiles, Checks, list[Skipped]]:
    """Cut the scenes ``rows`` into tiles. Return these, their sizes and forms, and what is left out.

    Raises:
        UsageError: if no tile is left, or the run is too old to read such scenes.
    """
    assert settings.tile is not None
    files, size = index.store, settings.tile
    if settings.pillow_only and (index.checks.forms[rows] != COLOUR).any():
        raise UsageError(
            "--tile: a run from before version 0.3 (data.decoder=1) takes only 8-bit colour scenes"
        )
    tables = tables_among(files, index.checks, rows)
    skipped = [Skipped(files.name(row), reason) for row, reason in tables.items()]
    scenes = [row for row in rows.tolist() if row not in tables]
    found = scan_scenes(files, scenes, size, settings.nodata, settings.workers)
    least = -1.0 if settings.empty_spread is None else settings.empty_spread
    scans, kept, empty = {}, {}, 0
    for row, scan in zip(scenes, found, strict=True):
        if isinstance(scan, str):
            skipped.append(Skipped(files.name(row), scan))
            continue
        if damaged := int(np.isnan(scan.spreads).sum()):
            reason = f"{damaged:,} of its {counted(len(scan.spreads), 'tile')} cannot be decoded"
            skipped.append(Skipped(files.name(row), reason))
        scans[row], kept[row] = scan, scan.spreads > least
        empty += int((scan.spreads <= least).sum())
    if empty:
        skipped.append(Skipped("empty tiles", "see data.empty_spread", empty))
    if not any(own.any() for own in kept.values()):
        raise UsageError(f"{files.place}: no tile is left ({skipped[0].path}: {skipped[0].reason})")
    tiles = Tiles(files, size, scans, kept)
    height, width = np.minimum(tiles.sides[tiles.scene], size).T
    checks, forms = Checks(height, width), index.checks.forms.copy()
    forms[list(scans)] = [scan.form for scan in scans.values()]
    checks.forms, checks.groups = forms[tiles.scene], index.checks.groups[tiles.scene]
    return tiles, checks, skipped


def _too_large(index: Index) -> list[int]:
    return sorted(row for row, reason in index.checks.reasons.items() if _TOO_LARGE in reason)
