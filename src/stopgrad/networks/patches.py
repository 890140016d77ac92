"""A teacher that is computed from the images in seconds. Its features show which small patterns are where.

Small patches of the images are whitened and clustered, and the centres of the clusters are the filters of a
convolution (Coates, Ng and Lee 2011, An analysis of single-layer networks in unsupervised feature learning).
The responses of each filter are averaged over the cells of a grid. A linear map then keeps the directions in
which these averages vary most, and mixes them.

Shapes: B images, C channels, S image side, F filters, G cells a side, D features.
"""

from functools import reduce

import torch
from torch import Tensor, nn
from torch.nn import functional

from stopgrad.diagnostics.spread import decomposable
from stopgrad.errors import UsageError
from stopgrad.networks.whitening import first_convolution

PATCHES = "patches"
"""Name of this teacher in the settings."""
SOFT = 0.05
"""Added to a patch's variance, so that noise in flat patches stays small. Pixels have variance 1."""
SILENT = 0.5
"""Subtracted from the responses of filters; weaker responses become zero."""
DRAWN, ROUNDS = 40_000, 8
"""Number of patches that are clustered, and number of k-means iterations."""
FLOOR = 1e-3
"""Lower bound of the directions' standard deviations, as a fraction of the largest one."""
ROUNDING = 1e-6
"""Their absolute lower bound. All are 0 if the images are equal."""
UNSEEN = 1e-4
"""Fraction of the largest standard deviation below which a direction is dropped."""
SPECTRA = 16
"""Patches with more channels are clustered on this many principal components of the channels."""
_AT_ONCE = 1000
"""Number of patches that are added to their clusters together. So few stay in the processor's cache."""


