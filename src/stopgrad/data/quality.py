"""Measures that tell blank and blurred images from others, without an encoder or labels."""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy.ndimage import laplace

SIDE = 128
"""Larger images are shrunk to about this side, which also removes their noise."""
SCALES, COARSE = (1, 2, 4), 4
"""Factors by which an image is shrunk, and the further factor of the copy that each is compared with."""
SMALLEST = 4
"""Least side of such a copy."""
FLAT = 0.01
"""Added to the strength of edges, so that an image without any does not count as blurred."""


class Quality(NamedTuple):
    """The lower the ``contrast``, the blanker an image; the lower the ``sharpness``, the more blurred."""

    contrast: float
    sharpness: float


def quality_of(pixels: NDArray[np.uint8]) -> Quality:
    """Measure an image (C, H, W).

    The contrast is the standard deviation of the band that varies most. The sharpness is the strength of the
    edges, over that in a smaller copy. So a pale image or a plain one can be as sharp as any other. The
    lowest of several scales counts, because heavy blur leaves only noise at the finest, which looks sharp.

    >>> quality_of(np.zeros((3, 32, 32), np.uint8))
    Quality(contrast=0.0, sharpness=1.0)
    """
    bands = _shrunk(pixels.astype(np.float32), max(1, round(min(pixels.shape[1:]) / SIDE)))
    grey, contrast = bands.mean(0), float(bands.std(axis=(1, 2)).max())
    scales = [scale for scale in SCALES if min(grey.shape) >= SMALLEST * COARSE * scale]
    ratios = [_edges(grey, scale) / _edges(grey, COARSE * scale) for scale in scales]
    return Quality(contrast, min(ratios, default=1.0))


def _shrunk(bands: NDArray[np.float32], factor: int) -> NDArray[np.float32]:
    height, width = (side // factor for side in bands.shape[1:])
    blocks = bands[:, : height * factor, : width * factor].reshape(-1, height, factor, width, factor)
    return np.asarray(blocks.mean(axis=2).mean(axis=3))


def _edges(grey: NDArray[np.float32], scale: int) -> float:
    """Return the 4-norm of a small copy's Laplacian, in which few sharp edges outweigh much faint noise."""
    squares = np.square(laplace(_shrunk(grey[None], scale)[0])[1:-1, 1:-1])
    return float(np.square(squares).mean()) ** 0.25 + FLAT
