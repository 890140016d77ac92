"""What a scene's header says about the ground: its place on the map, and the size of its pixels."""

import math
import os
import re
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import IO, Any

import numpy as np
from numpy.typing import NDArray

from stopgrad._utils.extras import require
from stopgrad.data.decoding.decode import UnreadableImage, decoding, suffix_of
from stopgrad.data.decoding.failures import watched
from stopgrad.data.decoding.formats import tiff
from stopgrad.data.decoding.formats.pillow import ORIENTATION
from stopgrad.data.decoding.formats.raster import mirrored
from stopgrad.data.files.storage import in_bucket, open_file
from stopgrad.data.tiles.scene import version_of, windows_of
from stopgrad.errors import MissingExtra

Points = NDArray[np.float64]
"""x and y of N points, (N, 2). Longitude comes before latitude."""

LONGITUDE_LATITUDE, _EARTH_CENTRED = "EPSG:4326", "EPSG:4978"
SOFTWARE = "stopgrad classify"
"""The tag by which a map of classes is told from a scene."""
DRIVERS = {
    ".tif": "GTiff", ".tiff": "GTiff", ".jp2": "JP2OpenJPEG", ".png": "PNG", ".jpg": "JPEG", ".jpeg": "JPEG",
}  # fmt: skip
"""GDAL is told the format, because some of those that it would guess refer to other files or to servers."""
_TIE_POINTS, _TRANSFORMATION = 33922, 34264
_METRES = {"nm": 1e-9, "mm": 1e-3} | dict.fromkeys(("µm", "μm", "um", "micron", "microns", "\\u00B5m"), 1e-6)
_CENTIMETRE, _SCREEN = 3, 72
_COARSEST_SLIDE = 2e-5
"""A resolution tag with larger pixels than this is meant for a printer."""
_OF_SCANNERS = {"svs", "ndpi", "scn", "bif", "qpi", "philips"}


@dataclass(frozen=True)
class Ground:
    """Where a scene lies. What its files do not say is None.

    Attributes:
        transform: the `Affine` from pixels to map coordinates.
        crs: the reference system of these, as a code or as WKT.
        pixel_size: the side of a pixel, in metres.
        nodata: the value that the file declares for missing pixels.
        is_slide: whether it is a slide scan, on which white is bare glass.
        is_mapped: whether it has map coordinates. ``transform`` lacks them if rasterio is not installed.
        is_result: whether it is a map that `stopgrad classify` wrote.
        orientation: the tag by which a TIFF is turned.
        calibration: the width and the height of a pixel in the unit in which ImageJ measures, and the pixel
            at which it begins to count.
    """

    transform: Any = None
    crs: str | None = None
    pixel_size: float | None = None
    nodata: float | None = None
    is_slide: bool = False
    is_mapped: bool = False
    is_result: bool = False
    orientation: int = 1
    calibration: tuple[float, ...] | None = None

    def on_map(self, pixels: Points, crs: str | None = None) -> Points:
        """Return the map coordinates of pixels, by default in the scene's own reference system."""
        return _projected(_applied(self.transform, pixels), self.crs, crs)

    def in_pixels(self, points: Points, crs: str | None = None) -> Points:
        """Undo `on_map`."""
        return _applied(~self.transform, _projected(points, crs, self.crs))


def _applied(transform: Any, points: Points) -> Points:
    matrix = np.reshape(transform[:6], (2, 3))
    return np.asarray(points @ matrix[:, :2].T + matrix[:, 2])


def _projected(points: Points, source: str | None, target: str | None) -> Points:
    if source is None or target is None or source == target or not len(points):
        return points
    return np.array(require("rasterio.warp", "geo").transform(source, target, *points.T)).T


def gdal_errors() -> tuple[type[Exception], ...]:
    """Return what rasterio raises for a damaged file, or for a point that has no place in a projection."""
    errors = require("rasterio.errors", "geo")
    return errors.RasterioError, errors.CRSError, require("rasterio._err", "geo").CPLE_BaseError


@contextmanager
def with_gdal() -> Iterator[Any]:
    """Yield rasterio, with a small cache, and without its warning about files that lack coordinates."""
    rasterio = require("rasterio", "geo")
    with warnings.catch_warnings(), rasterio.Env(GDAL_CACHEMAX=1 << 27, GDAL_DISABLE_READDIR_ON_OPEN=True):
        warnings.simplefilter("ignore", rasterio.errors.NotGeoreferencedWarning)
        yield rasterio


