"""TIFF files, also GeoTIFF, OME, ImageJ and slide scans, read by tifffile.

A file's image is its first series that is no preview. Of a pyramid, the largest level within the limits is
read. Other files that the metadata name are never opened.
"""

import math
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import cached_property
from typing import IO, Any

import numpy as np

from stopgrad.data.decoding.formats.arrays import BANDS, arranged, guess_axes, sizes
from stopgrad.data.decoding.formats.pillow import ORIENTATION, eight_bit, pillow
from stopgrad.data.decoding.formats.raster import (
    DOUBTFUL,
    MOST_PIXELS,
    OPAQUE,
    Form,
    Raster,
    Values,
    check_size,
    library,
    opacity,
    type_of,
    upright,
    with_gaps,
)

MAGIC = (b"II*\0", b"MM\0*", b"II+\0", b"MM\0+")
_WHITE_IS_ZERO, _GREY, _RGB, _PALETTE, _CMYK, _YCBCR = 0, 1, 2, 3, 5, 6
_LAB = (8, 9, 10)
_PREMULTIPLIED, _ALPHA = 1, 2
_NEW_JPEG = 7
_JPEG = (6, _NEW_JPEG)
_PHOTOMETRIC, _GDAL_NODATA = 262, 42113
_BUFFER = 1 << 24  # bytes of compressed tiles that are held at once
_ONE_FILE = {"_multifile": False, "is_mmstack": False, "is_ndtiff": False}


@contextmanager
def open_tiff(file: IO[bytes]) -> Iterator[Raster]:
    """Read the header of a TIFF file."""
    with image_series(file) as (series, others):
        raster = _together([Series(file, _level_within_limits(one)).raster() for one in series])
        yield replace(raster, form=raster.form._replace(others=others))


@contextmanager
def image_series(file: IO[bytes]) -> Iterator[tuple[list[Any], int]]:
    """Yield tifffile's series that form the image of a file, and the number of its other images."""
    library("imagecodecs")
    for flags in ({}, {"is_ome": False}, {"is_ome": False, "is_imagej": False}):
        with library("tifffile").TiffFile(file, offset=0, **_ONE_FILE, **flags) as tiff:
            main, *rest = _without_previews(tiff.series)
            if main.kind == "ome" and any(page is None for page in main):
                continue  # the metadata describe several files
            if main.kind == "imagej" and len(main) * main.keyframe.size > main.size:
                continue  # they describe only some of the pages
            alike = [one for one in rest if _alike(one, main)]
            yield [main, *alike], len(rest) - len(alike)
            return


def has_lookup_table(file: IO[bytes]) -> bool:
    """Whether the numbers of a file are shown in other colours, or inverted."""
    with image_series(file) as (series, _):
        page = series[0].keyframe
        return page.photometric in (_PALETTE, _WHITE_IS_ZERO) and page.bitspersample >= 8


def stacked(form: Form, count: int) -> Form:
    """Return the form of ``count`` series that are joined as frames."""
    grey = form.bands == form.frames == 1 and not form.alpha
    return form._replace(frames=form.frames * count, pages=grey)


def _level_within_limits(series: Any) -> Any:
    small = (one for one in series.levels if math.prod(sizes(one.shape, one.axes)[2:]) <= MOST_PIXELS)
    return next(small, series)


def _without_previews(series: list[Any]) -> list[Any]:
    if not series:
        raise ValueError("the file is truncated, or holds no image")
    series = [one for one in series if not (one.keyframe.is_mask or one.keyframe.is_reduced)] or series
    areas = [one.keyframe.imagelength * one.keyframe.imagewidth for one in series]
    least = max(areas) / 16
    return [one for one, area in zip(series, areas, strict=True) if area >= least]


def _alike(one: Any, other: Any) -> bool:
    return bool((one.shape, one.axes, one.dtype) == (other.shape, other.axes, other.dtype))


