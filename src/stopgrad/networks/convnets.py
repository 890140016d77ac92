"""The encoders of the recipe one-core: a few convolutions between two layers that are set from the images.

Shapes: B batch, C channels, H W rows and columns of a feature map.
"""

from collections.abc import Iterator
from itertools import pairwise

import torch
from torch import Tensor, nn

from stopgrad.networks.adapted import pool

WIDTHS = {
    "convnet-64": (32, 64, 128, 256),
    "convnet-128": (64, 128, 256, 256),
    "convnet-256": (64, 256, 512, 512),
}
"""Name -> channels of the first layer, and of each trained block."""
POOLED = 2
"""Number of blocks that halve the sides of their maps."""
CELLS = (3, 2, 2)
"""Cells a side in which the last layer reads each block."""
FLAT = 0.1
"""Added to the mean square of a patch's responses, so that the noise in flat patches stays weak."""


class EqualContrast(nn.Module):
    """Scale the channels at each position to a mean square of about 1, as in Coates et al. 2011."""

    def forward(self, maps: Tensor) -> Tensor:
        """Return maps (B, C, H, W) of the same shape."""
        return maps * (maps.square().mean(1, keepdim=True) + FLAT).rsqrt()


class Convnet(nn.Module):
    """One of `WIDTHS`, for images of at least 8 pixels.

    Its last layer reads a grid of cells in every block, and starts as their means over the image. So a
    training that leaves this layer as it is learns features that mean the same everywhere.
    """

    def __init__(self, name: str, channels: int) -> None:
        super().__init__()
        patterns, *self.widths = WIDTHS[name]
        first = nn.Conv2d(channels, patterns, kernel_size=4, stride=2, padding=1, bias=False)
        self.first = nn.Sequential(first, EqualContrast(), nn.ReLU(inplace=True))
        pairs = enumerate(pairwise(WIDTHS[name]))
        self.blocks = nn.ModuleList(_block(*pair, pooled=place < POOLED) for place, pair in pairs)
        areas = torch.tensor(CELLS).square().repeat_interleave(torch.tensor(self.widths))
        means = (torch.eye(len(areas)) / areas).repeat_interleave(areas, dim=1)
        self.last = nn.Linear(means.shape[1], len(means))
        self.last.load_state_dict({"weight": means, "bias": torch.zeros(len(means))})

    def forward(self, images: Tensor) -> Tensor:
        """Return the vectors (B, D) of normalised images. D is the number of channels in all blocks."""
        if self.training and not self.last.weight.requires_grad and not self.last.bias.any():
            # the layer is still the means, and nearly all of its weights are zero
            return torch.cat([maps.mean((2, 3)) for maps in self._maps(images)], dim=1)
        vectors: Tensor = self.last(self.cells(images))
        return vectors

    def cells(self, images: Tensor) -> Tensor:
        """Return the inputs of the last layer: the means in the `CELLS` of each block."""
        pairs = zip(self._maps(images), CELLS, strict=True)
        return torch.cat([pool(maps, central=False, cells=count) for maps, count in pairs], dim=1)

    def emphasis(self, cells: Tensor) -> Tensor:
        """Return factors (E,) with which all blocks vary equally, from the `cells` (N, E) of some images.

        Without them, a ridge would damp some blocks far more than others.
        """
        blocks = cells.split([width * count**2 for width, count in zip(self.widths, CELLS, strict=True)], 1)
        return torch.cat([one.var(0).mean().clamp(min=1e-12).rsqrt().expand(one.shape[1]) for one in blocks])

    def _maps(self, images: Tensor) -> Iterator[Tensor]:
        maps = self.first(images)
        for block in self.blocks:
            maps = block(maps)
            yield maps


def _block(inputs: int, outputs: int, pooled: bool) -> nn.Module:
    convolution = nn.Conv2d(inputs, outputs, kernel_size=3, padding=1, bias=False)
    # pooling comes before the normalisation, which then has a quarter of the work
    pooling = nn.MaxPool2d(2) if pooled else nn.Identity()
    return nn.Sequential(convolution, pooling, nn.BatchNorm2d(outputs), nn.ReLU(inplace=True))
