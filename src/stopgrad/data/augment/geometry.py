"""Augmentations that move pixels: crop, flip, rotation, small affine maps.

Legend: B images, C channels, H W image, S target size.
"""

from collections.abc import Sequence
from math import log
from typing import Literal

import torch
from pydantic import Field
from torch import Tensor
from torch.nn.functional import interpolate

from stopgrad._utils.devices import send
from stopgrad.data.augment import resample
from stopgrad.data.augment.draws import Draws
from stopgrad.data.augment.op import Op, Params, PositiveRange, Probability, Range, Sometimes, between

_TRIES = 10
MIDDLE = 0.7
"""Share of the shorter side of an image that counts as its middle."""


class RandomResizedCrop(Op):
    """Crop a random rectangle and resize it to ``size``; torchvision's RandomResizedCrop.

    An area and an aspect ratio (log-uniform) are drawn up to ten times, until the rectangle fits. If none
    fits, the largest centred rectangle with an allowed ratio is used.
    """

    op: Literal["random_resized_crop"] = "random_resized_crop"
    size: int = Field(gt=0)
    """Width and height of the result in pixels. Must equal the size of the views."""
    scale: Range = (0.08, 1.0)
    """Smallest and largest area of the crop, as fractions of the image's area."""
    ratio: PositiveRange = (3 / 4, 4 / 3)
    """Smallest and largest ratio of the crop's width to its height."""
    antialias: bool = True
    """Average over pixels when shrinking, which looks smoother and takes longer."""
    flip: Probability = 0.0
    """Probability of mirroring the crop left to right. Same effect as a horizontal_flip, but faster."""
    interpolation: Literal["bilinear", "bicubic"] = "bilinear"
    """How the crop is resized. bicubic is sharper and slower, and always averages as with antialias."""

    def sample(self, draws: Draws, height: int, width: int) -> Params:
        """``box``: int64 (B, 4) of top, left, height, width; ``flip``: bool (B,)."""
        unit = draws.uniform("box", (2 * _TRIES + 3,))
        area = between(unit[:, :_TRIES], self.scale) * (height * width)
        ratio = between(unit[:, _TRIES : 2 * _TRIES], (log(self.ratio[0]), log(self.ratio[1]))).exp_()
        widths = (area * ratio).sqrt_().round_()
        heights = area.div_(ratio).sqrt_().round_()
        fits = (widths > 0) & (widths <= width) & (heights > 0) & (heights <= height)
        # the first try that fits: argmax gives the first of equal values
        first = fits.to(torch.uint8).argmax(1, keepdim=True)
        found = fits.gather(1, first).squeeze(1)
        fallback = self._fallback(height, width)
        crop_height = torch.where(found, heights.gather(1, first).squeeze(1), fallback[0])
        crop_width = torch.where(found, widths.gather(1, first).squeeze(1), fallback[1])
        place = unit[:, 2 * _TRIES : 2 * _TRIES + 2]
        top = torch.where(found, place[:, 0] * (height - crop_height + 1), (height - fallback[0]) // 2)
        left = torch.where(found, place[:, 1] * (width - crop_width + 1), (width - fallback[1]) // 2)
        # a bound times a number below 1 never rounds up to the bound, so the floor stays inside the image
        box = torch.stack([top, left, crop_height, crop_width], 1).to(torch.int64)
        return {"box": box, "flip": unit[:, -1] < self.flip}

    def apply(self, images: Tensor, params: Params) -> Tensor:
        """(B, C, H, W) -> (B, C, S, S)."""
        box = send(params["box"], images.device, torch.float32)
        flip = send(params["flip"], images.device)
        top, left, tall, wide = box.unbind(1)
        height, width = images.shape[-2:]
        y = resample.centres(top, tall, self.size, torch.zeros_like(flip))
        x = resample.centres(left, wide, self.size, flip)
        if self.interpolation == "bicubic":
            rows, columns = resample.cubics(y, top, tall, height), resample.cubics(x, left, wide, width)
            return resample.separable(images, rows, columns).clamp_(0.0, 1.0)
        # without averaging, bilinear sampling is four times as fast at 224 x 224 as matrix products
        if not self.antialias or max(height, width) <= self.size:
            return resample.bilinear(images, y, x, box)
        rows = resample.triangles(y, top, tall, height)
        return resample.separable(images, rows, resample.triangles(x, left, wide, width))

    def crop(self, image: Tensor, params: Params) -> Tensor:
        """Crop one uint8 image (C, H, W) to (C, S, S) by the first of ``params``; rounds as torchvision."""
        return self.crop_each([image], {name: values[:1] for name, values in params.items()})[0]

    def crop_each(self, images: Sequence[Tensor], params: Params) -> Tensor:
        """Do `crop` for B images with their parameters: (B, C, S, S)."""
        size, pieces = (self.size, self.size), []
        antialias = self.antialias or self.interpolation == "bicubic"
        for image, box, flip in zip(images, params["box"].tolist(), params["flip"].tolist(), strict=True):
            top, left, height, width = box
            piece = image[None, :, top : top + height, left : left + width]
            piece = interpolate(
                piece, size, mode=self.interpolation, align_corners=False, antialias=antialias
            )
            pieces.append(piece.flip(-1) if flip else piece)
        return torch.cat(pieces)

    def _fallback(self, height: int, width: int) -> tuple[int, int]:
        if width / height < self.ratio[0]:
            return round(width / self.ratio[0]), width
        if width / height > self.ratio[1]:
            return height, round(height * self.ratio[1])
        return height, width


class RandomMiddleCrop(RandomResizedCrop):
    """A random_resized_crop of the square in the middle of the image, with 70 % of its shorter side."""

    # a subclass needs its own name in settings files, which mypy takes for a change of type
    op: Literal["random_middle_crop"] = "random_middle_crop"  # type: ignore[assignment]

    def sample(self, draws: Draws, height: int, width: int) -> Params:
        """As for `RandomResizedCrop`."""
        side = max(1, round(MIDDLE * min(height, width)))
        params = super().sample(draws, side, side)
        corner = torch.tensor([(height - side) // 2, (width - side) // 2, 0, 0], device=params["box"].device)
        return {**params, "box": params["box"] + corner}


class HorizontalFlip(Sometimes):
    """Mirror left to right; torchvision's RandomHorizontalFlip."""

    op: Literal["horizontal_flip"] = "horizontal_flip"
    p: Probability = 0.5
    """Probability that an image is mirrored."""

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Mirror every image."""
        return images.flip(-1)


class QuarterTurns(Sometimes):
    """Turn square images by 0, 90, 180 or 270 degrees, each equally often."""

    op: Literal["quarter_turns"] = "quarter_turns"

    def parameters(self, draws: Draws, height: int, width: int) -> Params:
        """``turns``: int64 (B,), from 0 to 3, counter-clockwise."""
        return {"turns": (4 * draws.uniform("turns")).long()}

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Turn every image."""
        turns = params["turns"].view(-1, 1, 1, 1)
        images = torch.where(turns % 2 == 1, images.rot90(1, (2, 3)), images)
        return torch.where(turns >= 2, images.flip(2, 3), images).contiguous()


class Rotation(Sometimes):
    """Rotate about the centre by a random angle of up to +-``degrees``; empty corners become black.

    Same as torchvision's ``rotate`` with bilinear interpolation and no fill, for a uniform angle. Positive
    angles turn counter-clockwise.
    """

    op: Literal["rotation"] = "rotation"
    degrees: float = Field(ge=0, le=180)
    """Largest angle in degrees."""

    def parameters(self, draws: Draws, height: int, width: int) -> Params:
        """``angle``: (B,), degrees."""
        return {"angle": between(draws.uniform("angle"), (-self.degrees, self.degrees))}

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Rotate every image."""
        angle = params["angle"].deg2rad()
        cos, sin, zero = angle.cos(), angle.sin(), torch.zeros_like(angle)
        matrix = torch.stack([cos, -sin, zero, sin, cos, zero], 1).view(-1, 2, 3)
        return resample.affine(images, matrix, padding="zeros")


class Affine(Sometimes):
    """Rotate, zoom, shear and shift in one bilinear resampling; outside the image, its edge is repeated.

    The target's pixel x (from the centre) is read from the source at R(angle) K(shear) x / zoom - shift,
    where K adds shear * y to the first coordinate.
    """

    op: Literal["affine"] = "affine"
    rotation: float = Field(0.0, ge=0)
    """Largest angle of the rotation, in radians."""
    zoom: PositiveRange = (1.0, 1.0)
    """Smallest and largest zoom factor (log-uniform). Above 1 enlarges."""
    shift: float = Field(0.0, ge=0)
    """Largest shift, as a fraction of the image's width or height."""
    shear: float = Field(0.0, ge=0)
    """Largest shear: sideways shift per pixel of height."""

    def parameters(self, draws: Draws, height: int, width: int) -> Params:
        """``matrix``: (B, 2, 3), maps the target's pixels to the source's, both relative to the centre."""
        turn, zoom, shear, shift_x, shift_y = draws.uniform("matrix", (5,)).unbind(1)
        angle = between(turn, (-self.rotation, self.rotation))
        shrink = between(zoom, (log(self.zoom[0]), log(self.zoom[1]))).neg_().exp_()
        slope = between(shear, (-self.shear, self.shear))
        cos, sin = angle.cos() * shrink, angle.sin() * shrink
        right = between(shift_x, (-self.shift * width, self.shift * width))
        down = between(shift_y, (-self.shift * height, self.shift * height))
        rows = [cos, slope * cos - sin, -right, sin, slope * sin + cos, -down]
        return {"matrix": torch.stack(rows, 1).view(-1, 2, 3)}

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Transform every image."""
        return resample.affine(images, params["matrix"], padding="border")
