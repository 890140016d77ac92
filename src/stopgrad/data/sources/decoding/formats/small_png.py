"""Small PNG files that hold nothing but 8-bit grey or RGB pixels, as Pillow and OpenCV write them.

For these, Pillow takes longer to go through the chunks than to decode the pixels. So its decoder is called
directly. All other PNG files, and damaged ones, are left to `pillow.py`.
"""

import struct
import zlib
from dataclasses import dataclass
from typing import IO

import numpy as np

from stopgrad.data.sources.decoding.formats.pillow import COLOUR, pillow
from stopgrad.data.sources.decoding.formats.raster import Pixels, Raster
from stopgrad.data.sources.decoding.range_losses import OnLoss
from stopgrad.data.sources.decoding.reading import Reading

MAGIC = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR"
_START = struct.Struct(">16xII5s4xI4s")
"""Width, height and kind of the image, and length and name of the second chunk."""
_MODES = {b"\x08\0\0\0\0": "L", b"\x08\x02\0\0\0": "RGB"}
"""Pillow's mode for a kind: bit depth, colour type, compression, filter, interlacing."""
_END = b"\0\0\0\0IEND\xaeB`\x82"
_MOST_BYTES, _MOST_PIXELS = 1 << 15, 1 << 16


@dataclass(frozen=True, kw_only=True)
class _SmallPng(Raster):
    mode: str
    compressed: bytes

    def pixels(self, reading: Reading, on_loss: OnLoss | None = None) -> Pixels:
        if reading.bands or reading.spectral:
            return super().pixels(reading, on_loss)
        return _decoded(self.compressed, self.mode, (self.width, self.height), reading.count)


def open_small_png(file: IO[bytes], head: bytes) -> Raster | None:
    """Open a file that begins with ``head``; None if it is not such a PNG."""
    if len(head) < _START.size:
        return None
    width, height, kind, length, name = _START.unpack_from(head)
    if (
        kind not in _MODES
        or name != b"IDAT"
        or length > _MOST_BYTES
        or not 0 < width * height <= _MOST_PIXELS
    ):
        return None
    content = file.read(_START.size + length + 4 + len(_END))
    file.seek(0)
    header, data = content[12 : _START.size - 8], content[_START.size - 4 : -len(_END)]
    if not (content.endswith(_END) and len(data) == length + 8 and _is_intact(header) and _is_intact(data)):
        return None
    mode, compressed = _MODES[kind], data[4:-4]

    def frame(_: int) -> Pixels:
        return _decoded(compressed, mode, (width, height), 3)

    return _SmallPng(height, width, COLOUR, frame, mode=mode, compressed=compressed)


def _is_intact(chunk: bytes) -> bool:
    """Whether a chunk, from its name on, ends in its checksum."""
    return zlib.crc32(chunk[:-4]) == int.from_bytes(chunk[-4:])


def _decoded(compressed: bytes, mode: str, size: tuple[int, int], channels: int) -> Pixels:
    """Return uint8 (1 or 3, H, W), with the values and the memory layout of `eight_bit`."""
    image, wanted = pillow().frombytes(mode, size, compressed, "zip", mode), "L" if channels == 1 else "RGB"
    values = bytearray((image if mode == wanted else image.convert(wanted)).tobytes())
    pixels = np.frombuffer(values, np.uint8).reshape(size[1], size[0], channels)
    return pixels[None, ..., 0] if channels == 1 else pixels.transpose(2, 0, 1)
