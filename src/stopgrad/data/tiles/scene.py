"""A scene in any format, and the values of its tiles."""

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import IO

import numpy as np

from stopgrad.data.decoding.decode import UnreadableImage, decoding, open_raster, read_header
from stopgrad.data.decoding.failures import watched
from stopgrad.data.decoding.formats import arrays, channel_files, dicom, tiff
from stopgrad.data.decoding.formats.raster import Raster, Values, check_size
from stopgrad.data.files.storage import stamp_of
from stopgrad.data.tiles.recent import RECENT
from stopgrad.data.tiles.windows import Windows, npy_windows, tiff_windows
from stopgrad.errors import ReadFailure

_HEADER = 1 << 15
"""Rough number of bytes that a parsed header takes."""
_FOR_SEGMENTS, _FOR_FRAMES = 1 << 27, 1 << 29
"""Most bytes that are kept for the segments of a tiled TIFF, and for the further frames of other files."""


def version_of(path: str) -> str:
    """Return the stamp of a file as text. Exceptions are those of `read_image`."""
    with decoding(path):
        return " ".join(map(str, stamp_of(path)))


class Scene:
    """A scene in one file, or in one for each channel, with tiles of ``size``.

    Attributes:
        held: the bytes that must stay decoded while its tiles are read in order.
        is_slow: whether a single tile needs far more pixels decoded than its own.

    Raises:
        UnreadableImage: if a header is damaged, or the scene is too large for its format.
        ReadFailure: as `read_image`, and if a file no longer has its stamp when a tile is read.
    """

    def __init__(self, paths: Sequence[str], stamps: Sequence[str], size: int) -> None:
        self.paths, self.stamps, self.size = paths, stamps, size
        self._files = [windows_of(path, stamp) for path, stamp in zip(paths, stamps, strict=True)]
        shapes = [(one.height, one.width, one.form) for one in self._files]
        with decoding(paths[0]):
            self.height, self.width, self.form = (
                channel_files.joined_shape(shapes) if paths[1:] else shapes[0]
            )
        self.held = sum(map(self._held, self._files))
        decoded = max(math.prod(max(side, size) for side in one.segment) for one in self._files)
        self.is_slow = decoded > max(2 * size, 512) ** 2
        RECENT.reserve(self.held)

    def tile(self, x: int, y: int) -> Raster:
        """Return the tile with this corner. It is decoded on access."""
        return self.part(range(self.height)[y : y + self.size], range(self.width)[x : x + self.size])

    def mirrored(self, x: int, y: int) -> Raster:
        """Do `tile` for a corner anywhere. What lies beyond an edge is a mirror image of the scene."""
        rows = range(max(y, 0), min(y + self.size, self.height))
        columns = range(max(x, 0), min(x + self.size, self.width))
        inside = self.part(rows, columns)
        if len(rows) == len(columns) == self.size:
            return inside
        beyond = [(own.start - at, at + self.size - own.stop) for at, own in ((y, rows), (x, columns))]

        def frame(number: int) -> Values:
            return np.pad(inside.frame(number), [(0, 0), *beyond], "symmetric")

        return replace(inside, height=self.size, width=self.size, frame=frame)

    def part(self, rows: range, columns: range) -> Raster:
        """Return any rectangle within the scene. It is decoded on access."""
        with decoding(self.paths[0]):
            channels = [
                Raster(
                    len(rows), len(columns), one.form, partial(self._read, at, rows, columns), (), one.nodata
                )
                for at, one in enumerate(self._files)
            ]
            return channel_files.joined(channels) if channels[1:] else channels[0]

    def _read(self, at: int, rows: range, columns: range, number: int) -> Values:
        path, windows = self.paths[at], self._files[at]
        down = channel_files.nearest_pixels(rows, self.height, windows.height)
        across = channel_files.nearest_pixels(columns, self.width, windows.width)
        try:
            with decoding(path), watched(path) as file:
                values = windows.read(
                    file, number, range(down[0], down[-1] + 1), range(across[0], across[-1] + 1)
                )
        finally:  # a file that is being rewritten also looks damaged
            if version_of(path) != self.stamps[at]:
                raise ReadFailure(f"{path}: changed while it was read; try again")
        if windows.height == self.height:
            return values
        return values[:, down - down[0]][:, :, across - across[0]]

    def _held(self, file: Windows) -> int:
        form, (height, width) = file.form, file.segment
        if max(height, width) <= self.size:
            return 0
        pixel = (form.bands + bool(form.alpha)) * np.dtype(form.dtype).itemsize
        row_of_tiles = min(file.height, self.size + height) * file.width * pixel
        if width < file.width:  # with less memory, a segment is only decoded again for each row of tiles
            return min(row_of_tiles * form.frames, _FOR_SEGMENTS)
        return row_of_tiles + min(row_of_tiles * (form.frames - 1), _FOR_FRAMES)


def windows_of(path: str, stamp: str) -> Windows:
    """Read the header of a file, or recall it. Exceptions are those of `read_image`."""
    return RECENT.get((path, stamp), partial(_opened, path), lambda own: _HEADER + own.table_bytes)


def _opened(path: str) -> Windows:
    with decoding(path), watched(path) as file:
        head, windows = file.read(dicom.HEAD), None
        file.seek(0)
        if head.startswith(arrays.MAGIC):
            windows = npy_windows(file)
        elif head.startswith(tiff.MAGIC) and not dicom.starts_as_dicom(head):
            windows = tiff_windows(file)
    return windows or _decoded_whole(path)


def _decoded_whole(path: str) -> Windows:
    """Return the windows of a format that has none. The decoded file stays in memory for a while."""
    identity = object()

    def decode() -> list[Values] | str:
        try:
            with open_raster(path) as raster:
                frames = [raster.frame(number) for number in range(raster.form.frames)]
        except UnreadableImage as error:  # kept too, or every tile would try again
            return str(error)
        RECENT.reserve(size(frames))
        return frames

    def size(frames: list[Values] | str) -> int:
        return 0 if isinstance(frames, str) else sum(frame.nbytes for frame in frames)

    def read(_: IO[bytes], number: int, rows: range, columns: range) -> Values:
        if isinstance(frames := RECENT.get(identity, decode, size), str):
            raise UnreadableImage(frames)
        return frames[number][:, rows.start : rows.stop, columns.start : columns.stop].copy("K")

    height, width, form, groups = read_header(path)
    with open_raster(path) as raster:
        check_size(height, width, form.bands * form.frames)
        return Windows(height, width, form, read, (height, width), raster.nodata, groups)
