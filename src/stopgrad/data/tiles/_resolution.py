"""Cut scenes of different resolutions into tiles that cover equally much ground."""

import statistics
from collections.abc import Collection, Mapping
from dataclasses import replace

import numpy as np

from stopgrad._utils.extras import require
from stopgrad.data.decoding.decode import UnreadableImage
from stopgrad.data.decoding.formats.pillow import pillow
from stopgrad.data.decoding.formats.raster import Raster, Values, with_gaps
from stopgrad.data.tiles._ground import Ground, length_in_words
from stopgrad.data.usual_names import counted, some

TOLERANCE = 0.05
"""Pixel sizes that differ by less are the same, as those of two scanners at one magnification."""
_SIDES = range(2, 8193)


def usual_pixel_size(grounds: Collection[Ground]) -> float | None:
    """Return the median of the pixel sizes that scenes state."""
    stated = [ground.pixel_size for ground in grounds if ground.pixel_size]
    return statistics.median_high(stated) if stated else None


def _differs(ground: Ground, pixel_size: float | None) -> bool:
    return bool(pixel_size and ground.pixel_size and abs(pixel_size / ground.pixel_size - 1) > TOLERANCE)


def side_in(ground: Ground, size: int, pixel_size: float | None) -> int:
    """Return how many pixels of a scene are as long as ``size`` pixels of ``pixel_size``.

    Raises:
        UnreadableImage: if they are too few or too many for a tile.
        MissingExtra: if it takes rasterio to tell.
    """
    if pixel_size and ground.is_mapped:
        require("rasterio", "geo")
    if not pixel_size or not ground.pixel_size or not _differs(ground, pixel_size):
        return size
    if (side := round(size * pixel_size / ground.pixel_size)) not in _SIDES:
        raise UnreadableImage(
            f"its pixels of {length_in_words(ground.pixel_size)} are too unlike those of "
            f"{length_in_words(pixel_size)}; --set data.pixel_size=0 ignores their size"
        )
    return side


def resolution_notes(grounds: Mapping[str, Ground], pixel_size: float | None) -> list[str]:
    """Say which scenes, given by their names, have another resolution or an unknown one."""
    if not (usual := pixel_size or usual_pixel_size(grounds.values())):
        return []
    others = [
        f"{name} ({length_in_words(ground.pixel_size)})"
        for name, ground in grounds.items()
        if ground.pixel_size and _differs(ground, usual)
    ]
    notes, length = [], length_in_words(usual)
    if others:
        fate = "their tiles cover the same ground" if pixel_size else "data.pixel_size would cut them alike"
        notes.append(
            f"{counted(len(others), 'scene')} with other pixels than {length}: {some(others)}; {fate}"
        )
    if pixel_size and (unknown := [name for name, ground in grounds.items() if not ground.pixel_size]):
        notes.append(f"pixels of {length} are assumed for scenes that state no size: {some(unknown)}")
    return notes


def resampled(tile: Raster, height: int, width: int, nodata: float | None) -> Raster:
    """Return a tile at another size. Shrinking averages pixels, as a coarser sensor would."""
    images = pillow()
    method = images.Resampling.BOX if width < tile.width else images.Resampling.BICUBIC

    def frame(number: int) -> Values:
        values = tile.frame(number)
        if tile.form.type:
            values = with_gaps(values, nodata, tile.nodata).astype(np.float32)
        elif values.dtype == bool:
            values = values * np.uint8(255)
        return np.stack([images.fromarray(band).resize((width, height), method) for band in values])

    return replace(tile, height=height, width=width, frame=frame, nodata=None)
