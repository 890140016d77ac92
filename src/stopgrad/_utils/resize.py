"""Turn images of any size into the squares that an encoder takes.

Shapes: B batch, C channels, H W an image, S side of the square.
"""

from collections.abc import Iterable
from typing import Annotated, Any, Literal

import numpy as np
import torch
from PIL import Image
from pydantic import Field, field_validator
from torch import Tensor
from torch.nn.functional import interpolate

from stopgrad._utils.frozen import Frozen

Fit = Literal["crop", "pad", "squeeze"]
Percent = Annotated[int, Field(ge=0, lt=100)]
Border = tuple[Percent, Percent, Percent, Percent]
"""Top, bottom, left and right, in percent of the height or the width."""
NO_BORDER: Border = (0, 0, 0, 0)


def leaving_something(border: Border) -> Border:
    """Return a border; `ValueError` if it covers the whole image."""
    if max(border[0] + border[1], border[2] + border[3]) >= 100:
        raise ValueError("leaves nothing of the image")
    return border


class Resize(Frozen):
    """How a whole image is resized for a network. Pretrained weights bring their own values. The random crops
    of the training do not depend on this."""

    interpolation: Literal["bilinear", "bicubic", "legacy"] = "bilinear"
    """How the new pixels are computed."""
    crop: float = Field(1.0, ge=0.5, le=1)
    """Share of the shorter side that is kept, in the middle of the image. timm calls it crop_pct. It
    applies only if fit is crop."""
    fit: Fit = "crop"
    """How an image becomes square. crop keeps its middle. pad keeps all of it and repeats the pixels of its
    edges. squeeze keeps all of it and changes its proportions."""
    trim: Border = NO_BORDER
    """Percent of the image that is cut off first: at the top, the bottom, the left and the right."""
    outside: tuple[float, float] | None = None
    """How much an image may show outside the crop, relative to the inside, before it counts as cut off: at
    its strongest spot, and on average. finetune measures this. null: images are not checked."""

    @field_validator("trim")
    @classmethod
    def _leaves_something(cls, trim: Border) -> Border:
        return leaving_something(trim)

    def __repr_args__(self) -> Iterable[tuple[str | None, Any]]:
        # the keys of saved vectors are made from this text, and those of release 0.3 must stay valid
        unused = (("fit", "crop"), ("trim", NO_BORDER), ("outside", None))
        return [field for field in super().__repr_args__() if field not in unused]

    def before_trim(self, size: int) -> int:
        """Return the side in pixels of an image of which ``size`` pixels are left after trimming."""
        top, bottom, left, right = self.trim
        return size * 100 // (100 - max(top + bottom, left + right))

    def before_crop(self, size: int) -> int:
        """Return the shorter side in pixels of an image from which a square of ``size`` is cut out.

        >>> Resize(crop=0.875).before_crop(224)
        256
        """
        return round(size / self.crop) if self.interpolation == "legacy" else int(size / self.crop)

    def for_timm(self, size: int) -> dict[str, str | float]:
        """Return the nearest settings of timm's transform for squares of ``size``."""
        if self.interpolation != "legacy":
            return {"interpolation": self.interpolation, "crop_pct": self.crop}
        # timm rounds the side down
        return {"interpolation": "bilinear", "crop_pct": size / (self.before_crop(size) + 0.001)}


PLAIN = Resize()
"""Bilinear, and all of the shorter side is kept."""


