"""Decode image files of any kind to uint8 pixels (C, H, W).

How a file is converted:

- EXIF orientation is applied. If there are several frames, as in a GIF, the first is read.
- Transparent images are placed on white, as image viewers do. (``convert("RGB")`` just drops the alpha
  channel. This shows the hidden colour of transparent pixels: line art on a transparent background turns all
  black.)
- 16-bit grey and RGB are scaled from 0..65535 to 0..255, not clipped.
- Floats within [0, 1] are multiplied by 255, and floats within [0, 255] are kept. Other ranges have no
  convention: the image's own minimum becomes 0 and its maximum 255. The same holds for 32-bit integers
  outside 0..65535.
- CMYK, palette, 1-bit and other images are converted by Pillow. Grey is luma, ITU-R BT.601.

RGB JPEGs are decoded by torchvision. The pixels are the same as Pillow's, bit for bit, in less time
(``benchmarks/decode.py``). Small JPEGs without EXIF data are not opened with Pillow at all, because it is
slow to read their header. Callers that do not need all pixels pass ``shrink``: a JPEG can be decoded at a
half, a quarter or an eighth of its size with a fraction of the work.
"""

import importlib
import io
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from importlib.util import find_spec
from typing import IO, TYPE_CHECKING, Any, cast

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from stopgrad.errors import require

if TYPE_CHECKING:
    from PIL.Image import Image

Pixels = NDArray[np.uint8]
#: (height, width) of an upright image -> the factor (1, 2, 4 or 8) by which its sides may be divided
Shrink = Callable[[int, int], int]
_ORIENTATION = 0x0112  # EXIF tag; 5 to 8 are images on their side
_JPEG = ("JPEG", "MPO")  # MPO: several images in one file, written by phones
_END = 1 << 16  # bytes at the end of a file that are searched for its end marker
_SMALL = 1 << 16  # for files up to this many bytes, Pillow's header takes about as long as the decoding
_SMALL_PIXELS = 1 << 22  # a small file that claims more pixels is left to Pillow, which limits their number


class UnreadableImage(Exception):
    """Raised for a file that cannot be decoded. The message is the reason in a few words."""


def printable(path: str) -> str:
    """Return ``path`` with escapes for bytes that are not UTF-8, so that any log or table can hold it."""
    return os.fsencode(path).decode("utf-8", "backslashreplace")


def reads_heic() -> bool:
    """Whether HEIC photographs can be read. This needs pillow-heif."""
    return find_spec("pillow_heif") is not None


@cache
def _pillow() -> Any:
    """Return the module ``PIL.Image``, with support for HEIC if pillow-heif is installed."""
    images = require("PIL.Image", "vision")
    if reads_heic():
        importlib.import_module("pillow_heif").register_heif_opener()
    return images


