"""Arrays as images: ``.npy`` files, and arrays in memory.

Axes have tifffile's letters: Y and X for rows and columns, C and S for bands, Q or I if unknown. All others
count frames.
"""

import io
import math
from collections.abc import Callable, Sequence
from functools import cache
from typing import IO, Any

import numpy as np

from stopgrad.data.decoding.formats.raster import Form, Raster, Values, check_size, type_of

MAGIC = b"\x93NUMPY"
BANDS = "CSE"  # E: wavelength


def guess_axes(shape: Sequence[int]) -> str:
    """Name the axes of an array: bands come first or last, whichever is shorter or leaves a square image.

    >>> [guess_axes(shape) for shape in [(32, 48), (32, 48, 13), (13, 32, 48), (64, 64, 200), (9, 2, 32, 48)]]
    ['YX', 'YXC', 'QYX', 'YXC', 'QCYX']
    """
    if not 2 <= len(shape) <= 5:
        raise ValueError(f"an array of shape {tuple(shape)} is no image")
    if len(shape) == 2:
        return "YX"
    first, middle, last = shape[-3:]
    square = min(first, last) > 4 and middle in (first, last)
    if (middle != last) if square else (last <= first):
        return "YXC".rjust(len(shape), "Q")
    return "QYX" if len(shape) == 3 else "CYX".rjust(len(shape), "Q")


def arranged(values: Values, axes: str) -> Values:
    """Reorder an array to (frames, bands, H, W)."""
    order = sorted(range(len(axes)), key=lambda i: (axes[i] == "X", axes[i] == "Y", axes[i] in BANDS))
    return values.transpose(order).reshape(sizes(values.shape, axes))


def sizes(shape: Sequence[int], axes: str) -> tuple[int, int, int, int]:
    """Return the number of frames and of bands, the height and the width."""
    named = list(zip(axes, shape, strict=True))
    bands, height, width = (math.prod(n for axis, n in named if axis in own) for own in (BANDS, "Y", "X"))
    return math.prod(n for axis, n in named if axis not in BANDS + "YX"), bands, height, width


def from_array(values: Values, axes: str | None = None) -> Raster:
    """Return an array as an image."""
    return _raster(values.shape, axes or guess_axes(values.shape), values.dtype, lambda: values)


def form_of_array(shape: Sequence[int], axes: str, dtype: np.dtype[Any]) -> Form:
    """Return what an array holds; `ValueError` if images cannot have its number type."""
    frames, bands, _, _ = sizes(shape, axes)
    return Form(bands, type_of(dtype), frames, pages=bands == 1 < frames)


def npy_header(file: IO[bytes]) -> tuple[tuple[int, ...], bool, np.dtype[Any]]:
    """Read the shape of a ``.npy`` file, whether it is in Fortran's order, and its number type."""
    npy = np.lib.format
    header = npy.read_array_header_1_0 if npy.read_magic(file) == (1, 0) else npy.read_array_header_2_0
    return header(file)


def open_npy(file: IO[bytes]) -> Raster:
    """Read the header of a ``.npy`` file. Pickled objects are refused."""
    shape, fortran, dtype = npy_header(file)
    start = file.tell()

    def load() -> Values:
        file.seek(start)  # NumPy's own reader takes an error of the disk for the end of the file
        values = np.frombuffer(file.read(math.prod(shape) * dtype.itemsize), dtype)
        return values.reshape(shape, order="F" if fortran else "C")

    raster = _raster(shape, guess_axes(shape), dtype, load)
    if start + math.prod(shape) * dtype.itemsize > file.seek(0, io.SEEK_END):
        raise ValueError("the file is truncated")
    return raster


def _raster(shape: Sequence[int], axes: str, dtype: np.dtype[Any], load: Callable[[], Values]) -> Raster:
    frames, bands, height, width = sizes(shape, axes)
    form = form_of_array(shape, axes, dtype)
    check_size(height, width, frames * bands)
    whole = cache(lambda: arranged(load(), axes))
    return Raster(height, width, form, lambda i: whole()[i])
