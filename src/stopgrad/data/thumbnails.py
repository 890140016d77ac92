"""Pictures that a browser can show, of images in any format and with any number of bands."""

import io
from functools import partial
from typing import Any

import numpy as np
import torch
from PIL import Image, ImageOps
from torch import Tensor
from torch.nn.functional import interpolate, max_pool2d

from stopgrad.data.decoding.decode import UnreadableImage, shrink_to
from stopgrad.data.objects.store import BEYOND, Objects
from stopgrad.data.sample import in_colour
from stopgrad.data.sources import Part
from stopgrad.data.workers.parallel import in_parallel

SMALL = 96


def pixels_at(part: Part, row: int, side: int) -> Tensor:
    """Return an image, uint8 (C, H, W), perhaps shrunk towards ``side``. An object is shown close up.

    Raises:
        UnreadableImage: if it is damaged. No other image stands in for it.
    """
    pixels = torch.from_numpy(part.decode(row, partial(shrink_to, side)))
    return _close_up(pixels, part.store, part.row(row), side) if isinstance(part.store, Objects) else pixels


def _close_up(window: Tensor, objects: Objects, row: int, side: int) -> Tensor:
    """Return the middle of an object's window, with a line around the object."""
    own = objects.side_of(row)
    margin = min(0.25, max(0.0, 0.5 - objects.places[row, 2:4].max() / own))

    def middle(square: Tensor) -> Tensor:
        inner = slice(cut := round(margin * square.shape[1]), square.shape[1] - cut)
        shown: Tensor = interpolate(
            square[None, :, inner, inner].float(), side, mode="bilinear", antialias=True
        )
        return shown[0]

    pixels = middle(window).round().to(torch.uint8)
    masks = middle(torch.from_numpy(np.stack([objects.marked(row, own), objects.beyond(row, own)]))) > 0.5
    pixels[:, masks[1]], marked = BEYOND, masks[:1].float()
    rim = (max_pool2d(marked, 3, 1, 1) > marked)[0]
    pixels[:, rim] = torch.tensor([255, 255, 0] if len(pixels) == 3 else [255], dtype=torch.uint8)[:, None]
    return pixels


def as_picture(pixels: Tensor) -> Any:
    """Return an image (C, H, W) as a grey or colour image of Pillow."""
    shown = pixels if len(pixels) <= 3 else pixels.float()
    shown = in_colour(shown[None])[0].to(torch.uint8).permute(1, 2, 0).squeeze(2)
    return Image.fromarray(np.ascontiguousarray(shown.numpy()))


def thumbnail(pixels: Tensor, side: int, format: str = "PNG", stretch: bool = False) -> bytes:
    """Encode a whole image (C, H, W), at most ``side`` pixels long. ``stretch`` raises its contrast."""
    image = as_picture(pixels)
    image.thumbnail((side, side))
    if stretch:
        image = ImageOps.autocontrast(image, cutoff=0.1)
    image.save(stream := io.BytesIO(), format, compress_level=1, quality=85)
    return stream.getvalue()


def small_jpegs(part: Part, rows: list[int], side: int = SMALL) -> list[bytes | None]:
    """Return a thumbnail of each image, or None if it has been damaged since it was embedded."""

    def one(row: int) -> bytes | None:
        try:
            return thumbnail(pixels_at(part, row, side), side, "JPEG")
        except UnreadableImage:
            return None

    return list(in_parallel(part.announced(one), rows, "Making thumbnails", part.workers))