def _together(series: list[Raster]) -> Raster:
    """Join series of one shape, such as pages that were appended one by one, as frames."""
    first = series[0]
    series, each = [one for one in series if one.form == first.form], first.form.frames
    if len(series) == 1:
        return first

    def frame(number: int) -> Values:
        own = series[number // each]
        values = own.frame(number % each)
        return values if own.nodata is None else with_gaps(values, own.nodata)

    return Raster(first.height, first.width, stacked(first.form, len(series)), frame)


class Series:
    """Pages of one size and number type that form an array. A lookup table is applied if ``shown``."""

    def __init__(self, file: IO[bytes], series: Any, shown: bool = True) -> None:
        self.file, self.series = file, series
        self.page = page = self.series.keyframe
        self.shape, self.axes = self.series.shape, self.series.axes
        if self.series.kind == "shaped" and set(self.axes) <= set("QYX"):
            self.axes = guess_axes(self.shape)  # tifffile writes an array (H, W, 13) as H pages
        self.frames, self.bands, self.height, self.width = sizes(self.shape, self.axes)
        self.colours = page.photometric
        if self.colours == _PALETTE and (self.bands > page.samplesperpixel or page.colormap is None):
            self.colours = _GREY  # a microscope's table for display
        if not shown and self.colours in (_PALETTE, _WHITE_IS_ZERO):
            self.colours = _GREY
        self.orientation = page.tags.valueof(ORIENTATION)
        self.on_its_side = self.orientation in (5, 6, 7, 8)
        self.sides = (self.width, self.height) if self.on_its_side else (self.height, self.width)
        self.bits = int(np.max(page.bitspersample))
        self.plain = 1 if self.colours in (_WHITE_IS_ZERO, _GREY) else 3
        self.extra = page.extrasamples[0] if page.extrasamples else _ALPHA if self.colours == _RGB else None
        self._nodata = declared_nodata(page)

    def raster(self) -> Raster:
        """Return the whole image; `ValueError` if it is over the limits."""
        page, form = self.page, self.form
        check_size(self.height, self.width, self.bands * (self.frames if self.pages is None else 1))
        # some writers overstate the length of the last piece, so decoding decides
        ends = map(sum, zip(page.dataoffsets, page.databytecounts, strict=False))
        if max(ends, default=math.inf) > page.parent.filehandle.size:
            self.frame(0)
        return Raster(*self.sides, form, self.frame, nodata=self.nodata)

    @property
    def form(self) -> Form:
        """What the frames hold."""
        kind = type_of(self.series.dtype)
        if self.colours in (_PALETTE, _CMYK) or self._for_pillow:
            return Form(frames=self.frames)
        if self.extra in (_PREMULTIPLIED, _ALPHA) and self.bands == self.plain + 1:
            return Form(self.plain, kind, self.frames, DOUBTFUL)
        unnamed = self.bands == 1 < self.frames and set(self.axes) <= set("QIYXS")
        return Form(self.bands, kind, self.frames, OPAQUE, unnamed and self.bits > 1)

    @property
    def nodata(self) -> float | None:
        """The value that marks missing pixels in the frames."""
        return self._nodata if self._as_stored else None

    @property
    def needs_pillow(self) -> bool:
        """Whether `interpreted` cannot give the colours that Pillow gives."""
        is_jpeg = self.page.compression == _NEW_JPEG and self.page.axes == "YXS" and self.bands == 3
        plain = (is_jpeg and self.colours in (_RGB, _YCBCR)) or (self.colours == _PALETTE and self.bands == 1)
        return self._for_pillow and not plain

    def frame(self, number: int) -> Values:
        """Decode a frame to upright values (C, H, W)."""
        if self._for_pillow:
            with suppress(OSError, EOFError):  # tifffile knows more compressions
                return self._by_pillow(number)
        pages = self.pages
        values = self._whole[number] if pages is None else self._bands_of(pages[number].tolist())
        return upright(self.interpreted(values), self.orientation)

    def _bands_of(self, pages: list[int]) -> Values:
        def read(number: int) -> Values:
            stored = self.series[number].asarray(maxworkers=1, buffersize=_BUFFER)
            return arranged(stored.reshape(self.page.shape), self.page.axes)[0]

        if len(pages) == 1:
            return read(pages[0])
        values = np.empty((self.bands, self.height, self.width), self.series.dtype)
        for bands, number in zip(np.split(values, len(pages)), pages, strict=True):
            bands[:] = read(number)
        return values

    @property
    def _as_stored(self) -> bool:
        """Whether values of more than 8 bits need no conversion. A large scene then needs no copy."""
        has_alpha = self.extra in (_PREMULTIPLIED, _ALPHA) and self.bands == self.plain + 1
        return bool(type_of(self.series.dtype)) and self.colours in (_GREY, _RGB) and not has_alpha

    @cached_property
    def pages(self) -> Values | None:
        """The pages of each frame, (frames, pages); None if only the whole series can be read."""
        outer = len(self.axes) - len(self.page.axes)
        count = math.prod(self.shape[:outer])
        flat = set(self.page.axes) <= set(BANDS + "YX") and self.axes.endswith(self.page.axes)
        if not flat or self.shape[outer:] != self.page.shape or count != len(self.series):
            return None
        if count > self.page.parent.filehandle.size:
            raise ValueError("the file is truncated")
        return arranged(np.arange(count).reshape(self.shape[:outer]), self.axes[:outer])[:, :, 0, 0]

    @cached_property
    def _whole(self) -> Values:
        return arranged(self.series.asarray(maxworkers=1).reshape(self.shape), self.axes)

    @property
    def _for_pillow(self) -> bool:
        """Whether this is an 8-bit picture whose colours need a conversion, which Pillow has."""
        picture = self.bands == self.page.samplesperpixel and self.bits <= 8 and self.pages is not None
        coded = self.colours == _RGB and (
            (self.page.compression in _JPEG and self.bands == 3)
            or (self.extra == _PREMULTIPLIED and self.bands == 4)
        )
        return picture and (coded or self.colours in (_PALETTE, _CMYK, _YCBCR, *_LAB))

    def _by_pillow(self, number: int) -> Values:
        if self.page.is_subifd or self.page.parent.pages.first.size > 3 * MOST_PIXELS:
            raise OSError("Pillow cannot reach this page")
        with pillow().open(self.file, formats=["TIFF"]) as image:
            image.seek(self.series[number].index)
            return eight_bit(image, 3)

    def interpreted(self, values: Values) -> Values:
        """Turn stored numbers into values that grow with the brightness."""
        if self._as_stored:
            return values
        top = 2**self.bits - 1 if values.dtype.kind in "ub" else 0
        if self.colours == _PALETTE:
            table = self.page.colormap
            return (table >> 8 if table.max() > 255 else table).astype(np.uint8)[:, values[0].astype(int)]
        if self.colours == _CMYK:
            light = 1 - values / np.float32(top or 1)
            return np.rint(255 * light[:3] * light[3]).clip(0, 255).astype(np.uint8)
        if self.colours in _LAB or (self.colours == _YCBCR and self.page.compression not in _JPEG):
            raise ValueError(f"{self.colours.name} colours of this kind cannot be read; save it as RGB")
        if type_of(values.dtype):
            values = with_gaps(values, self._nodata)
        elif self.bits < 8 and isinstance(self.page.bitspersample, int):
            values, top = (values.astype(np.uint16) * 255 // top).astype(np.uint8), 255
        premultiplied = self.extra == _PREMULTIPLIED and self.bands == self.plain + 1 and self.bits > 8
        if premultiplied and (alpha := opacity(values)) is not None:
            values[:-1] /= np.where(alpha > 0, alpha, 1)
        if self.colours == _WHITE_IS_ZERO and (_PHOTOMETRIC in self.page.tags or self.bits <= 8):
            grey = 1 if self.extra in (_PREMULTIPLIED, _ALPHA) else len(values)
            values = np.concatenate([top - values[:grey], values[grey:]])
        return values


def declared_nodata(page: Any) -> float | None:
    """Return the value that GDAL's tag names for missing pixels."""
    try:
        return float(str(page.tags.valueof(_GDAL_NODATA)).replace(",", "."))
    except ValueError:
        return None
