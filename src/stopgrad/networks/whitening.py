"""Start the first layer with the main patterns of the images, at equal strength."""

import torch
from torch import Tensor, nn

from stopgrad.diagnostics.spread import decomposable
from stopgrad.errors import UsageError

FAINT = 0.01
"""Added to a pattern's variance, so that the weakest patterns stay weak. Pixels have variance 1."""
WIDEST = 3072
"""Of patches with more values, as in hyperspectral images, only the main components are computed."""


def first_convolution(network: nn.Module) -> nn.Conv2d | None:
    """Return the first convolution of a network, if it has one."""
    return next((m for m in network.modules() if isinstance(m, nn.Conv2d)), None)


@torch.no_grad()
def whiten_first_layer(network: nn.Module, images: Tensor) -> None:
    """Set the filters of a network's first convolution to the principal components of the images' patches.

    Neighbouring pixels are nearly equal, so random filters all respond to the same few patterns. The
    responses of the new filters are uncorrelated, with a variance of about 1. Each component is used with
    both signs, as long as there are filters for it; all other filters stay random. Source: the whitening
    layer of Jordan 2024 (94% on CIFAR-10 in 3.29 seconds on a single GPU), section 3.1.

    Args:
        network: changed in place.
        images: normalised, (N, C, S, S).

    Raises:
        UsageError: if the network has no convolution.
    """
    layer = first_convolution(network)
    if layer is None:
        raise UsageError("encoder.first_layer: whitened needs a network with a convolution; use random")
    high, wide = layer.kernel_size
    # (N, C, rows, columns, high, wide) -> one row for each patch; `functional.unfold` is much slower
    patches = images.unfold(2, high, high).unfold(3, wide, wide).movedim(1, 3).flatten(3).flatten(0, 2)
    patches = patches - patches.mean(0)
    patches = decomposable(patches)
    if patches.shape[1] <= WIDEST:
        variances, components = torch.linalg.eigh(patches.T @ patches / len(patches))
    else:
        _, lengths, vectors = torch.svd_lowrank(patches, q=min(layer.out_channels, len(patches)))
        variances, components = lengths.flip(0).square() / len(patches), vectors.flip(1)
    filters = (components / (variances + FAINT).sqrt()).T.flip(0)[: layer.out_channels // 2]
    filters = torch.cat([filters, -filters])
    layer.weight[: len(filters)] = filters.view(-1, *layer.weight.shape[1:])
