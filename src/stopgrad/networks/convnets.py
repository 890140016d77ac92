"""The encoders of the recipe one-core: four convolutions between two layers that are set from the images.

Shapes: B batch, C channels, H W rows and columns of a feature map.
"""

from collections import OrderedDict

import torch
from torch import Tensor, nn

WIDTHS = {f"convnet-{width}": width for width in (64, 128)}
"""Name -> channels of the first trained convolution. Each further one has twice as many."""
PATTERNS, FEATURES = 32, 512
"""Number of filters in the first layer, and length of the vectors."""
FLAT = 0.1
"""Added to the mean square of a patch's responses, so that the noise in flat patches stays weak."""


class EqualContrast(nn.Module):
    """Scale the channels at each position to a mean square of about 1, as in Coates et al. 2011."""

    def forward(self, maps: Tensor) -> Tensor:
        """Return maps (B, C, H, W) of the same shape."""
        return maps * (maps.square().mean(1, keepdim=True) + FLAT).rsqrt()


class Quarters(nn.Module):
    """The means in the four quarters of a map, like ``AdaptiveAvgPool2d(2)``, but with a faster gradient."""

    def forward(self, maps: Tensor) -> Tensor:
        """Return the means (B, 4 C) of maps (B, C, H, W), quarter by quarter."""
        rows, columns = (_halves(side).to(maps) for side in maps.shape[2:])
        shares = (rows[:, None, :, None] * columns[None, :, None, :]).reshape(1, 4, -1)
        return (shares.expand(maps.shape[0], -1, -1) @ maps.permute(0, 2, 3, 1).flatten(1, 2)).flatten(1)


def _halves(side: int) -> Tensor:
    """Return the weights (2, side) of the means of both halves. A middle position belongs to both."""
    half = (side + 1) // 2
    first = (torch.arange(side) < half) / half
    return torch.stack([first, first.flip(0)])


def convnet(name: str, channels: int) -> nn.Sequential:
    """Build one of `WIDTHS`, for images of at least 8 pixels.

    Its last layer starts as the mean of the four quarters. So a training that leaves this layer as it is
    learns features that mean the same everywhere in the image.
    """

    def block(inputs: int, outputs: int, pooled: bool) -> nn.Module:
        convolution = nn.Conv2d(inputs, outputs, kernel_size=3, padding=1, bias=False)
        # pooling comes before the normalisation, which then has a quarter of the work
        pooling = nn.MaxPool2d(2) if pooled else nn.Identity()
        return nn.Sequential(convolution, pooling, nn.BatchNorm2d(outputs), nn.ReLU(inplace=True))

    width = WIDTHS[name]
    layers = OrderedDict(
        patterns=nn.Conv2d(channels, PATTERNS, kernel_size=4, stride=2, padding=1, bias=False),
        contrast=EqualContrast(),
        positive=nn.ReLU(inplace=True),
        block1=block(PATTERNS, width, pooled=True),
        block2=block(width, 2 * width, pooled=True),
        block3=block(2 * width, 4 * width, pooled=False),
        quarters=Quarters(),
        last=(last := nn.Linear(16 * width, FEATURES)),
    )
    with torch.no_grad():
        last.weight.copy_(torch.eye(4 * width)[torch.arange(FEATURES) % (4 * width)].repeat(1, 4) / 4)
        last.bias.zero_()
    return nn.Sequential(layers)