def resize_square(images: Tensor, size: int, how: Resize = PLAIN) -> Tensor:
    """Make squares of whole images: uint8 (B, C, H, W) -> (B, C, S, S), with S = ``size``.

    A crop is that of torchvision's ``Resize`` and ``CenterCrop``, with anti-aliasing. `PLAIN` is computed
    by torch, for all images at once. All others are computed by Pillow, as timm does it: torch rounds some
    pixels differently, so a pretrained network would not give exactly its published features.
    The interpolation "legacy" returns float32 from 0 to 255.
    """
    images = trimmed(images, how.trim)
    if how.fit == "crop":
        return _cropped(images, size, how)
    if how.fit == "squeeze":
        return _resized(images, size, size, how)
    longer = max(images.shape[-2:])
    # at least 2: a traced export cannot have a side of 1
    height, width = (max(2, side * size // longer) for side in images.shape[-2:])
    return padded(_resized(images, height, width, how), size)


def trimmed(images: Tensor, border: Border) -> Tensor:
    """Return images (..., H, W) without a border. Its widths in pixels are rounded down."""
    if not any(border):
        return images
    (height, width), (top, bottom, left, right) = images.shape[-2:], border
    rows = slice(height * top // 100, height - height * bottom // 100)
    columns = slice(width * left // 100, width - width * right // 100)
    return images[..., rows, columns]


def padded(images: Tensor, size: int) -> Tensor:
    """Put images (B, C, H, W) into the middle of a square, and fill it with the pixels of their edges."""
    for axis in (2, 3):
        side = images.shape[axis]
        places = torch.arange(size, device=images.device) - (size - side) // 2
        images = images.index_select(axis, places.clamp(0, side - 1))
    return images


def _resized(images: Tensor, height: int, width: int, how: Resize) -> Tensor:
    if how.interpolation == "legacy":
        return _unrounded(images, height, width)
    if how.interpolation == "bilinear" and how.crop == 1:
        return _by_torch(images, height, width)
    return _by_pillow(images, height, width, how)


def _cropped(images: Tensor, size: int, how: Resize) -> Tensor:
    height, width = images.shape[-2:]
    short, wanted = min(height, width), how.before_crop(size)
    if len(images) > 1 and short < wanted and max(height, width) > 8 * short:
        # enlarged strips are long: a whole batch of them may not fit into memory
        return torch.cat([_cropped(image[None], size, how).clone() for image in images])
    if how.interpolation == "legacy":
        wanted = max(size, min(short, wanted))
        height, width = height * wanted // short, width * wanted // short
        images = _unrounded(images, height, width)
    elif short != wanted:
        height, width = height * wanted // short, width * wanted // short
        images = _resized(images, height, width, how)
    # rounded as torchvision does
    top, left = round((height - size) / 2), round((width - size) / 2)
    return images[..., top : top + size, left : left + size]


def legacy_square(images: Tensor, size: int) -> Tensor:
    """Do `resize_square` with the rounding of sides and pixels that version 0.1 used to load images."""
    scale = size / min(images.shape[-2:])
    height, width = (max(size, round(side * scale)) for side in images.shape[-2:])
    top, left = (height - size) // 2, (width - size) // 2
    square = _unrounded(images, height, width)[..., top : top + size, left : left + size]
    return square.round_().clamp_(0, 255).to(torch.uint8)


def _unrounded(images: Tensor, height: int, width: int) -> Tensor:
    return interpolate(images.float(), (height, width), mode="bilinear", antialias=True)


def _by_torch(images: Tensor, height: int, width: int) -> Tensor:
    whole = images.device.type == "cpu"  # on other devices torch cannot resize integers
    images = interpolate(
        images if whole else images.float(), (height, width), mode="bilinear", antialias=True
    )
    return images if whole else images.round_().clamp_(0, 255).to(torch.uint8)


def _by_pillow(images: Tensor, height: int, width: int, how: Resize) -> Tensor:
    if images.shape[2:] == (height, width):
        return images
    if images.shape[1] not in (1, 3):  # Pillow has no such images, or takes the last band for alpha
        return _by_pillow(images.flatten(0, 1)[:, None], height, width, how).unflatten(0, (len(images), -1))[
            :, :, 0
        ]
    kind = Image.Resampling[how.interpolation.upper()]
    pixels = images.cpu().permute(0, 2, 3, 1).squeeze(3).numpy()
    pictures = (Image.fromarray(one).resize((width, height), kind) for one in pixels)
    resized = np.stack([np.atleast_3d(np.asarray(one)) for one in pictures])
    return torch.from_numpy(resized).permute(0, 3, 1, 2).to(images.device)
