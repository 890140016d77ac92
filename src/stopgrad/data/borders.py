"""Where images have content, and which border of them is empty.

A pixel is content if it differs from the background, the median of the image's outermost pixels.

Shapes: N images, C channels, H W pixels, S side.
"""

import torch
from torch import Tensor
from torch.nn.functional import adaptive_avg_pool2d

from stopgrad._utils.resize import NO_BORDER, Border, Resize, trimmed

NOISE, NOISE_SHARE = 8, 1 / 16
"""Differences from the background that are not content: at most so many levels of 255, and at most this share
of the image's largest difference. The second bound keeps the content of dim images."""
BLANK: Border = (99, 99, 99, 99)
"""The `empty_border` of an image without content."""
TAIL, ROOM = 0.1, 0.75
"""Share of the content on each side that is not its core, and the room around it in widths of that core."""
WORTHWHILE = 0.7
"""A border counts only if it leaves less than this share of the area."""
CELLS = 20
"""Side of the grid on which the inside of a crop is compared with its outside."""


def content(image: Tensor) -> Tensor:
    """Return which pixels (H, W) of a uint8 image (C, H, W) are content."""
    rim = torch.cat([image[:, 0], image[:, -1], image[:, :, 0], image[:, :, -1]], dim=1)
    background = rim.median(1).values[:, None, None]
    difference = (image.to(torch.int16) - background).abs_().amax(0)
    return difference > min(NOISE, int(NOISE_SHARE * int(difference.max())))


def empty_border(image: Tensor) -> Border:
    """Return the widest border of a uint8 image (C, H, W) that has no content."""
    filled = content(image)
    if not filled.any():
        return BLANK
    return (*_empty_ends(filled.any(1)), *_empty_ends(filled.any(0)))


def loses_content(image: Tensor, trim: Border) -> bool:
    """Return whether a uint8 image (C, H, W) has content in the border ``trim``."""
    return any(trim) and any(empty < cut for empty, cut in zip(empty_border(image), trim, strict=True))


def beyond_crop(image: Tensor, crop: float) -> tuple[float, float]:
    """Return how much a uint8 image (C, H, W) shows outside a middle square, relative to the inside.

    The square has the share ``crop`` of the shorter side. The figures compare the largest differences from
    the background, and their root mean squares.
    """
    cells, sides = adaptive_avg_pool2d(image.float(), CELLS), image.shape[1:]
    from_middle = (torch.arange(CELLS) + 0.5 - CELLS / 2).abs()
    rows, columns = (from_middle <= max(0.5, CELLS / 2 * crop * min(sides) / side) for side in sides)
    if (is_inside := rows[:, None] & columns).all():
        return 0.0, 0.0
    difference = (cells - cells[:, ~is_inside].median(1).values[:, None, None]).abs().amax(0)
    outer, inner = difference[~is_inside], difference[is_inside]
    mean = outer.square().mean().sqrt() / (inner.square().mean().sqrt() + NOISE)
    return float(outer.max() / (inner.max() + NOISE)), float(mean)


def is_cut_off(image: Tensor, resize: Resize) -> bool:
    """Return whether a uint8 image (C, H, W) has content in its trim, or too much beyond its crop."""
    if resize.outside is None or resize.fit != "crop":
        return loses_content(image, resize.trim)
    shown = beyond_crop(trimmed(image, resize.trim), resize.crop)
    return loses_content(image, resize.trim) or any(map(float.__gt__, shown, resize.outside))


def outskirts(images: Tensor) -> Border:
    """Return the border in which uint8 images (N, C, S, S) have hardly any content, if it is `WORTHWHILE`.

    Each image counts the same, however much content it has.
    """
    density = torch.zeros(images.shape[-2:])
    for filled in map(content, images):
        density += filled / filled.sum().clamp(min=1)
    if not density.any():
        return NO_BORDER

    def ends(profile: Tensor) -> tuple[int, int]:
        share = profile / profile.sum()
        reached = share.cumsum(0)
        before, after = _empty_ends((reached > TAIL) & (reached - share < 1 - TAIL))
        room = int(ROOM * (100 - before - after))
        return max(0, before - room), max(0, after - room)

    border = (*ends(density.sum(1)), *ends(density.sum(0)))
    return border if is_worthwhile(border) else NO_BORDER


def is_worthwhile(border: Border) -> bool:
    """Return whether the content is much larger without this border."""
    top, bottom, left, right = border
    return max(0, 100 - top - bottom) * max(0, 100 - left - right) < WORTHWHILE * 100**2


def _empty_ends(filled: Tensor) -> tuple[int, int]:
    """Return the percent of a row of booleans before its first and after its last True, rounded down."""
    places, length = filled.nonzero()[:, 0], len(filled)
    return 100 * int(places[0]) // length, 100 * (length - 1 - int(places[-1])) // length