def length_in_words(metres: float) -> str:
    """Return a length with its unit.

    >>> length_in_words(28.5), length_in_words(4.99e-7)
    ('28.5 m', '0.499 microns')
    """
    return f"{metres:g} m" if metres >= 1e-3 else f"{metres * 1e6:.4g} microns"


def ground_of(paths: Sequence[str]) -> Ground:
    """Return the ground of a scene. Of a file for each band, the one with the smallest pixels counts.

    Raises:
        UnreadableImage: if a header is damaged, or the bands lie in different places.
    """
    finest = max(paths, key=_sides) if paths[1:] else paths[0]
    ground = _of_file(finest)
    for path in paths:
        are_mapped = ground.transform is not None and _of_file(path).transform is not None
        if path != finest and are_mapped and not cover_same_ground(finest, path):
            raise UnreadableImage("its data.channel_files lie in different places on the map")
    return ground


def cover_same_ground(first: str, second: str) -> bool:
    """Whether two files have map coordinates, and their corners agree to a pixel of the coarser one."""
    coarse, fine = sorted((first, second), key=_sides)
    target, source = _of_file(coarse), _of_file(fine)
    if target.transform is None or source.transform is None:
        return False
    try:
        found = target.in_pixels(source.on_map(outline(*_sides(fine))), source.crs)
    except gdal_errors():
        return False
    return bool(np.abs(found - outline(*_sides(coarse))).max() < 1)


def outline(height: int, width: int) -> Points:
    """Return the four corners of a scene, in pixels."""
    return np.array([(0, 0), (0, height), (width, height), (width, 0)], float)


def _sides(path: str) -> tuple[int, int]:
    windows = windows_of(path, version_of(path))
    return windows.height, windows.width


def _of_file(path: str) -> Ground:
    stem, suffix = os.path.splitext(path)
    world_files = [f"{stem}{suffix[:2]}{suffix[-1:]}w", f"{path}w", f"{stem}.wld"]
    beside = [
        *world_files,
        stem + f"{suffix[:2]}{suffix[-1:]}w".upper(),
        f"{path}.aux.xml",
        *_projection_files(path),
    ]
    sidecars = [] if in_bucket(path) else filter(os.path.isfile, beside)
    return _read(path, version_of(path), tuple(map(version_of, sidecars)))


def _projection_files(path: str) -> list[str]:
    stem = os.path.splitext(path)[0]
    return [f"{stem}.prj", f"{stem}.PRJ", f"{path}.prj"]


def _system_beside(path: str) -> Any:
    """Return the reference system in the .prj file of a scene, which GDAL reads only for other formats."""
    for name in () if in_bucket(path) else _projection_files(path):
        with suppress(OSError, *gdal_errors()), open(name, encoding="utf-8-sig", errors="replace") as file:
            return require("rasterio.crs", "geo").CRS.from_wkt(file.read(1 << 16).strip())
    return None


@lru_cache(maxsize=1 << 16)
def _read(path: str, stamp: str, sidecars: tuple[str, ...]) -> Ground:
    """Read a header. The stamps of the file and of its sidecars make the cache notice changes."""
    ground, orientation, driver = Ground(), None, DRIVERS.get(suffix_of(path))
    with decoding(path), watched(path) as file:
        if file.read(4) in tiff.MAGIC:
            with tiff.image_series(file) as (series, _):
                page = series[0].keyframe
                ground, orientation, driver = _of_tiff(page), page.tags.valueof(ORIENTATION), "GTiff"
    if driver and (ground.is_mapped or sidecars or suffix_of(path) == ".jp2"):
        with suppress(MissingExtra):
            return _with_map(ground, path, driver, orientation)
    return ground


def _of_tiff(page: Any) -> Ground:
    is_mapped = _TIE_POINTS in page.tags or _TRANSFORMATION in page.tags
    pixel_size = None
    with suppress(ValueError, TypeError, KeyError, ZeroDivisionError):
        if not is_mapped and 0 < (stated := _size_under_microscope(page)) < math.inf:
            pixel_size = float(f"{stated:.6g}")
    return Ground(
        pixel_size=pixel_size,
        nodata=tiff.declared_nodata(page),
        is_slide=bool(_OF_SCANNERS & page.flags) or (pixel_size is not None and page.is_tiled),
        is_mapped=is_mapped,
        is_result=page.software == SOFTWARE,
        orientation=int(tag) if (tag := page.tags.valueof(ORIENTATION)) in range(1, 9) else 1,
        calibration=_calibration(page, pixel_size),
    )


