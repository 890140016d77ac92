"""How l2-normalised vectors lie on the sphere: spread, centre and residual, alignment, uniformity."""

import math

import torch
from torch import Tensor
from torch.nn.functional import normalize

WITHOUT_FLOAT64 = {"mps"}
"""Devices without float64. They also lack some decompositions, depending on the version of PyTorch."""
PAIRS_AT_ONCE = 512
"""Number of rows whose distances from all others are in memory at a time."""


def unit(x: Tensor) -> Tensor:
    """Divide the rows of ``x`` (N, D) by their l2 norms, in float32 at least; a zero row stays zero.

    Examples:
        >>> unit(torch.tensor([[3.0, 4.0]]))
        tensor([[0.6000, 0.8000]])
    """
    return normalize(x.float() if x.dtype.itemsize < 4 else x, dim=-1)


def has_float64(device: torch.device) -> bool:
    """Whether a device computes in float64."""
    return device.type not in WITHOUT_FLOAT64


def decomposable(x: Tensor) -> Tensor:
    """Return ``x`` on a device that has the decompositions of `torch.linalg`: its own, or the CPU."""
    return x if has_float64(x.device) else x.cpu()


def double(x: Tensor) -> Tensor:
    """Return ``x`` in float64, on the CPU if its device does not support float64."""
    return decomposable(x).double()


def matrix(x: Tensor) -> Tensor:
    """Return ``x`` (N, D) in float64.

    Raises:
        ValueError: unless it is a matrix with at least one row.
    """
    if x.ndim != 2 or not len(x):
        raise ValueError(f"x: must be a matrix of at least one row, its shape is {tuple(x.shape)}")
    return double(x)


def embedding_std(x: Tensor) -> Tensor:
    """Mean over dimensions of the standard deviation of the l2-normalised rows, times sqrt(D).

    In [0, 1]: 1 for an isotropic cloud, 0 if all rows point in the same direction. The standard deviation
    divides by N, so the bound of 1 is exact. Source: Chen and He 2021, section 4.1, scaled by sqrt(D).

    >>> float(embedding_std(torch.ones(5, 3)))
    0.0
    """
    return unit(x).std(dim=0, correction=0).mean() * math.sqrt(x.shape[-1])


def center_norm(x: Tensor) -> Tensor:
    """m_o: the norm of the mean of the l2-normalised rows, in [0, 1]; 1 is complete collapse.

    Source: Zhang et al. 2022, section 3.1. With `residual_norm`: m_o^2 + m_r^2 = 1.

    Examples:
        >>> float(center_norm(torch.eye(4)))
        0.5
    """
    return unit(x).mean(dim=0).norm()


def residual_norm(x: Tensor) -> Tensor:
    """m_r: root mean square distance of the l2-normalised rows from their mean, in [0, 1]; 0 is collapse.

    Examples:
        >>> float(residual_norm(torch.tensor([[2.0, 0.0], [-3.0, 0.0]])))
        1.0
    """
    rows = unit(x)
    return (rows - rows.mean(dim=0)).square().sum(dim=-1).mean().sqrt()


def view_noise(x1: Tensor, x2: Tensor) -> float:
    """sigma^2: the variance that two views of an image do not share, divided by the variance that they share.

    Args:
        x1, x2: the views' raw inputs, (B, ...), B at least 2.

    Returns:
        In [0, inf]; infinite if two views of an image are no more alike than two different images.

    Source: Tian et al. 2021, section 3, for augmentations with isotropic noise.

    Examples:
        >>> images, noise1, noise2 = torch.randn(3, 5000, 16)
        >>> round(float(view_noise(3 * images + noise1, 3 * images + noise2)), 1)  # 1 / 9
        0.1
    """
    first, second = (x.detach().flatten(1).float() for x in (x1, x2))
    noise = _variance(first - second) / 2
    shared = _variance(torch.cat([first, second])) - noise
    return noise / shared if shared > 0 else math.inf


def pixel_correlation(images: Tensor) -> float:
    """Return the correlation of each pixel of images (B, C, H, W) with its right neighbour, in [-1, 1].

    It is near 1 in photographs, and near 0 in white noise. The mean of each row is taken away first. NaN if
    no row varies.
    """
    rows = images.detach().float()
    rows = rows - rows.mean(dim=-1, keepdim=True)
    left, right = rows[..., :-1], rows[..., 1:]
    return float((left * right).sum() / (left.norm() * right.norm()))


def _variance(rows: Tensor) -> float:
    # seven times as fast as Tensor.var for small images
    return float((rows - rows.mean(dim=0)).square().mean()) * len(rows) / (len(rows) - 1)


def alignment(x1: Tensor, x2: Tensor) -> Tensor:
    """E ||x1 - x2||^2 of l2-normalised rows of two views (N, D), in [0, 4]; 0 is perfect agreement.

    Source: Shi et al. (RAFT), section 3, L_align; their tables divide it by D, this function does not.

    Examples:
        >>> x = torch.eye(3)
        >>> float(alignment(x, x)), float(alignment(x, -x))
        (0.0, 4.0)
    """
    return (unit(x1) - unit(x2)).square().sum(dim=-1).mean()


def view_correlation(x1: Tensor, x2: Tensor) -> Tensor:
    """Return the correlation of the l2-normalised rows of two views (N, D), in [-1, 1].

    It is about 0 if the views of an image are no more alike than those of different images, and NaN if a view
    does not vary. Unlike `alignment`, it ignores the direction that all rows have in common.
    """
    first, second = (rows - rows.mean(dim=0) for rows in (unit(x1), unit(x2)))
    return (first * second).sum() / (first.norm() * second.norm())


def uniformity(x: Tensor) -> Tensor:
    """log E exp(-2 ||x_i - x_j||^2) over the pairs i != j of l2-normalised rows, in [-8, 0]; 0 is collapse.

    Lower is more uniform. In float64, time O(N^2 D), memory O(N). Source: Shi et al. (RAFT), section 3.

    Raises:
        ValueError: for fewer than two rows.

    Examples:
        >>> round(float(uniformity(torch.eye(3))), 2)
        -4.0
    """
    count = len(x)
    if count < 2:
        raise ValueError(f"uniformity needs at least 2 rows, got {count}")
    rows = unit(double(x))
    squares = rows.square().sum(dim=-1)
    sums = []
    for start in range(0, count, PAIRS_AT_ONCE):
        block = slice(start, start + PAIRS_AT_ONCE)
        distances = squares[block, None] + squares - 2 * rows[block] @ rows.T
        exponents = -2 * distances.clamp(min=0)
        exponents.diagonal(offset=start).fill_(-torch.inf)
        sums.append(exponents.flatten().logsumexp(dim=0))
    return torch.stack(sums).logsumexp(dim=0) - math.log(count * (count - 1))
