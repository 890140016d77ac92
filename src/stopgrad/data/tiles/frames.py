"""The picture of a tile or an object within its surroundings."""

from PIL import Image, ImageChops, ImageDraw, ImageFilter, ImageOps
from torch import Tensor

Frame = tuple[int, int, int, int] | Tensor | tuple[()]


def framed(image: Image.Image, box: Frame, side: int, stretch: bool = False) -> Image.Image:
    """Return an image, ``side`` long, with a frame around (left, top, right, bottom).

    In place of that box, bool (H, W) gives the pixels of an object, and () draws no frame.
    The frame lies outside, so it hides nothing of the tile. Its two colours show on any ground.
    """
    image = image.convert("RGB")
    if stretch:
        image = ImageOps.autocontrast(image, cutoff=0.1)
    scale, line = side / max(image.size), max(1 + (side > 160), side // 384)
    image = ImageOps.contain(image, (side, side), Image.Resampling.BICUBIC)
    if isinstance(box, tuple) and not box:
        return image
    for width, colour in ((2 * line, "black"), (line, "yellow")):
        if isinstance(box, Tensor):
            image.paste(colour, mask=_rim(box, image.size, width))
            continue
        left, top, right, bottom = (round(edge * scale) for edge in box)
        corners = (left - width, top - width, right - 1 + width, bottom - 1 + width)
        ImageDraw.Draw(image).rectangle(corners, outline=colour, width=width)
    return image


def _rim(inside: Tensor, size: tuple[int, int], width: int) -> Image.Image:
    """Return the pixels around an object in a picture of this size. A point gets four ticks at the edges."""
    if inside.sum() == 1:  # the object may have any size, so a ring could lie on it
        (across, down), mask = size, Image.new("L", size)
        x, y = ((inside.nonzero()[0].flip(0) + 0.5) * across / len(inside)).tolist()
        tick, pen = across / 10, ImageDraw.Draw(mask)
        for ends in (
            (0, y, tick, y),
            (across - tick, y, across, y),
            (x, 0, x, tick),
            (x, down - tick, x, down),
        ):
            pen.line(ends, 255, 2 * width)
        return mask
    mask = Image.fromarray(inside.numpy()).convert("L")
    mask = mask.resize(size, Image.Resampling.BILINEAR).point(lambda value: 255 * (value > 127))
    grown = mask.filter(ImageFilter.BoxBlur(width)).point(lambda value: 255 * (value > 0))
    return ImageChops.subtract(grown, mask)