def _calibration(page: Any, pixel_size: float | None) -> tuple[float, ...] | None:
    """ImageJ keeps the unit of its own files and of scans, and gives microns for those of microscopes."""
    with suppress(ValueError, TypeError, ZeroDivisionError):
        own = page.parent.imagej_metadata if page.parent.is_imagej else None
        if not own and pixel_size and (pixel_size <= _METRES["um"] or page.resolutionunit != _CENTIMETRE):
            return pixel_size / _METRES["um"], pixel_size / _METRES["um"], 0, 0
        across, down = (1 / side for side in page.resolution)
        is_stated = "unit" in own if own else page.resolutionunit > 1 and round(1 / across) != _SCREEN
        if is_stated and (across, down) != (1, 1) and 0 < across * down < math.inf:
            return across, down, *(float((own or {}).get(name, 0)) for name in ("xorigin", "yorigin"))
    return None


def _size_under_microscope(page: Any) -> float:
    """Return the metres of a pixel as Aperio, OME, ImageJ or other scanners state them; else 0."""
    description = page.parent.pages.first.description
    if aperio := re.search(r"\|\s*MPP\s*=\s*([\d.,]+)", description):
        return float(aperio[1].replace(",", ".")) * _METRES["um"]
    if ome := re.search(r'PhysicalSizeX="([^"]+)"', description):
        unit = re.search(r'PhysicalSizeXUnit="([^"&]+)"', description)
        return float(ome[1]) * _METRES[unit[1] if unit else "um"]
    if imagej := re.search(r"^unit=(.+)$", description, re.MULTILINE):
        return float(_METRES[imagej[1]] / page.resolution[0])
    if page.resolutionunit == _CENTIMETRE and (size := 0.01 / page.resolution[0]) < _COARSEST_SLIDE:
        return float(size)
    return 0


def _with_map(ground: Ground, path: str, driver: str, orientation: object) -> Ground:
    def from_bucket(name: str, mode: str = "rb") -> IO[bytes]:
        if name != "scene":
            raise FileNotFoundError(name)
        return open_file(path)

    name, opener = ("scene", from_bucket) if in_bucket(path) else (os.path.abspath(path), None)
    with with_gdal() as rasterio:
        try:
            with rasterio.open(name, driver=driver, opener=opener) as file:
                transform, crs = file.transform, file.crs
        except gdal_errors():
            return ground
        if transform.is_identity or transform.is_degenerate:
            return ground
        height, width = _sides(path)
        transform = transform @ _as_stored(orientation, height, width)
        ground = replace(ground, transform=transform, is_mapped=True, is_slide=False)
        crs = crs or _system_beside(path)
        if not crs or not (crs.is_projected or crs.is_geographic):
            return ground
        ground = replace(ground, crs=crs.to_wkt())
        with suppress(*gdal_errors()):  # the scene may show another planet
            ground = replace(ground, pixel_size=_size_on_earth(ground, height, width))
            # the nearest code may have another datum, which would move the scene by 100 m
            named, centre = replace(ground, crs=_name_of(crs.to_wkt())), np.array([[width, height]]) / 2
            moved = named.in_pixels(ground.on_map(centre, LONGITUDE_LATITUDE), LONGITUDE_LATITUDE)
            if np.abs(moved - centre).max() < 0.1:
                return named
    return ground


@lru_cache(maxsize=256)
def _name_of(wkt: str) -> str:
    authority = require("rasterio.crs", "geo").CRS.from_wkt(wkt).to_authority()
    return ":".join(authority) if authority else wkt


def _as_stored(orientation: object, height: int, width: int) -> Any:
    """Return the `Affine` from upright pixels to those of the file, since GDAL ignores the orientation."""
    affine = require("rasterio", "geo").Affine
    transform = affine.permutation() if orientation in (5, 6, 7, 8) else affine.identity()
    if 1 in mirrored(orientation):
        transform = transform @ affine(1, 0, 0, 0, -1, height)
    if 2 in mirrored(orientation):
        transform = transform @ affine(-1, 0, width, 0, 1, 0)
    return transform


def _size_on_earth(ground: Ground, height: int, width: int) -> float | None:
    """Measure the middle pixel. Map units will not do: they may be degrees, or stretched as by Mercator."""
    x, y = ground.on_map(outline(1, 1) + np.array([width, height]) / 2).T
    in_space = require("rasterio.warp", "geo").transform(ground.crs, _EARTH_CENTRED, x, y, np.zeros(4))
    corner, below, _, beside = np.array(in_space).T
    side = math.sqrt(math.dist(corner, below) * math.dist(corner, beside))
    return float(f"{side:.3g}") if 0 < side < math.inf else None
