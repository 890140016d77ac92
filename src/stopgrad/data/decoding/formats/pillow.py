"""The formats that Pillow reads: JPEG, PNG, WebP, AVIF, HEIC, GIF (the first frame), BMP and PPM.

Pillow keeps only 8 bits of 16-bit colour, so such PNG and PPM files are decoded without it.
"""

import importlib
import io
from functools import cache
from importlib.util import find_spec
from typing import IO, TYPE_CHECKING, Any

import numpy as np
import PIL.Image
from numpy.typing import NDArray
from PIL import ImageOps

from stopgrad.data.decoding.formats.raster import (
    OPAQUE,
    TRANSPARENT,
    Form,
    Pixels,
    Raster,
    Values,
    library,
    type_of,
    upright,
)

if TYPE_CHECKING:
    from PIL.Image import Image

ORIENTATION = 0x0112  # EXIF tag; 5 to 8 are images on their side
JPEG = ("JPEG", "MPO")  # MPO: several images in one file, written by phones
COLOUR = Form()
_END = 1 << 16  # bytes at the end of a file that are searched for its end marker
_DEEP = {"I": "int32", "F": "float32", **dict.fromkeys(("I;16", "I;16L", "I;16B", "I;16N"), "uint16")}


def reads_heic() -> bool:
    """Whether HEIC photographs can be read. This needs pillow-heif."""
    return find_spec("pillow_heif") is not None


@cache
def pillow() -> Any:
    """Return the module ``PIL.Image``, with support for HEIC if pillow-heif is installed."""
    if reads_heic():
        importlib.import_module("pillow_heif").register_heif_opener()
    return PIL.Image


def orientation_of(image: "Image") -> object:
    """Return the orientation in the EXIF or XMP data of the file's header."""
    if image.format == "JPEG" and "exif" not in image.info and "xmp" not in image.info:
        return 1
    return pillow().Image.getexif(image).get(ORIENTATION, 1)  # image.getexif() would decode a PNG


def upright_size(image: "Image") -> tuple[int, int]:
    """Return height and width of the upright image, from the file's header alone."""
    return image.size if orientation_of(image) in (5, 6, 7, 8) else image.size[::-1]


def form_of(image: Any) -> Form:
    """Return what an image holds. All 8-bit images count as colour images."""
    if image.format in ("PNG", "PPM") and image.tile:
        raw = image.tile[0].args
        binary = image.tile[0].codec_name == "ppm"
        if (isinstance(raw, str) and raw.endswith(";16B")) or (binary and raw[1] > 255):
            alpha = TRANSPARENT if image.has_transparency_data else OPAQUE
            return Form(3 if "RGB" in str(raw) else 1, type_of("uint16"), alpha=alpha)
    if image.mode in _DEEP:
        return Form(1, type_of(_DEEP[image.mode]))
    return Form(alpha=TRANSPARENT) if image.mode == "RGBA" else COLOUR


def from_pillow(image: Any) -> Raster:
    """Return an open image with all its bits and bands."""
    form = form_of(image)

    def frame(_: int) -> Values:
        if form == COLOUR:
            return eight_bit(image, 3)
        unread = form.dtype == "uint16" and getattr(image, "tile", None)
        if unread and image.format == "PPM":
            image.fp.seek(image.tile[0].offset)
            content = image.fp.read(2 * form.bands * image.height * image.width)
            values = np.frombuffer(content, ">u2").reshape(image.height, image.width, form.bands)
            return values.transpose(2, 0, 1)
        if unread and image.format == "PNG" and (form.bands > 1 or form.alpha):
            image.fp.seek(0)
            content = image.fp.read()
            values = library("imagecodecs").png_decode(content)
            if b"eXIf" in content[-_END:]:
                image.load()
        else:
            values = np.asarray(image)
        return upright(np.atleast_3d(values).transpose(2, 0, 1), orientation_of(image))

    return Raster(*upright_size(image), form, frame)


def mend_ppm(image: Any) -> None:
    """Skip the line feed of a PPM header that ends in CR LF. Pillow would take it for the first value."""
    if image.format != "PPM" or not image.tile or image.tile[0].codec_name == "ppm_plain":
        return
    tile, file = image.tile[0], image.fp
    file.seek(0)
    head = file.read(tile.offset + 1)
    each = len(image.getbands()) * np.dtype(form_of(image).dtype).itemsize
    row = -(-image.width // 8) if image.mode == "1" else image.width * each
    spare = file.seek(0, io.SEEK_END) - tile.offset - row * image.height
    # after a header that ends in CR alone, the first value can be 10 by chance
    if head.endswith(b"\r\n") and (spare == 1 or (spare > 1 and head.count(b"\r\n") > 1)):
        image.tile = [tile._replace(offset=tile.offset + 1)]


def is_whole(file: IO[bytes], kind: str | None) -> bool:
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
    if kind == "JPEG2000":
        file.seek(size - 2)
        return file.read() == b"\xff\xd9"
    if kind in JPEG:
        # phones append more to a photograph, such as a video: then the whole file is searched
        for reach in (2, _END, size):
            file.seek(max(start, size - reach))
            if b"\xff\xd9" in file.read():
                return True
    return False


def eight_bit(image: "Image", channels: int) -> Pixels:
    """Convert an image to upright uint8 (1 or 3, H, W) with Pillow alone."""
    image.load()  # a PNG may have its orientation after the pixels
    if image.getexif().get(ORIENTATION, 1) != 1:  # Pillow would copy an upright image
        image = ImageOps.exif_transpose(image)
    if image.mode in _DEEP:
        return np.repeat(_to_8_bit(np.asarray(image))[None], channels, axis=0)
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
    white: Image = pillow().new("RGBA", image.size, (255, 255, 255, 255))
    white.alpha_composite(image)
    return white


def _to_8_bit(values: NDArray[Any]) -> Pixels:
    """Scale (H, W) as ``data.decoder=1`` does: by the number type if the values fit, else by their ends."""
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
