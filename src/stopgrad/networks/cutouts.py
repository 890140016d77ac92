"""Describe an object by its own pixels: feature maps in it and in its rim, and plain measurements.

All that lies beyond the rim is painted over before anything is computed. Stored runs depend on the constants.

Shapes: N objects, C channels, S side of a window. The ``regions`` (N, 4, S, S) are those of `read_cutouts`.
"""

import torch
from torch import Tensor, nn

from stopgrad.networks.adapted import ADAPTED, OUTPUT, Source, SourceName, at_size
from stopgrad.networks.patches import PATCHES

MEASURED = "0o1"
"""The layer that needs no network: the `measurements`."""
AT_ONCE = 3
"""Number of channels that one pass of a pretrained network gets."""
DARK = 0.01
"""Added to a brightness before its logarithm is taken, so that the noise of dark regions stays small."""
FINE, COARSE = 3, 7
"""The sides in pixels of the two blurs that measure texture."""
NEAREST = 7
"""A channel is correlated with so many of the following ones."""


class CutoutSource(Source):
    """A `Source` for the windows of objects. A network with fewer ``channels`` takes several passes."""

    def __init__(self, name: SourceName, network: nn.Module, taken: int, channels: int) -> None:
        super().__init__(name, network, taken)
        self.channels = channels

    def of_window(self, images: Tensor) -> list[Tensor]:
        """Return the features of a disc in the middle. They serve to measure speed and rounding."""
        if not self.name.takes_blocks:
            return super().of_window(images)
        at = torch.linspace(-1, 1, self.name.size, device=images.device)
        radii = torch.hypot(at, at[:, None]) * 4
        regions = (
            torch.stack([radii <= 1, radii <= 2, radii.ceil() == 3, radii.ceil() == 4]) * 4 / len(at) ** 2
        )
        return self.of_objects(at_size(images, len(at)), regions.expand(len(images), -1, -1, -1))

    def of_objects(self, blocks: Tensor, masks: Tensor) -> list[Tensor]:
        """Return the features (N, *) of each layer, for the windows (N, C, S, S) and their regions."""
        if blocks.shape[-1] != self.name.size:  # another source is larger
            shrinking = _shrinking(blocks.shape[-1], self.name.size, blocks.device)
            blocks, masks = at_size(blocks, self.name.size), shrinking @ masks @ shrinking.T
        weights = masks + 1e-3 * masks[:, 1:2]  # an object without a rim stands in for it
        halves = torch.stack([weights[:, 1], weights[:, 2] + weights[:, 3]], 1)
        rim = means(blocks, halves[:, 1:])[:, 0, :, None, None]
        windows = blocks.where(masks[:, 1:].sum(1, keepdim=True) > 0, rim).contiguous()
        vector, maps = windows, list[Tensor]()
        if self.name.layers != (MEASURED,):
            vector, maps = self._outputs(windows.clamp(min=0).sqrt())  # the root brings out dim stains

        def features(layer: str) -> Tensor:
            if layer == MEASURED:
                return measurements(windows, weights)
            return vector if layer == OUTPUT else means(maps[int(layer[0]) - 1], halves).flatten(1)

        return list(map(features, self.name.layers))

    @torch.no_grad()
    def widths(self) -> list[int]:
        """Return the number of features of each layer."""
        example = self._example()[:, :1].expand(-1, self.channels, -1, -1).sigmoid()
        return [features.shape[1] for features in self.of_window(example)]

    def _outputs(self, images: Tensor) -> tuple[Tensor, list[Tensor]]:
        taken, count = len(self.scale), len(images)
        order = torch.arange(-(-self.channels // taken) * taken, device=images.device) % self.channels
        vector, maps = super()._outputs(images[:, order].reshape(-1, taken, *images.shape[2:]))
        return vector.reshape(count, len(vector.flatten()) // count), [
            one.reshape(count, -1, *one.shape[2:]) for one in maps
        ]


def channels_for(name: SourceName, channels: int) -> int:
    """Return the number of channels that a source's network is built for, in images with ``channels``."""
    is_pretrained = name.network != PATCHES and not name.network.startswith(ADAPTED)
    return AT_ONCE if name.usual and is_pretrained else channels


def source_of(name: SourceName, network: nn.Module, channels: int) -> Source:
    """Return the source for images with ``channels``. Its network must be built for `channels_for` them."""
    if name.usual:
        return CutoutSource(name, network, channels_for(name, channels), channels)
    return Source(name, network, channels)


def means(maps: Tensor, weights: Tensor) -> Tensor:
    """Average maps (N, F, H, W) with the weights (N, R, S, S) of some regions: (N, R, F)."""
    if weights.shape[2:] != maps.shape[2:]:
        down, across = (_shrinking(weights.shape[2], side, maps.device) for side in maps.shape[2:])
        weights = down @ weights @ across.T
    weights = weights.flatten(2)
    return weights / weights.sum(2, keepdim=True) @ maps.flatten(2).mT


def measurements(windows: Tensor, regions: Tensor) -> Tensor:
    """Return the `shape`, and for each channel in each region its brightness, ratios and texture: (N, *)."""
    channels, side = windows.shape[1], windows.shape[2]
    first, second = torch.triu_indices(channels, channels, 1, device=windows.device)
    first, second = (one[second - first <= NEAREST] for one in (first, second))
    fine, coarse = (
        blur @ windows @ blur.T for blur in (_blurring(side, one, windows.device) for one in (FINE, COARSE))
    )
    level = means(windows, regions)
    # about the object's own mean, so that the moments of a bright and even region keep their digits
    centred, offset = windows - level[:, 1, :, None, None], level - level[:, 1:2]
    square = centred * centred
    powers = square, square * centred, (windows - fine).abs(), (fine - coarse).abs()
    squares, cubes, *details = (means(one, regions) for one in powers)
    variance = (squares - offset**2).clamp(min=0)
    deviation, logs = (variance + 1e-5).sqrt(), (level + DARK).log()
    skew = (cubes - 3 * offset * variance - offset**3) / deviation**3
    products = (
        means(centred[:, first] * centred[:, second], regions) - offset[..., first] * offset[..., second]
    )
    columns = [
        shape(regions[:, 1]),
        logs,
        logs[:, [0, 0, 1, 2]] - logs[:, [1, 2, 2, 3]],
        logs - logs.mean(2, keepdim=True),
        deviation.log() - logs,
        *((one + 5e-4).log() - logs for one in details),
        skew.asinh(),
        products / (deviation[..., first] * deviation[..., second]),
    ]
    return torch.cat([one.flatten(1) for one in columns], 1)


def shape(areas: Tensor) -> Tensor:
    """Return logarithms (N, 5): of the area, the variances along both axes, their ratio, and the compactness.

    ``areas`` (N, S, S) has what each pixel of an object covers.
    """
    area, pixel = areas.sum((1, 2)), areas.amax((1, 2))
    shares, at = areas / area[:, None, None], torch.arange(areas.shape[1], device=areas.device)
    rows, columns = shares.sum(2), shares.sum(1)
    down, across = (at - (one * at).sum(1, keepdim=True) for one in (rows, columns))
    yy, xx = (rows * down**2).sum(1), (columns * across**2).sum(1)
    apart = torch.hypot((yy - xx) / 2, (down[:, None] @ shares @ across[..., None]).flatten())
    long, short = ((((yy + xx) / 2 + sign * apart + 1 / 12) * pixel).log() for sign in (1, -1))
    return torch.stack([area.log(), long, short, long - short, area.log() - (long + short) / 2], 1)


def _shrinking(side: int, to: int, device: torch.device) -> Tensor:
    """Return how much of each of ``side`` pixels lies in each of ``to`` cells, (to, side)."""
    edges = torch.linspace(0, side, to + 1, device=device)[:, None]
    return (edges - torch.arange(side, device=device)).clamp(0, 1).diff(dim=0)


def _blurring(side: int, width: int, device: torch.device) -> Tensor:
    """Return the matrix (side, side) of a moving average. On a CPU it is much faster than pooling."""
    at = torch.arange(side, device=device)
    near = ((at - at[:, None]).abs() <= width // 2).float()
    return near / near.sum(1, keepdim=True)
