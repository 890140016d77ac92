"""Measures that tell blank and blurred images from others, without an encoder or labels."""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy.ndimage import laplace

SIDE = 128
"""Larger images are shrunk to about this side, which also removes their noise."""
COARSE = 4
"""Factor between the two scales at which edges are compared."""
FLAT = 0.01
"""Added to the strength of edges, so that an image without any does not count as blurred."""


class Quality(NamedTuple):
    """The lower the ``contrast``, the blanker an image; the lower the ``sharpness``, the more blurred."""

    contrast: float
    sharpness: float


def quality_of(pixels: NDArray[np.uint8]) -> Quality:
    """Measure an image (C, H, W).

    The contrast is the standard deviation of the band that varies most. The sharpness is the strength of the
    edges, over that in a smaller copy. So a pale image or a plain one can be as sharp as any other.

    >>> quality_of(np.zeros((3, 32, 32), np.uint8))
    Quality(contrast=0.0, sharpness=1.0)
    """
    bands = _shrunk(pixels.astype(np.float32), max(1, round(min(pixels.shape[1:]) / SIDE)))
    grey, contrast = bands.mean(0), float(bands.std(axis=(1, 2)).max())
    if min(grey.shape) < 3 * COARSE:
        return Quality(contrast, 1.0)
    return Quality(contrast, _edges(grey) / _edges(_shrunk(grey[None], COARSE)[0]))


def _shrunk(bands: NDArray[np.float32], factor: int) -> NDArray[np.float32]:
    height, width = (side // factor for side in bands.shape[1:])
    blocks = bands[:, : height * factor, : width * factor].reshape(-1, height, factor, width, factor)
    return np.asarray(blocks.mean(axis=2).mean(axis=3))


def _edges(grey: NDArray[np.float32]) -> float:
    """Return the 4-norm of the Laplacian, in which a few sharp edges outweigh much faint noise."""
    squares = np.square(laplace(grey)[1:-1, 1:-1])
    return float(np.square(squares).mean()) ** 0.25 + FLAT
