"""Count what a range takes from images: values that are clipped, and images that it leaves nearly flat."""

import json
import logging
from collections.abc import Callable
from typing import NamedTuple

import numpy as np
import torch

from stopgrad._utils.shell import quote
from stopgrad.data.decoding.ranges import Floats, envelope
from stopgrad.data.decoding.reading import Spans
from stopgrad.data.usual_names import some

log = logging.getLogger(__name__)

MOST_CLIPPED = 0.1
"""An image is reported if a larger share of one of its bands is clipped."""
FEW_CLIPPED = 0.02
"""If a larger share of the images is clipped, and more than one, the user must choose the range."""
FEWEST_LEVELS = 20
"""An image is flattened if no band keeps so many of the 256 levels. 12 bits in a range of 16 keep 16."""
_MARGIN = 0.02
"""Values that are outside the range by less than this share of it do not count."""
FLATTENED = f"nearly blank, with fewer than {FEWEST_LEVELS} of 256 levels"
ADVICE = "bring the files to one scale, or train with another data.range (image gives each its own)"


class RangeLoss(NamedTuple):
    """The share of an image's pixels that is clipped, in its worst band, and whether it is flattened."""

    clipped: float
    flattened: bool

    @classmethod
    def of(cls, values: Floats, spans: Spans, dtype: str) -> "RangeLoss":
        """Measure values (C, ...) of a number type, with NaN for no-data, or their `percentiles`."""
        values = values.reshape(len(values), -1)
        black, white = np.array(spans if len(spans) == len(values) else [envelope(spans)] * len(values)).T
        width = white - black
        low, high = black - _MARGIN * width, white + _MARGIN * width
        least, most = np.fmin.reduce(values, axis=1), np.fmax.reduce(values, axis=1)
        clipped = 0.0
        for at in np.flatnonzero((least < low) | (most > high)):
            band = values[at][~np.isnan(values[at])]
            # one value below all others, such as an empty border, loses nothing
            outside = (band > high[at]) | ((band < low[at]) & (band > least[at]))
            clipped = max(clipped, float(outside.mean()))
        levels = np.nan_to_num(255 * (most - least) / width).max()
        rounded = dtype.startswith("float") or width.max() > 255
        return cls(clipped, bool(rounded and 0 < levels < FEWEST_LEVELS and clipped <= MOST_CLIPPED))

    @property
    def matters(self) -> bool:
        """Whether the user should be told."""
        return self.flattened or self.clipped > MOST_CLIPPED


OnLoss = Callable[[RangeLoss], None]


def percentiles(values: Floats) -> Floats:
    """Return 101 values of each band that stand for all: (C, H, W) -> (C, 101)."""
    ordered = np.sort(values.reshape(len(values), -1))  # NaN comes last
    known = np.count_nonzero(~np.isnan(ordered), axis=1)
    return np.take_along_axis(ordered, np.linspace(0, known - 1, 101, axis=1).round().astype(int), axis=1)


class RangeLosses:
    """The losses of those of ``count`` rows that have been decoded so far. Worker processes share it."""

    def __init__(self, count: int, name: Callable[[int], str]) -> None:
        self._name = name
        self._losses = torch.full((count, len(RangeLoss._fields)), torch.nan).share_memory_()
        self._told = torch.zeros((), dtype=torch.bool).share_memory_()

    def add(self, row: int, loss: RangeLoss, warn: bool = True) -> None:
        """Record the loss of a row. The first one that matters is logged, unless the caller shows `notes`."""
        self._losses.numpy()[row] = loss
        if loss.matters and not self._told:
            self._told.fill_(True)
            for note in self.notes() if warn else ():
                log.warning("%s", note)

    def of_row(self, row: int) -> tuple[float, ...]:
        """Return the `RangeLoss` of a row as numbers; NaN if it was not measured."""
        return tuple(self._losses[row].tolist())

    def question(self, used: object) -> str | None:
        """Return the message that asks for a range, if the ``used`` one clips more than a few images."""
        shares = self._losses.numpy()[:, 0]
        rows, measured = np.flatnonzero(shares > MOST_CLIPPED), np.count_nonzero(~np.isnan(shares))
        if len(rows) <= max(1, FEW_CLIPPED * measured):
            return None
        return (
            f"the range clips {len(rows):,} of {measured:,} measured images, such as "
            f"{self._name(int(rows[0]))}; to give each image its own, add --set data.range=image; to accept "
            "the clipping, add --set " + quote(f"data.range={json.dumps(used, separators=(',', ': '))}")
        )

    def notes(self) -> list[str]:
        """Return a line on the clipped images and one on the flattened ones, if there are any."""
        shares, flattened = self._losses.numpy().T
        measured, kinds = np.count_nonzero(~np.isnan(shares)), {}
        if len(rows := np.flatnonzero(shares > MOST_CLIPPED)):
            kinds[f"clipped, in {100 * shares[rows].mean():.0f} % of their pixels"] = rows
        if len(rows := np.flatnonzero(flattened > 0)):
            kinds[FLATTENED] = rows
        return [
            f"{len(rows):,} of {measured:,} measured images are {what}: "
            f"{some(map(self._name, rows.tolist()))}; unless this is intended, {ADVICE}"
            for what, rows in kinds.items()
        ]