class PatchEncoder(nn.Module):
    """Patch filters, pooled over the cells of a grid, and a linear map: (B, C, S, S) -> (B, D).

    Its weights are random until `fit` computes them; they are never trained by gradients. In images of 32
    pixels, a patch is 7 pixels wide; in images of 96 pixels, 11. G is 4, or 6 from 64 pixels on. For very
    small images, all are smaller.
    """

    offset: Tensor

    def __init__(self, channels: int, size: int, filters: int = 64, width: int = 128) -> None:
        super().__init__()
        stride = max(2, size // 32)
        patch = min(4 * stride - 1, size // 2)
        places = (size - patch) // stride + 1
        grid = min(4 if size < 64 else 6, places)
        step = places // grid
        self.filters = nn.Conv2d(channels, filters, patch, stride=stride, bias=False)
        self.register_buffer("offset", torch.zeros(filters))
        self.pool = nn.AvgPool2d(places - (grid - 1) * step, step)
        self.linear = nn.Linear(2 * filters * grid**2, width)
        self.requires_grad_(False)

    def forward(self, images: Tensor) -> Tensor:
        """Features (B, D) of normalised images (B, C, S, S)."""
        features: Tensor = self.linear(self.answers(images))
        return features

    @torch.no_grad()
    def answers(self, images: Tensor) -> Tensor:
        """Return each filter's positive and negative response in each cell, (B, 2 F G G)."""
        weight, patch, stride = self.filters.weight, self.filters.kernel_size, self.filters.stride
        mean, square = (_patch_means(x, patch[0], stride[0]) for x in (images, images.square()))
        contrast = (square - mean.square()).clamp(min=0).add(SOFT).sqrt()
        # filters that sum to zero ignore the brightness of a patch
        found = functional.conv2d(images, weight - weight.mean((1, 2, 3), keepdim=True), stride=stride)
        # in bfloat16, an operand of another type would make PyTorch convert all responses there and back
        found = found.div_(contrast.to(found.dtype)).add_(self.offset[:, None, None].to(found.dtype))
        positive = self.pool((found - SILENT).relu_())
        negative = -self.pool(found.add_(SILENT).clamp_(max=0))
        return torch.cat([positive, negative], dim=1).flatten(1).add_(1e-4).sqrt_()

    def emphasis(self, centre: float) -> Tensor:
        """Return exp(-centre r^2) for each of the `answers`. r is 0 in the middle, and 1 at the sides."""
        maps = 2 * self.filters.out_channels
        squares = torch.linspace(-1, 1, round((self.linear.in_features / maps) ** 0.5)).square()
        return torch.exp(-centre * (squares[:, None] + squares)).flatten().repeat(maps)

    @torch.no_grad()
    def fit(self, images: Tensor) -> None:
        """Compute the weights from normalised images (N, C, S, S); draws from torch's global generator."""
        images, device = decomposable(images), images.device
        self.to(images.device)._fit(images)
        self.to(device)

    def _fit(self, images: Tensor) -> None:
        linear = self.linear
        weight, offset = _patterns(images, self.filters)
        self.filters.weight.copy_(weight)
        self.offset.copy_(offset)
        answers = torch.cat([self.answers(batch) for batch in images.split(100)])
        mean, width = answers.mean(0), min(linear.out_features, len(images))
        _, lengths, vectors = torch.svd_lowrank(answers - mean, q=min(width + 16, len(images)), niter=3)
        deviations = lengths.clamp(min=FLOOR * lengths[0]) / len(images) ** 0.5
        deviations.clamp_(min=ROUNDING)
        # few images leave directions without variance, which would be magnified most in all other images
        vectors *= lengths > UNSEEN * lengths[0]
        # each variance is reduced to its square root, so that a few directions do not dominate similarities
        directions = (vectors / deviations.sqrt())[:, :width]
        # each feature is a mixture of all directions: then standardising the features changes little, and
        # weak directions stay weak
        mixture, _ = torch.linalg.qr(torch.randn(width, width, device="cpu").to(images.device))
        linear.weight.zero_()  # a few images fill only the first rows
        linear.weight[:width] = mixture @ directions.T
        linear.bias.copy_(-linear.weight @ mean)


@torch.no_grad()
def pattern_first_layer(network: nn.Module, images: Tensor) -> None:
    """Set the filters of a network's first convolution to the patterns of normalised images.

    The patterns ignore brightness, so two of the filters measure that instead.

    Raises:
        UsageError: without a convolution whose filters are squares that fit into the images.
    """
    layer = first_convolution(network)
    if layer is None or not 1 < layer.kernel_size[0] == layer.kernel_size[1] <= images.shape[-1]:
        raise UsageError(
            "encoder.first_layer: patches needs a convolution with square filters that fit into the images; "
            "use random"
        )
    weight, _ = _patterns(decomposable(images), layer)
    weight -= weight.mean((1, 2, 3), keepdim=True)
    weight[0], weight[-1] = 1 / weight[0].numel(), -1 / weight[0].numel()
    layer.weight.copy_(weight)


def _patterns(images: Tensor, layer: nn.Conv2d) -> tuple[Tensor, Tensor]:
    """Return filters for a layer, the whitened centres of the patches' clusters, and their offsets (F,)."""
    spectra = _spectra(images) if images.shape[1] > SPECTRA else None
    patches = _patches(images, layer.kernel_size[0], spectra)
    mean = patches.mean(0)
    patches -= mean
    values, vectors = torch.linalg.eigh(patches.T @ patches / len(patches))
    whiten = vectors / (values + 0.1).sqrt() @ vectors.T
    centres = _centres(patches @ whiten, layer.out_channels) @ whiten
    weight = centres if spectra is None else spectra.T @ centres.unflatten(1, (SPECTRA, -1))
    return weight.view(layer.weight.shape), -centres @ mean


def _patch_means(images: Tensor, side: int, stride: int) -> Tensor:
    """Return the mean of each patch over its pixels and channels, (B, 1, places, places).

    Rows are averaged first, then columns. This is several times faster than `avg_pool2d` on a CPU.
    """
    grey = reduce(torch.add, images.split(1, dim=1)) / images.shape[1]  # `mean` is slow with channels last
    return grey.unfold(2, side, stride).mean(-1).unfold(3, side, stride).mean(-1)


def _spectra(images: Tensor) -> Tensor:
    """Return the main directions of the pixels' values, (`SPECTRA`, C)."""
    pixels = images[:, :, ::4, ::4].movedim(1, 0).flatten(1)
    directions: Tensor = torch.linalg.eigh(pixels @ pixels.T)[1]
    return directions[:, -SPECTRA:].T


def _patches(images: Tensor, side: int, spectra: Tensor | None) -> Tensor:
    """`DRAWN` random patches with normalised contrast, (N, C side side), or their parts along ``spectra``."""
    places = images.shape[-1] - side + 1
    drawn = []
    for top, left in torch.randint(places, (100, 2)).tolist():
        rows = torch.randint(len(images), (DRAWN // 100,))
        some = images[rows, :, top : top + side, left : left + side].flatten(1)
        some -= some.mean(1, keepdim=True)
        some /= (some.square().mean(1, keepdim=True) + SOFT).sqrt()
        drawn.append(some if spectra is None else (spectra @ some.unflatten(1, (-1, side**2))).flatten(1))
    return torch.cat(drawn)


def _centres(points: Tensor, count: int) -> Tensor:
    """Spherical k-means: ``count`` directions (count, D) that points (N, D) cluster around."""
    centres = functional.normalize(points[torch.randperm(len(points))[:count]])
    for _ in range(ROUNDS):
        length, nearest = (points @ centres.T).max(dim=1)
        sums = torch.zeros_like(centres)
        for start in range(0, len(points), _AT_ONCE):
            rows = slice(start, start + _AT_ONCE)
            sums.index_add_(0, nearest[rows], length[rows, None] * points[rows])
        empty = sums.norm(dim=1, keepdim=True) < 1e-6
        centres = torch.where(empty, centres, functional.normalize(sums))
    return centres
