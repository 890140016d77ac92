"""Augmentations of colour and tone.

Legend: B images, C channels, H W image.
"""

from itertools import permutations
from typing import Annotated, Literal

import torch
from pydantic import Field
from torch import Tensor

from stopgrad._utils.devices import send
from stopgrad.data.augment.draws import Draws
from stopgrad.data.augment.op import Op, Params, Probability, Sometimes, between, per_image

_LUMA = (0.2989, 0.587, 0.114)
"""Weights of red, green and blue in grey: ITU-R BT.601, rounded as in torchvision."""

_BRIGHTNESS, _CONTRAST, _SATURATION, _HUE = range(4)
_ORDERS = tuple(permutations(range(4)))

Strength = Annotated[float, Field(ge=0)]


def grey(images: Tensor) -> Tensor:
    """(B, C, H, W) -> (B, 1, H, W): luma of colour images, the mean of other bands; grey is not copied."""
    if images.shape[1] == 1:
        return images
    if images.shape[1] != 3:
        return images.mean(1, keepdim=True)
    red, green, blue = images.split(1, 1)
    return torch.mul(red, _LUMA[0]).add_(green, alpha=_LUMA[1]).add_(blue, alpha=_LUMA[2])


class ColorJitter(Op):
    """Change brightness, contrast, saturation and hue, in a random order; torchvision's ColorJitter.

    Each factor is drawn uniformly from [max(0, 1 - strength), 1 + strength]. Saturation and hue have no
    effect unless images have three channels.
    """

    op: Literal["color_jitter"] = "color_jitter"
    p: Probability = 1.0
    """Probability that an image is changed."""
    brightness: Strength = 0.0
    """Strength of the change in brightness."""
    contrast: Strength = 0.0
    """Strength of the change in contrast."""
    saturation: Strength = 0.0
    """Strength of the change in saturation."""
    hue: float = Field(0.0, ge=0, le=0.5)
    """Largest shift of the hue, as a fraction of the colour circle."""

    def sample(self, draws: Draws, height: int, width: int) -> Params:
        """Draw the parameters of every image.

        ``factors``: (B, 4), brightness, contrast, saturation, hue; ``order``: int64 (B, 4), which of them
        comes first, second, ...; ``chosen``: bool (B,).
        """
        unit = draws.uniform("factors", (6,))
        strengths = (self.brightness, self.contrast, self.saturation)
        spans = [(max(0.0, 1.0 - strength), 1.0 + strength) for strength in strengths] + [
            (-self.hue, self.hue)
        ]
        factors = torch.stack([between(unit[:, i], span) for i, span in enumerate(spans)], 1)
        orders = torch.tensor(_ORDERS, device=unit.device)[(unit[:, 4] * len(_ORDERS)).to(torch.int64)]
        return {"factors": factors, "order": orders, "chosen": unit[:, 5] < self.p}

    def apply(self, images: Tensor, params: Params) -> Tensor:
        """Jitter the chosen images in four stages. In each, every image gets the next operation in its order.

        The images are sorted by the stage of their hue shift. So the images that need it in a stage are
        adjacent.
        """
        order, device = params["order"], images.device
        stage_of_hue = (order == _HUE).to(torch.uint8).argmax(1)
        # those not chosen come last, after the last stage
        stages, rows = stage_of_hue.masked_fill_(~params["chosen"], 4).sort(stable=True)
        starts = torch.searchsorted(stages, torch.arange(5, device=rows.device)).tolist()
        factors = params["factors"][rows]
        weights = send(_blend_weights(factors, order[rows], images.shape[1]), device)
        turns = send(factors[:, _HUE], device)
        images = images.index_select(0, send(rows, device))
        chosen = slice(starts[4])
        for stage, weight in enumerate(weights):
            due = slice(starts[stage], starts[stage + 1])
            if self.hue and images.shape[1] == 3:
                shift_hue(images[due], turns[due])
            # also clamps values that the hue shift left outside [0, 1] by rounding
            _blend(images[chosen], weight[:, chosen])
        return images.index_select(0, send(rows.argsort(), device))


def _blend_weights(factors: Tensor, order: Tensor, channels: int) -> Tensor:
    # (4 stages, 3, B, 1, 1, 1): weights of the image, its grey version and its mean grey. Brightness blends
    # with black, contrast with the mean grey, saturation with the grey image. All others leave the image as
    # it is.
    own = factors.gather(1, order)
    contrasts = order == _CONTRAST
    saturates = (order == _SATURATION) & (channels == 3)
    image = torch.where(contrasts | saturates | (order == _BRIGHTNESS), own, 1.0)
    rest = 1.0 - image
    return torch.stack([image, rest * saturates, rest * contrasts]).permute(2, 0, 1)[..., None, None, None]


