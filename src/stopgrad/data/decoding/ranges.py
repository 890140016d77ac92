"""Find the range of 16-bit, signed and float values, and map it to pixels from 0 to 255.

Values are floats here, with NaN for no-data. Shapes: N images, C bands, H W pixels.
"""

import math
from typing import Any

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.decoding.reading import Spans

Floats = NDArray[np.floating[Any]]

OUTLYING_PIXELS, OUTLYING_IMAGES = 0.001, 0.02
"""Shares of an image's pixels, and of the images, that may lie outside the range at each end."""
_FILLERS = (-99999, -32768, -32767, -9999, 32767, 65535)
"""Usual marks of no-data, which files often do not declare."""
_FAR = 8
"""Any other value is such a mark if it lies below the rest by this many times their spread."""
_LOOKED_AT = 1 << 18


def sampling_step(pixels: int) -> int:
    """Return the distance of the rows and columns on which an image of so many pixels is measured."""
    return math.isqrt(pixels // _LOOKED_AT) | 1  # odd, to meet all colours of a sensor's mosaic


def extremes(values: Floats) -> Floats:
    """Return each band's lowest and highest value without outliers, then with them: (C, H, W) -> (C, 4).

    A band without data gives NaN.
    """
    step = sampling_step(values[0].size)
    found = np.full((len(values), 4), np.nan)
    for row, band in zip(found, values[:, ::step, ::step], strict=True):
        if len(ordered := _without_filler(np.sort(band[~np.isnan(band)]))):
            cut = math.ceil(OUTLYING_PIXELS * len(ordered)) if len(ordered) >= 64 else 0
            row[:] = ordered[[cut, -1 - cut, 0, -1]]
    return found


def _without_filler(ordered: Floats) -> Floats:
    for end in ordered[:1].tolist() + ordered[-1:].tolist():
        if end in _FILLERS or end >= 1e19:  # NumPy's masked arrays are filled with 1e20
            rest = ordered[ordered != end]
            if not len(rest) or 0 < rest[-1] - rest[0] < np.abs(rest[[0, -1]] - end).min():
                ordered = rest
    rest = ordered[ordered > ordered[:1]]
    if len(rest) and rest[0] - ordered[0] > _FAR * (rest[-1] - rest[0]) and len(np.unique(rest)) >= 16:
        return rest
    return ordered


def common_range(images: Floats) -> Spans:
    """Return one range for each band from the `extremes` of some images, (N, C, 4)."""
    spans = tuple(_span(band[~np.isnan(band[:, 0])]) for band in images.swapaxes(0, 1))
    black, white = envelope(spans)
    if len(spans) == 3 and all(high - low >= 0.75 * (white - black) for low, high in spans):
        return ((black, white),) * 3  # ranges of their own would gain few levels, and tint the colours
    return spans


def _span(images: Floats) -> tuple[float, float]:
    if not len(images):
        return 0.0, 1.0
    if 4 * (varied := images[:, 2] < images[:, 3]).sum() >= len(images):  # others may hold only no-data
        least, most = images[varied, 0].min(), images[varied, 1].max()
        images = images[varied | (images[:, 2] >= least - _FAR * (most - least))]
    lows, highs = np.sort(images[:, :2], axis=0).T
    cut = math.ceil(OUTLYING_IMAGES * len(images)) if len(images) >= 10 else 0
    margin = (highs[-1 - cut] - lows[cut]) / 2
    # the darkest and the brightest images count too, unless they are far from all others
    low, high = lows[lows >= lows[cut] - margin][0], highs[highs <= highs[-1 - cut] + margin][-1]
    if low == high:  # a few spots on an even ground are no outliers
        low, high = images[:, 2].min(), images[:, 3].max()
    return float(low), float(high if high > low else low + max(1.0, abs(low)))


def envelope(spans: Spans) -> tuple[float, float]:
    """Return the smallest range that contains all of ``spans``."""
    return min(low for low, _ in spans), max(high for _, high in spans)


def customary(low: float, high: float, dtype: str) -> Spans | None:
    """Return 0..1, 0..255 or 0..65535 if the values fill over a quarter of it, or are all equal.

    >>> customary(0.1, 0.9, "float32"), customary(0, 4095, "uint16")
    (((0.0, 1.0),), None)
    """
    for top in (1.0, 255.0, 65535.0) if dtype.startswith("float") else (65535.0, 255.0):
        if low >= -0.02 * top and high <= 1.02 * top and (high - low > top / 4 or high == low):
            return ((0.0, top),)
    return None


def own_range(values: Floats, dtype: str) -> Spans:
    """Return the range of an image (C, H, W) that belongs to no data set. All its bands share it."""
    found = extremes(values)
    ends: Floats = np.fmin.reduce(found)
    ends[1::2] = np.fmax.reduce(found)[1::2]
    low, high = ends[:2] if ends[0] < ends[1] else ends[2:]
    return customary(low, high, dtype) or common_range(ends[None, None])


def scaled(values: Floats, spans: Spans) -> NDArray[np.uint8]:
    """Map values (C, H, W), which are overwritten, to 0..255. Values outside are clipped; NaN becomes 0."""
    low, high = np.array(spans if len(spans) == len(values) else [envelope(spans)]).T[..., None, None]
    with np.errstate(over="ignore", invalid="ignore"):
        values -= low.astype(values.dtype)
        values *= (255 / (high - low)).astype(values.dtype)
    return np.rint(np.fmin(np.fmax(values, 0, out=values), 255, out=values), out=values).astype(np.uint8)
