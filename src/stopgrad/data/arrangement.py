"""Whether place and direction matter in a set of images, judged by their edges.

Shapes: N images, C channels, S side, D features.
"""

from typing import NamedTuple

import torch
from torch import Tensor
from torch.nn.functional import adaptive_avg_pool2d, avg_pool2d, interpolate, normalize

SIDE = 34
"""Side in pixels at which `Arrangement.of` looks at images."""
ALIGNED, HANDED, UPRIGHT = 0.1, 0.007, 0.02
"""Thresholds for `alignment`, and for the asymmetries under a flip and under a quarter turn."""


class Arrangement(NamedTuple):
    """How the content of images is arranged. The defaults describe everyday photographs.

    Attributes:
        centred: the images have their edges in the same places, and most of them near the middle.
        handed: mirrored images would stand out in the set, as writing does.
        upright: so would images that are turned by 90 degrees.
    """

    centred: bool = False
    handed: bool = False
    upright: bool = True

    @property
    def is_everyday(self) -> bool:
        """Whether the images are arranged as everyday photographs are."""
        return self == Arrangement()

    @classmethod
    def of(cls, images: Tensor) -> "Arrangement":
        """Judge several hundred images (N, C, S, S)."""
        grey = interpolate(images.mean(1, keepdim=True), SIDE, mode="bilinear", antialias=True)
        edges, flipped, turned = map(_edges, (grey, grey.flip(3), grey.rot90(1, (2, 3))))

        def asymmetry(changed: Tensor, cells: int) -> float:
            before, after = (adaptive_avg_pool2d(x, cells).sqrt().flatten(1) for x in (edges, changed))
            return agreement(before - after)

        return cls(
            centred=alignment(images) > ALIGNED and bool(edges[..., 8:-8, 8:-8].mean() > edges.mean()),
            handed=asymmetry(flipped, 4) > HANDED,
            upright=max(asymmetry(turned, 1), asymmetry(turned, 4)) > UPRIGHT,
        )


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
