"""The picture of a tile within its surroundings."""

import io

from PIL import Image, ImageDraw, ImageOps
from torch import Tensor

from stopgrad.data.thumbnails import as_picture


def framed(pixels: Tensor, box: tuple[int, int, int, int], side: int, stretch: bool) -> bytes:
    """Return a PNG of pixels (C, H, W), ``side`` long, with a frame around (left, top, right, bottom).

    The frame lies outside the box, so it hides nothing of the tile. Its two colours show on any ground.
    """
    image = as_picture(pixels).convert("RGB")
    if stretch:
        image = ImageOps.autocontrast(image, cutoff=0.1)
    scale, line = side / max(image.size), max(1, side // 256)
    image = ImageOps.contain(image, (side, side), Image.Resampling.BICUBIC)
    left, top, right, bottom = (round(edge * scale) for edge in box)
    for width, colour in ((2 * line, "black"), (line, "yellow")):
        corners = (left - width, top - width, right - 1 + width, bottom - 1 + width)
        ImageDraw.Draw(image).rectangle(corners, outline=colour, width=width)
    image.save(stream := io.BytesIO(), "PNG", compress_level=1)
    return stream.getvalue()
