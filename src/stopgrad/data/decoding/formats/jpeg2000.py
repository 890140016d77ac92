"""JPEG 2000 with more than 8 bits or with further bands, read by imagecodecs.

Pillow reads plain pictures. It would cut 16-bit colour to 8 bits, and take infrared for alpha.
"""

import io
import struct
from typing import IO

import numpy as np

from stopgrad.data.decoding.formats.raster import DOUBTFUL, Form, Raster, Values, library, type_of

_CODESTREAM = b"\xff\x4f\xff\x51"
MAGIC = (_CODESTREAM, b"\0\0\0\x0cjP  ")
_SIZE = struct.Struct(">8x4I16xHB")
"""The marker SIZ (ISO 15444-1, A.5.1): two corners, the number of bands, and the depth of the first."""
_CMYK = b"colr\1\0\0\0\0\0\x0c"


def open_jpeg2000(file: IO[bytes]) -> Raster | None:
    """Read the header of a file; None for a plain picture."""
    is_cmyk = _CMYK in file.read(512)
    file.seek(_codestream(file))
    right, bottom, left, top, bands, depth = _SIZE.unpack(file.read(_SIZE.size))
    signed, bits = depth >> 7, (depth & 0x7F) + 1
    kind = type_of(f"{'i' if signed else 'u'}{1 if bits <= 8 else 2 if bits <= 16 else 4}")
    if is_cmyk or (not kind and (bands in (1, 3) or bits < 8)):
        return None

    def frame(_: int) -> Values:
        file.seek(0)
        values = library("imagecodecs").jpeg2k_decode(file.read(), planar=False, numthreads=1)
        return np.atleast_3d(values).transpose(2, 0, 1)

    form = Form(bands - 1, kind, alpha=DOUBTFUL) if bands in (2, 4) else Form(bands, kind)
    raster = Raster(bottom - top, right - left, form, frame)
    file.seek(-2, io.SEEK_END)
    if file.read() != b"\xff\xd9":  # truncated, or followed by metadata
        frame(0)
    return raster


def _codestream(file: IO[bytes]) -> int:
    """Return where the compressed image begins. A .jp2 file has boxes of metadata before it."""
    start = file.seek(0)
    while not (head := file.read(16)).startswith(_CODESTREAM):
        length, header = int.from_bytes(head[:4]), 8
        if length == 1:
            length, header = int.from_bytes(head[8:]), 16
        if head[4:8] == b"jp2c":
            return start + header
        if length < header:
            raise ValueError("the file is truncated, or holds no image")
        start = file.seek(start + length)
    return start
