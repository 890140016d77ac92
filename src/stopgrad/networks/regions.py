"""Describe each object of a block by averages in three regions: its mask, and two bells around its middle.

Stored runs depend on the constants.

Shapes: N objects, B blocks, C channels, F features, G side of a mask, S side of a block.
"""

import torch
from torch import Tensor
from torch.nn.functional import interpolate

from stopgrad._utils.block_sizes import BLOCK, GRID, POINT
from stopgrad.errors import UsageError

BELLS = (1 / 16, 5 / 32)
"""The deviations of the bells, as shares of a block's side."""
REGIONS = 1 + len(BELLS)
PIXELS, SHAPE = "0m3", "0s1"
"""The layers that need no network: `colours` and `shapes`."""


def _moments(masks: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    """Return the masks (N, G, G) with a sum of 1, and how far each row and column is from their middle."""
    shares = masks / masks.sum((1, 2), keepdim=True)
    at = (torch.arange(GRID, device=masks.device) + 0.5) / GRID
    down, across = (at - (shares.sum(other) * at).sum(1, keepdim=True) for other in (2, 1))
    return shares, down[:, :, None], across[:, None]


def regions_of(masks: Tensor) -> Tensor:
    """Return the weights (N, REGIONS, G, G) for masks (N, G, G)."""
    shares, down, across = _moments(masks)
    bells = ((-((down / one) ** 2) / 2).exp() * (-((across / one) ** 2) / 2).exp() for one in BELLS)
    return torch.stack([shares, *bells], 1)


def averages(maps: Tensor, regions: Tensor) -> Tensor:
    """Average maps (1 or N, F, H, W) in the regions of each object: (N, REGIONS F)."""
    weights = interpolate(regions, maps.shape[2:], mode="bilinear", antialias=True).flatten(2)
    weights = weights / weights.sum(2, keepdim=True)
    return (weights @ maps.flatten(2).mT.squeeze(0)).flatten(1)


def colours(images: Tensor, regions: Tensor) -> Tensor:
    """Return the mean and the deviation of each channel in each region, (N, 2 REGIONS C)."""
    powers = interpolate(torch.cat([images, images**2], 1), GRID, mode="bilinear", antialias=True)
    mean, square = averages(powers, regions).unflatten(1, (REGIONS, 2, -1)).unbind(2)
    return torch.cat([mean, ((square - mean**2).clamp(min=0) + 1e-4).sqrt()], 1).flatten(1)


def shapes(masks: Tensor) -> Tensor:
    """Return the logarithms of the area, of the variances along both axes, and of their ratio, (N, 4)."""
    shares, down, across = _moments(masks)
    yy, xx, xy = ((shares * one).sum((1, 2)) for one in (down**2, across**2, down * across))
    apart = (((yy - xx) / 2) ** 2 + xy**2).sqrt()
    long, short = (((yy + xx) / 2 + sign * apart + 1 / (12 * GRID**2)).log() for sign in (1, -1))
    return torch.stack([masks.sum((1, 2)).log(), long, short, long - short], 1)


def needs_outlines(asked: str, advice: str) -> UsageError:
    """Return the error for an encoder that needs outlines, and would get plain images.

    The vector that it gives an object's window has little in common with that of the object.
    """
    return UsageError(
        f"{asked}: this encoder needs the outlines of objects in their fields; {advice}, "
        "or adapt again with --set layers=rings"
    )


def as_blocks(windows: Tensor, size: int) -> tuple[Tensor, Tensor]:
    """Return blocks (B, C, S, S) of mirrored windows, and the mask (B, G, G) of a point in their middle."""
    side = round(size / BLOCK)
    windows = interpolate(windows, side, mode="bilinear", antialias=True)
    at = (torch.arange(size, device=windows.device) - (size - side) // 2) % (2 * side)
    at = torch.minimum(at, 2 * side - 1 - at)
    distance = (torch.arange(GRID, device=windows.device) + 0.5 - GRID / 2).abs()
    covered = (POINT * GRID / 2 + 0.5 - distance).clamp(0, 1)
    return windows[:, :, at][:, :, :, at], (covered[:, None] * covered).expand(windows.shape[0], -1, -1)
