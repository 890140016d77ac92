"""Turn images of any size into the squares that an encoder takes.

Shapes: B batch, C channels, H W an image, S side of the square.
"""

from typing import Literal

import numpy as np
import torch
from pydantic import Field
from torch import Tensor
from torch.nn.functional import interpolate

from stopgrad.errors import require
from stopgrad.frozen import Frozen


class Resize(Frozen):
    """How a whole image is resized for a network. Pretrained weights bring their own values. The random crops
    of the training do not depend on this."""

    interpolation: Literal["bilinear", "bicubic", "legacy"] = "bilinear"
    """How the new pixels are computed. Runs of version 0.1 keep legacy: bilinear without rounding, and small
    images are not enlarged for the crop."""
    crop: float = Field(1.0, ge=0.5, le=1)
    """Share of the shorter side that is kept, in the middle of the image. timm calls it crop_pct."""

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
    """Resize the shorter side and cut out the middle: uint8 (B, C, H, W) -> (B, C, S, S), with S = ``size``.

    The result is that of torchvision's ``Resize`` and ``CenterCrop``, with anti-aliasing. `PLAIN` is computed
    by torch, for all images at once. All others are computed by Pillow, as timm does it: torch rounds some
    pixels differently, so a pretrained network would not give exactly its published features.
    The interpolation "legacy" returns float32 from 0 to 255.
    """
    height, width = images.shape[-2:]
    short, wanted = min(height, width), how.before_crop(size)
    if len(images) > 1 and short < wanted and max(height, width) > 8 * short:
        # enlarged strips are long: a whole batch of them may not fit into memory
        return torch.cat([resize_square(image[None], size, how).clone() for image in images])
    if how.interpolation == "legacy":
        wanted = max(size, min(short, wanted))
        height, width = height * wanted // short, width * wanted // short
        images = _unrounded(images, height, width)
    elif short != wanted:
        height, width = height * wanted // short, width * wanted // short
        images = _by_torch(images, height, width) if how == PLAIN else _by_pillow(images, height, width, how)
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
    if images.shape[1] not in (1, 3):  # Pillow has no such images, or takes the last band for alpha
        return _by_pillow(images.flatten(0, 1)[:, None], height, width, how).unflatten(0, (len(images), -1))[
            :, :, 0
        ]
    pillow = require("PIL.Image", "vision")
    kind = pillow.Resampling[how.interpolation.upper()]
    pixels = images.cpu().permute(0, 2, 3, 1).squeeze(3).numpy()
    resized = np.stack([np.atleast_3d(pillow.fromarray(one).resize((width, height), kind)) for one in pixels])
    return torch.from_numpy(resized).permute(0, 3, 1, 2).to(images.device)