def _blend(images: Tensor, weight: Tensor) -> None:
    # in place: image * images + to_grey * grey + to_mean * mean grey, clamped
    image, to_grey, to_mean = weight
    plain = grey(images)
    mean = plain.mean((2, 3), keepdim=True).mul_(to_mean)
    # on one channel grey() is the image itself, which is still needed
    goal = torch.mul(plain, to_grey).add_(mean)
    torch.addcmul(goal, images, image, out=images).clamp_(0.0, 1.0)


def shift_hue(images: Tensor, turns: Tensor) -> None:
    """Shift the hue of images (B, 3, H, W) in place by ``turns`` (B,); torchvision's adjust_hue.

    Let m be the smallest channel, and D the largest minus the smallest. The hue is 1 + (g + b - r - m) / D
    sixths of a turn away from red, towards green if g > b and towards blue otherwise. If D is zero, the hue
    does not matter. To convert back, with h in [0, 6): red is m + D clamp(|h - 3| - 1, 0, 1), green is
    m + D clamp(2 - |h - 2|, 0, 1), and blue is m + D clamp(2 - |h - 4|, 0, 1). This is the hexagonal HSV
    model, without a branch on which channel is the largest. Rounding in float32 may leave results slightly
    outside [0, 1].
    """
    red, green, blue = images.unbind(1)
    smallest = torch.minimum(red, green).clamp_(max=blue)
    spread = torch.maximum(red, green).clamp_(min=blue).sub_(smallest)
    full = torch.add(smallest, spread, alpha=2.0)
    none = smallest.sub_(spread)
    hue = torch.add(green, blue).sub_(red).sub_(none)
    hue.div_(spread.clamp(min=torch.finfo(images.dtype).tiny)).copysign_(green - blue)
    # in turns; one turn is added so that the input of frac is never negative
    torch.add((turns + 1.0).view(-1, 1, 1), hue, alpha=1 / 6, out=hue).frac_()
    distance = torch.empty_like(hue)
    for out, base, place, sign in (
        (red, none, 3 / 6, 6.0),
        (green, full, 2 / 6, -6.0),
        (blue, full, 4 / 6, -6.0),
    ):
        torch.sub(hue, place, out=distance).abs_().clamp_(1 / 6, 2 / 6)
        torch.addcmul(base, spread, distance, value=sign, out=out)


class Grayscale(Sometimes):
    """Turn colour images grey, and keep the number of channels; torchvision's RandomGrayscale."""

    op: Literal["grayscale"] = "grayscale"
    p: Probability = 0.1
    """Probability that an image becomes grey."""

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Grey every image."""
        return grey(images).expand_as(images)


class Tint(Sometimes):
    """Change the white balance: multiply each channel by its own factor; clamped to [0, 1].

    Unlike hue and saturation, this also colours a grey background. It has no effect unless images have three
    channels.
    """

    op: Literal["tint"] = "tint"
    strength: Strength
    """The factors are drawn from exp(-strength) to exp(strength), and divided by their geometric mean."""

    def parameters(self, draws: Draws, height: int, width: int) -> Params:
        """``gains``: (B, 3)."""
        logs = between(draws.uniform("gains", (3,)), (-self.strength, self.strength))
        return {"gains": (logs - logs.mean(1, keepdim=True)).exp_()}

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Tint every image."""
        if images.shape[1] != 3:
            return images
        return images.mul_(params["gains"][..., None, None]).clamp_(0.0, 1.0)


class Solarize(Sometimes):
    """Invert the brightest values; torchvision's RandomSolarize."""

    op: Literal["solarize"] = "solarize"
    p: Probability = 0.5
    """Probability that an image is changed."""
    threshold: Probability = 0.5
    """Values from this one up are inverted (0 is black, 1 is white)."""

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Solarize every image."""
        return torch.where(images < self.threshold, images, 1.0 - images)


class LogContrast(Sometimes):
    """Change the contrast: multiply the distance to the image's mean by exp(u), and clamp to [0, 1].

    u is drawn uniformly from +-``strength``.
    """

    op: Literal["log_contrast"] = "log_contrast"
    strength: Strength
    """Strength of the change: the contrast is multiplied by exp(-strength) to exp(strength)."""

    def parameters(self, draws: Draws, height: int, width: int) -> Params:
        """``factor``: (B,)."""
        return {"factor": between(draws.uniform("factor"), (-self.strength, self.strength)).exp_()}

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Change the contrast of every image about its mean over pixels and channels."""
        mean = images.mean((1, 2, 3), keepdim=True)
        return images.sub_(mean).mul_(per_image(params["factor"])).add_(mean).clamp_(0.0, 1.0)


class Brightness(Sometimes):
    """Add one random number to all pixels of an image; clamped to [0, 1]."""

    op: Literal["brightness"] = "brightness"
    strength: Strength
    """The largest number that is added or subtracted."""

    def parameters(self, draws: Draws, height: int, width: int) -> Params:
        """``offset``: (B,)."""
        return {"offset": between(draws.uniform("offset"), (-self.strength, self.strength))}

    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Lighten or darken every image."""
        return images.add_(per_image(params["offset"])).clamp_(0.0, 1.0)
