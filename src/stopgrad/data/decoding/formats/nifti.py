"""NIfTI volumes (``.nii`` and ``.nii.gz``), read by nibabel.

Slices are axial, unless the volume has thick slices in another direction. They are turned as DICOM stores
them: the front or the head at the top, the patient's right at the left. A fourth axis gives the bands.
"""

import gzip
import io
import math
from functools import cache
from typing import IO, Any

import numpy as np

from stopgrad._utils.extras import require
from stopgrad.data.decoding.formats.raster import Form, Raster, Values, check_size, type_of

_GZIP = b"\x1f\x8b"
_VERSIONS = {b"\x5c\1\0\0": 1, b"\0\0\1\x5c": 1, b"\x1c\2\0\0": 2, b"\0\0\2\x1c": 2}
"""A file begins with the length of its header, in either byte order."""
MAGIC = (_GZIP, *_VERSIONS)
_THICK = 1.5
_AXIAL = 2


def open_nifti(file: IO[bytes]) -> Raster:
    """Read the header of a NIfTI file."""
    packed, size = file.read(2) == _GZIP, file.seek(0, io.SEEK_END)
    file.seek(0)
    stream = gzip.GzipFile(fileobj=file, mode="rb") if packed else file
    if (version := _VERSIONS.get(stream.read(4))) is None:
        raise ValueError("compressed, but no NIfTI file")
    nibabel = require("nibabel", "nifti")
    stream.seek(0)
    kind = getattr(nibabel, f"Nifti{version}Image")
    image = kind.from_file_map(kind.make_file_map({"image": stream}), mmap=False)
    stored, shape = image.dataobj, (*image.shape, 1, 1)[:3]
    if not packed and stored.offset + math.prod(image.shape) * stored.dtype.itemsize > size:
        raise ValueError("the file is truncated")
    directions = nibabel.io_orientation(image.affine)
    if np.isnan(directions).any():
        directions = nibabel.io_orientation(np.eye(4))
    order = np.argsort(directions[:, 0])  # the axes that point right, forwards and up
    sides = np.take(shape, order).tolist()
    axis = _axis_of_slices(sides, np.linalg.norm(image.affine[:3, order], axis=0))
    frames, (width, height) = sides.pop(axis), sides
    colours = len(stored.dtype.names or ())
    bands = math.prod(image.shape[3:]) * max(1, colours)
    check_size(height, width, frames * bands)
    scaled = not colours and (stored.slope, stored.inter) != (1, 0)

    @cache
    def volume() -> Any:
        values = stored.get_unscaled()
        stream.read(1)  # gzip compares its checksum at the end
        if colours:
            values = np.stack([values[name] for name in values.dtype.names], axis=-1)
        return nibabel.apply_orientation(values.reshape(*shape, bands, order="F"), directions)

    def frame(number: int) -> Values:
        values: Values = np.moveaxis(volume(), axis, 0)[number, ::-1, ::-1].T
        return (values * float(stored.slope) + float(stored.inter)).astype(np.float32) if scaled else values

    dtype = "uint8" if colours else "float32" if scaled else stored.dtype
    return Raster(height, width, Form(bands, type_of(dtype), frames), frame)


def _axis_of_slices(sides: list[int], spacings: Values) -> int:
    if 1 in sides:
        return sides.index(1)
    return int(spacings.argmax()) if spacings.max() > _THICK * np.median(spacings) else _AXIAL
