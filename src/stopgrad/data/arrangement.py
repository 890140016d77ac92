"""Whether place and direction matter in a set of images, judged by their edges.

Shapes: N images, C channels, S side, D features.
"""

from typing import NamedTuple

import torch
from torch import Tensor
from torch.nn.functional import adaptive_avg_pool2d, avg_pool2d, interpolate, normalize

from stopgrad.data.augment.geometry import MIDDLE

SIDE = 34
"""Side in pixels at which `Arrangement.of` looks at images."""
ALIGNED, HANDED, UPRIGHT = 0.1, 0.007, 0.02
"""Thresholds for `alignment`, and for the asymmetries under a flip and under a quarter turn."""
EMPTY = 0.05
"""Largest `rim_share` of images whose rim is background."""
VARIED = 0.14
"""Standard deviation of the backgrounds' brightness, from 0 to 1, above which the scenes are varied."""


class Arrangement(NamedTuple):
    """How the content of images is arranged. The defaults describe everyday photographs.

    Attributes:
        centred: the images have their edges in the same places, and most of them near the middle.
        handed: mirrored images would stand out in the set, as writing does.
        upright: so would images that are turned by 90 degrees.
        empty_rim: the images are centred, and their rim shows only background.
        varied: the background differs much from image to image, as it does outdoors.
    """

    centred: bool = False
    handed: bool = False
    upright: bool = True
    empty_rim: bool = False
    varied: bool = True

    @property
    def is_everyday(self) -> bool:
        """Whether the images are arranged as everyday photographs are."""
        return self.upright and not self.centred and not self.handed

    @classmethod
    def of(cls, images: Tensor) -> "Arrangement":
        """Judge several hundred images (N, C, S, S)."""
        grey = interpolate(images.mean(1, keepdim=True), SIDE, mode="bilinear", antialias=True)
        edges, flipped, turned = map(_edges, (grey, grey.flip(3), grey.rot90(1, (2, 3))))

        def asymmetry(changed: Tensor, cells: int) -> float:
            before, after = (adaptive_avg_pool2d(x, cells).sqrt().flatten(1) for x in (edges, changed))
            return agreement(before - after)

        centred = alignment(images) > ALIGNED and bool(edges[..., 8:-8, 8:-8].mean() > edges.mean())
        return cls(
            centred=centred,
            handed=asymmetry(flipped, 4) > HANDED,
            upright=max(asymmetry(turned, 1), asymmetry(turned, 4)) > UPRIGHT,
            empty_rim=centred and rim_share(grey[:, 0]) < EMPTY,
            varied=bool(backgrounds(grey[:, 0]).std() > VARIED),
        )


def rim_share(grey: Tensor) -> float:
    """Return how much of what stands out in images (N, S, S) lies outside their middle, from 0 to 1.

    A place stands out as far as it differs more from the background than the outermost pixels do.
    """
    distance = _distances(grey.shape[-1])
    contrast = (grey - backgrounds(grey)[:, None, None]).square().mean(0)
    standing_out = (contrast - contrast[distance == distance.max()].mean()).clamp(min=0)
    return float(standing_out[distance > MIDDLE].sum() / standing_out.sum())


def backgrounds(grey: Tensor) -> Tensor:
    """Return the median (N,) of the outermost pixels of images (N, S, S)."""
    distance = _distances(grey.shape[-1])
    return grey[:, distance == distance.max()].median(1).values


def _distances(side: int) -> Tensor:
    """Return for each pixel (S, S) the side of the centred square that reaches it, as a share of ``side``."""
    offsets = (2 * torch.arange(side) + 1 - side).abs() / side
    return torch.maximum(offsets[:, None], offsets)


def alignment(images: Tensor) -> float:
    """Return the mean correlation between the coarse maps of edges of two images (N, C, S, S)."""
    grey = interpolate(images.mean(1, keepdim=True), 33, mode="bilinear", antialias=True)
    edges = avg_pool2d(torch.cat([grey.diff(dim=2)[..., 1:], grey.diff(dim=3)[:, :, 1:]], dim=1).abs(), 4)
    return agreement((edges - edges.mean((2, 3), keepdim=True)).flatten(1))


def agreement(rows: Tensor) -> float:
    """Return the mean cosine between two different rows of (N, D)."""
    return float(cosines(rows).mean())


def cosines(rows: Tensor) -> Tensor:
    """Return the cosines between all different rows of (N, D)."""
    unit = normalize(rows)
    return (unit @ unit.T)[~torch.eye(len(rows), dtype=torch.bool)]


def _edges(grey: Tensor) -> Tensor:
    """Return how much the brightness rises in each of eight directions, (N, 8, S - 2, S - 2)."""
    down, right = grey[..., 2:, 1:-1] - grey[..., :-2, 1:-1], grey[..., 1:-1, 2:] - grey[..., 1:-1, :-2]
    slopes = torch.cat([right, down, (right + down) / 2**0.5, (right - down) / 2**0.5], dim=1)
    return torch.cat([slopes, -slopes], dim=1).relu()
