"""Pictures that a browser can show, of images in any format and with any number of bands."""

import io
from functools import partial
from typing import Any

import numpy as np
import torch
from PIL import Image, ImageOps
from torch import Tensor

from stopgrad.data.decoding.decode import UnreadableImage, shrink_to
from stopgrad.data.objects.store import Objects
from stopgrad.data.sample import in_colour
from stopgrad.data.sources import Part
from stopgrad.data.tiles._surroundings import surroundings
from stopgrad.data.tiles.frames import Frame, framed
from stopgrad.data.workers.parallel import in_parallel

SMALL = 96


def pixels_at(part: Part, row: int, side: int) -> Tensor:
    """Return an image, uint8 (C, H, W), perhaps shrunk towards ``side``. An object is shown close up.

    Raises:
        UnreadableImage: if it is damaged. No other image stands in for it.
    """
    if isinstance(part.store, Objects) and (close := surroundings(part, row, is_close=True)):
        return torch.from_numpy(np.array(framed(as_picture(close[0]), close[1], side))).permute(2, 0, 1)
    return torch.from_numpy(part.decode(row, partial(shrink_to, side)))


def as_picture(pixels: Tensor) -> Any:
    """Return an image (C, H, W) as a grey or colour image of Pillow."""
    shown = pixels if len(pixels) <= 3 else pixels.float()
    shown = in_colour(shown[None])[0].to(torch.uint8).permute(1, 2, 0).squeeze(2)
    return Image.fromarray(np.ascontiguousarray(shown.numpy()))


def thumbnail(
    pixels: Tensor, side: int, format: str = "PNG", stretch: bool = False, frame: Frame | None = None
) -> bytes:
    """Encode a whole image (C, H, W), at most ``side`` pixels long. ``stretch`` raises its contrast.

    With a ``frame``, it is `framed`.
    """
    image = as_picture(pixels)
    if frame is None:
        image.thumbnail((side, side))
        image = ImageOps.autocontrast(image, cutoff=0.1) if stretch else image
    else:
        image = framed(image, frame, side, stretch)
    image.save(stream := io.BytesIO(), format, compress_level=1, quality=85)
    return stream.getvalue()


def small_jpegs(part: Part, rows: list[int], side: int = SMALL) -> list[bytes | None]:
    """Return a thumbnail of each image, or None if it has been damaged since it was embedded."""

    def one(row: int) -> bytes | None:
        try:
            return thumbnail(pixels_at(part, row, side), side, "JPEG")
        except UnreadableImage:
            return None

    in_order = sorted(set(rows))  # a large scene is then decoded once for all its objects
    made = in_parallel(part.announced(one), in_order, "Making thumbnails", part.workers)
    return list(map(dict(zip(in_order, made, strict=True)).get, rows))
