"""Find the tiles that show too little to be classified, because of no-data or bare glass."""

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.decoding.formats.raster import TRANSPARENT, Raster, Values, with_gaps
from stopgrad.data.tiles._ground import Ground

_SAMPLED = 32
"""At least so many pixels along each side of a tile are looked at."""
_DARKEST_GLASS, _TINT_OF_GLASS = 205, 16
"""Glass has at least the first value in red, green and blue, and these differ by at most the second."""


def _sampled(values: Values) -> Values:
    step = max(1, min(values.shape[1:]) // _SAMPLED)
    return values[:, step // 2 :: step, step // 2 :: step]


def missing_shares(values: Values, tile: Raster, ground: Ground, nodata: float | None) -> Values:
    """Return the share of no-data in each band of a frame (C, H, W), alpha aside."""
    values, form = _sampled(values), tile.form
    bands = values[: form.bands]
    missing = np.isnan(with_gaps(bands, nodata, tile.nodata)) if form.type else np.zeros(bands.shape, bool)
    # With 8 bits, one band may have such a value by chance. Satellite scenes often leave 0 undeclared.
    for mark in (nodata, ground.nodata, 0 if ground.is_mapped and form.bands >= 3 else None):
        if mark is not None and (not form.type or mark == 0):
            missing |= (bands == mark).all(0)
    if form.alpha == TRANSPARENT or (form.alpha and ground.is_mapped):
        missing |= ~(values[-1] > 0)
    return np.asarray(missing.mean((1, 2)))


def glass_share(values: Values, tile: Raster, ground: Ground) -> float:
    """Return the share of bare glass in a frame (C, H, W). Only slides in 8-bit colour have any."""
    if not ground.is_slide or tile.form.type or tile.form.bands != 3:
        return 0.0
    colours = _sampled(values)[:3]
    return float(np.mean((colours.min(0) >= _DARKEST_GLASS) & (np.ptp(colours, 0) <= _TINT_OF_GLASS)))


def lacking_data(missing: Values, bands: Sequence[int] | None, most: float) -> NDArray[np.bool_]:
    """Return which of a scene's N tiles have too much no-data, given their `missing_shares` (N, C).

    One of the ``bands`` in use suffices, unless the whole scene lacks it, as spectrometers do some.
    """
    lacking = missing > most
    if bands and max(bands) <= lacking.shape[1]:
        lacking = lacking[:, np.array(bands) - 1]
    recorded = ~lacking.all(0)
    return np.asarray(lacking[:, recorded].any(1) if recorded.any() else lacking.any(1))