def read_image(source: str | IO[bytes], channels: int, shrink: Shrink | None = None) -> Pixels:
    """Decode a file into uint8 (channels, H, W), in any memory layout.

    Args:
        source: a path, or a stream, which is then closed.
        channels: 1 or 3.
        shrink: returns by how much the image may be shrunk, if its format can be decoded at a smaller size.

    Raises:
        UnreadableImage: if it is empty, truncated, damaged, larger than Pillow allows, or of an unknown kind.
    """
    if channels == 3 and (small := _small_jpeg(source)) is not None:
        encoded, size = small
        if (shrink is None or shrink(*size) == 1) and (native := _native_jpeg(encoded)) is not None:
            return native
    with _opened(source) as (file, image):
        if image.format in _JPEG:
            factor = 1 if shrink is None else shrink(*_upright(image))
            if factor > 1:
                image.draft(None, (max(1, image.width // factor), max(1, image.height // factor)))
            elif channels == 3 and image.mode in ("RGB", "L"):
                file.seek(0)
                if (native := _native_jpeg(file.read())) is not None:
                    return native
        return to_pixels(image, channels)


def check_image(source: str | IO[bytes]) -> tuple[int, int]:
    """Check that a file is a complete image, by its start and its end. Return height and width when upright.

    It is decoded only if these are not enough. Damage in the middle of a file is found when it is read.

    Raises:
        UnreadableImage: as ``read_image``.
    """
    if (small := _small_jpeg(source)) is not None:
        return small[1]
    with _opened(source) as (file, image):
        if _is_whole(file, image.format):
            return _upright(image)
        height, width = to_pixels(image, 3).shape[1:]
        return height, width


def _is_whole(file: IO[bytes], kind: str | None) -> bool:
    """Whether the end of the file shows that it is complete. False also if only decoding can show it."""
    start, size = file.tell(), file.seek(0, io.SEEK_END)
    if kind == "WEBP":
        file.seek(4)
        return 8 + int.from_bytes(file.read(4), "little") <= size
    if kind in ("AVIF", "HEIF"):
        end = 0  # such a file consists of boxes: the end of the current one
        while 0 <= end < size:
            file.seek(end)
            head = file.read(16)
            length = int.from_bytes(head[:4], "big")
            if length == 1:
                length = int.from_bytes(head[8:], "big")
            end = end + length if length >= 8 else (-1 if length else size)
        return end == size
    if kind == "PNG":
        file.seek(max(start, size - _END))
        last = file.read()
        return b"IEND" in last and b"eXIf" not in last  # eXIf may rotate the image
    if kind in _JPEG:
        # phones append more to a photograph, such as a video: then the whole file is searched
        for reach in (2, _END, size):
            file.seek(max(start, size - reach))
            if b"\xff\xd9" in file.read():
                return True
    return False


@contextmanager
def _opened(source: str | IO[bytes]) -> Iterator[tuple[IO[bytes], "Image"]]:
    """Open an image and yield its file and the image. Any exception becomes ``UnreadableImage``."""
    images = _pillow()
    try:
        with open(source, "rb") if isinstance(source, str) else source as file:
            if not file.read(1):
                raise ValueError("empty file")
            with images.open(file) as image:
                yield file, image
    # decoders raise many exceptions on damaged input: OSError, SyntaxError, ValueError, RuntimeError,
    # struct.error, IndexError, DecompressionBombError, MemoryError ...
    except Exception as error:
        raise UnreadableImage(_reason(source, error)) from error


def _upright(image: "Image") -> tuple[int, int]:
    """Return height and width of the upright image, from the file's header alone."""
    # not image.getexif(): for a PNG it decodes the image
    exif = _pillow().Image.getexif(image)
    on_its_side = exif.get(_ORIENTATION, 1) >= 5
    return image.size if on_its_side else image.size[::-1]


def _small_jpeg(source: str | IO[bytes]) -> tuple[bytes, tuple[int, int]] | None:
    """Return the content of a small, complete JPEG, and its height and width. None if Pillow is needed."""
    if not isinstance(source, str):
        return None
    try:
        if os.path.getsize(source) > _SMALL:
            return None
        with open(source, "rb", buffering=0) as file:
            encoded = file.readall()
    except OSError:
        return None
    size = _size_of_jpeg(encoded) if encoded.startswith(b"\xff\xd8") else None
    return (encoded, size) if size is not None and 0 < size[0] * size[1] <= _SMALL_PIXELS else None


def _size_of_jpeg(encoded: bytes) -> tuple[int, int] | None:
    """Return height and width of a complete JPEG, or None if its header is not enough to find them."""
    at = 2
    while encoded.endswith(b"\xff\xd9") and at + 9 < len(encoded) and encoded[at] == 0xFF:
        mark = encoded[at + 1]
        if mark == 0xE1:  # EXIF, which may rotate the image
            return None
        if 0xC0 <= mark <= 0xCF and mark not in (0xC4, 0xC8, 0xCC):
            return int.from_bytes(encoded[at + 5 : at + 7]), int.from_bytes(encoded[at + 7 : at + 9])
        at += 2 + int.from_bytes(encoded[at + 2 : at + 4])
    return None


def _native_jpeg(encoded: bytes) -> Pixels | None:
    """Decode an RGB or grey JPEG to upright uint8 (3, H, W); return None if torchvision cannot."""
    decode = _decoder()
    if decode is None:
        return None
    try:
        pixels: Pixels = decode(torch.frombuffer(bytearray(encoded), dtype=torch.uint8)).numpy()
    except RuntimeError:
        return None
    if len(pixels) == 1:
        return np.repeat(pixels, 3, axis=0)
    return pixels if len(pixels) == 3 else None  # CMYK has 4


@cache
def _decoder() -> Callable[[Tensor], Tensor] | None:
    """Return the function that `torchvision.io.decode_jpeg` calls, or None without it.

    It returns upright images with the file's own channels.
    """
    try:
        vision = importlib.import_module("torchvision.io")
    except ImportError:
        return None
    # it is deprecated since torchvision 0.29; without it Pillow reads the same pixels
    decode = getattr(torch.ops.image, "decode_jpeg", None)
    if decode is None:
        return None
    mode = vision.ImageReadMode.UNCHANGED.value
    return lambda encoded: cast(Tensor, decode(encoded, mode, True))


def _reason(source: object, error: Exception) -> str:
    if type(error).__name__ == "UnidentifiedImageError":
        return "not an image, or damaged at its start"
    text = str(error).replace("\n", " ").strip().replace(repr(source), "").strip(" :")
    return text or type(error).__name__


def to_pixels(image: "Image", channels: int) -> Pixels:
    """Convert an open Pillow image to uint8 (channels, H, W)."""
    operations: Any = require("PIL.ImageOps", "vision")
    image = operations.exif_transpose(image)
    if image.mode.startswith("I") or image.mode == "F":
        grey = _to_8_bit(np.asarray(image))
        return np.repeat(grey[None], channels, axis=0)
    if image.has_transparency_data:
        image = _over_white(image)
    mode = "L" if channels == 1 else "RGB"
    if image.mode != mode:
        image = image.convert(mode)
    pixels = np.array(image, dtype=np.uint8)
    # channels last in memory, as decoders write them: crops are then resized faster
    return pixels[None] if channels == 1 else pixels.transpose(2, 0, 1)


def _over_white(image: "Image") -> "Image":
    image = image.convert("RGBA")
    white: Image = _pillow().new("RGBA", image.size, (255, 255, 255, 255))
    white.alpha_composite(image)
    return white


def _to_8_bit(values: NDArray[Any]) -> Pixels:
    """Scale integers of more than 8 bits, or floats, (H,W) to uint8, as described at the top of this file."""
    integer = np.issubdtype(values.dtype, np.integer)
    wide = values.astype(np.float64)
    finite = np.isfinite(wide)
    if not finite.any():
        raise ValueError("no finite pixel")
    low, high = float(wide[finite].min()), float(wide[finite].max())
    wide[~finite] = low
    if integer and low >= 0 and high <= 65535:
        wide /= 257
    elif not integer and low >= 0 and high <= 1:
        wide *= 255
    elif integer or low < 0 or high > 255:
        wide = (wide - low) * (255 / max(high - low, np.finfo(np.float64).tiny))
    return np.rint(wide).astype(np.uint8)


def shrink_to(size: int, height: int, width: int) -> int:
    """Return by which factor (8, 4, 2 or 1) an image may be shrunk before ``resize_square``.

    It is the largest that leaves the image at least twice as large as the result. Pixels then differ on
    average by less than 1 of 255 from those made from the full image.
    """
    return next(factor for factor in (8, 4, 2, 1) if factor == 1 or min(height, width) >= 2 * size * factor)
