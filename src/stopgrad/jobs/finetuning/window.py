"""How much of each image the small network sees.

It has few pixels to spend. If the classes show in the middle, as with cells, the rest is better left out. The
network tells this before it is trained: from the middle, its vectors fit the teacher's classes better.

Shapes: N images, C channels, S side, D width of the vectors.
"""

from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import one_hot

from stopgrad._utils import progress
from stopgrad._utils.resize import Resize
from stopgrad.classifiers.labels import Ints
from stopgrad.data.sources import Part
from stopgrad.data.views import scaled
from stopgrad.embedding.squares import Squares
from stopgrad.networks.encoders import Encoder
from stopgrad.runs.build import DataFacts

CROPS = (0.8, 0.6)
"""Shares of the shorter side that are tried."""
FEWEST, MOST = 200, 600
"""Bounds of the number of images on which they are compared."""
GAIN = 0.15
"""Share by which the error must fall for a smaller window."""
RIDGE = 0.1
"""The ridge of the regression, as a share of the number of images."""
BATCH = 32


class Loaded(NamedTuple):
    """The ``rows`` (N,) that were read, their ``images`` as uint8 (N, C, S, S), and how many could not be."""

    rows: Ints
    images: Tensor
    unreadable: int


def squares(
    part: Part, rows: Ints, side: int, resize: Resize, enough: Callable[[int], bool] = lambda _: False
) -> Loaded:
    """Read images in this order, until ``enough`` is true for the number of those that were tried."""
    found, images = list[int](), torch.empty(len(rows), part.channels, side, side, dtype=torch.uint8)
    unreadable = 0
    with closing(Squares(part, rows, side, resize, True, b"", np.empty(0, np.int64)).read()) as reads:
        for read in reads:
            images[len(found) : len(found) + len(read.new)] = read.pixels
            found += [seen.row for seen in read.new]
            unreadable += len(read.unreadable)
            progress.advance(len(read.new) + len(read.unreadable))
            if enough(len(found) + unreadable):
                break
    images = images if len(found) == len(rows) else images[: len(found)].clone()
    return Loaded(np.array(found, np.int64), images, unreadable)


def best_window(part: Part, rows: Ints, classes: Tensor, encoder: Encoder, facts: DataFacts) -> Resize | None:
    """Return a window that is clearly better than the encoder's own for the ``classes`` (N,) of some rows."""
    if len(rows) < FEWEST:
        return None
    whole, class_of = encoder.settings.resize, dict(zip(rows.tolist(), classes.tolist(), strict=True))
    mean, std = (torch.tensor(values)[:, None, None] for values in (facts.mean, facts.std))

    @torch.no_grad()
    def error_of(resize: Resize) -> float:
        read, images, _ = squares(part, np.sort(rows[:MOST]), encoder.image_size, resize)
        vectors = torch.cat([encoder((scaled(some) - mean) / std) for some in images.split(BATCH)])
        return held_out_error(vectors, torch.tensor([class_of[row] for row in read.tolist()]))

    encoder.eval()
    with progress.phase("Choosing how much of each image to show", kept=False):
        errors = {crop: error_of(whole.but(fit="crop", crop=crop)) for crop in CROPS}
        best = min(errors, key=errors.__getitem__)
        return whole.but(fit="crop", crop=best) if errors[best] < (1 - GAIN) * error_of(whole) else None


def held_out_error(vectors: Tensor, classes: Tensor) -> float:
    """Return the leave-one-out squared error of a ridge regression from vectors (N, D) to classes (N,)."""
    scaled = ((vectors - vectors.mean(0)) / (vectors.std(0) + 1e-6)).double()
    targets = one_hot(classes).double()
    inverse = torch.linalg.inv(scaled @ scaled.T + RIDGE * len(scaled) * torch.eye(len(scaled)))
    errors = inverse @ (targets - targets.mean(0)) / inverse.diag()[:, None]
    return float(errors.square().sum(1).mean())
