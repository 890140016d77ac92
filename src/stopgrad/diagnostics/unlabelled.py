"""The quality of an encoder without labels: how much its vectors of two views of an image have in common.

`quality_by_image` defines this measure. All comparisons of encoders without labels use it. A high quality can
come from colours alone; `colour_share` shows that.

Legend: N images; z1 and z2 (N, D) the vectors of two augmented views, row i of both of image i.
"""

import math

import torch
from torch import Tensor

from stopgrad.diagnostics.spread import PAIRS_AT_ONCE, double, matrix, unit

RELIABILITY = {
    "runs": 89,
    "among": 8,
    "points_lost": 0.5,
    "points_lost_by_chance": 10.8,
    "source": "benchmarks/diagnosis/quality.py",
}
"""How much accuracy is lost if the quality chooses among some of these runs, measured with labels: the mean
number of points from the chosen run to the best one, and the same for a random choice. The runs are on
CIFAR-10, and took no part in choosing the measure."""


def quality(z1: Tensor, z2: Tensor) -> float:
    """Return how many bits two views of an image share in these vectors. Higher is better, 0 is nothing.

    Take the vector of one view, and sort the second views of all N images by their similarity to it. The
    nearer the right one is to the front, the more the vector says about its image: a place among the first
    half is worth one bit more than any place, one among the first quarter two bits, and so on. The quality is
    the mean over all images. It is at most log2(N) - 1.44.

    This estimates the mutual information of the two vectors. It is exact if the second view lies anywhere
    within a short distance of the first with equal probability.

    Rotation and scale of the vectors and the order of the images do not matter. Compare only vectors of the
    same images and views. Use some hundred images or more, which were not trained on.

    Args:
        z1, z2: the vectors of two augmented views, (N, D) each, N at least 2.

    Raises:
        ValueError: if the shapes differ, or if there are fewer than two images.

    >>> x = torch.eye(1000)
    >>> round(quality(x, x), 2)
    8.53
    """
    return float(quality_by_image(z1, z2).mean())


def quality_by_image(z1: Tensor, z2: Tensor) -> Tensor:
    """Return what each image adds to `quality`, (N,), float64. The quality is their mean.

    So the error of the mean is known, and encoders can be compared image by image. All values are NaN if a
    vector is not finite.

    Raises:
        ValueError: as for `quality`.

    Examples:
        >>> z1 = torch.randn(200, 16)
        >>> z2 = z1 + 0.1 * torch.randn(200, 16)
        >>> z2[7] = -z1[7]  # the views of this image disagree
        >>> int(quality_by_image(z1, z2).argmin())
        7
    """
    if z1.shape != z2.shape or z1.ndim != 2 or len(z1) < 2:
        shapes = f"{tuple(z1.shape)} and {tuple(z2.shape)}"
        raise ValueError(f"z1, z2: must be two views' vectors (N, D), N >= 2, their shapes are {shapes}")
    first, second = matrix(z1.detach()), matrix(z2.detach())
    centre = (first.mean(dim=0) + second.mean(dim=0)) / 2
    if not centre.isfinite().all():
        return torch.full_like(first[:, 0], math.nan)
    first, second = unit(first - centre), unit(second - centre)
    places = (_places(first, second).log2() + _places(second, first).log2()) / 2
    by_chance = math.lgamma(len(first) + 1) / len(first) / math.log(2)  # the mean of log2 of 1 to N
    return by_chance - places


def _places(asked: Tensor, among: Tensor) -> Tensor:
    """Return the place (N,) of row i of ``among`` by similarity to row i of ``asked``, from 1 to N.

    Of several equal rows, each has the place of the last.
    """
    found = []
    for start in range(0, len(asked), PAIRS_AT_ONCE):
        similar = asked[start : start + PAIRS_AT_ONCE] @ among.T
        found.append((similar >= similar.diagonal(start)[:, None]).sum(dim=1))
    return double(torch.cat(found))


def colour_share(vectors: Tensor, images: Tensor) -> float:
    """Return the share of the variance of the vectors that the colours of their images explain, at most 1.

    The colours of an image are its mean colour and the square root of its histogram with 3 x 3 x 3 bins. They
    do not depend on where a pixel is, so they say nothing about shapes. The share is the adjusted R^2 of a
    linear regression of the l2-normalised vectors on them. So it is near 0 for vectors that have nothing to
    do with colours, also if there are few images. It is NaN if a vector is not finite.

    Args:
        vectors: (N, D), one for each image. N must be at least 32; use some hundred.
        images: uint8 (N, 3, H, W).

    Examples:
        >>> images = torch.randint(256, (500, 3, 4, 4), dtype=torch.uint8)
        >>> mean_colours = images.float().mean((2, 3))
        >>> round(colour_share(mean_colours, images), 1)
        1.0
    """
    level = (images.cpu() // 86).flatten(2)
    bins = 9 * level[:, 0] + 3 * level[:, 1] + level[:, 2]
    histogram = torch.stack([image.bincount(minlength=27) for image in bins]) / bins.shape[1]
    mean = torch.stack([image.mean((1, 2), dtype=torch.float32) for image in images.cpu()]) / 255
    colours, h = torch.cat([histogram.sqrt(), mean], dim=1).double(), unit(matrix(vectors.cpu()))
    basis, lengths, _ = torch.linalg.svd(colours - colours.mean(0), full_matrices=False)
    basis, h = basis[:, lengths > 1e-6 * lengths[0]], h - h.mean(0)
    left = 1 - (basis.T @ h).square().sum() / h.square().sum()
    return float(1 - left * (len(h) - 1) / (len(h) - 1 - basis.shape[1]))
