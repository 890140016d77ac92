"""Notice that a folder's images differ from those that a model was made for.

Other shares of the same kinds of images move the mean vector too, but only within the convex hull of the
model's images. So the measure is the distance of the new mean from that hull: what no reweighting explains.

Shapes: N new images, A images of the model, D width of the vectors.
"""

from typing import NamedTuple

import numpy as np
import torch
from scipy.optimize import nnls
from torch import Tensor
from torch.nn.functional import normalize

from stopgrad.answers.model import Model
from stopgrad.answers.neighbours import nearest, unit

LIMIT = 0.1
"""The distance above which images count as shifted."""
GUESSING = 0.4
"""The distance at which the confidence has fallen to that of guessing."""
FEWEST = 20
"""Number of images below which a shift easily goes unnoticed."""
CONSTRAINT = 10.0
"""Weight of the equation which makes the weights of a mixture add up to 1."""


class Shift(NamedTuple):
    """How far some images are from those of a classifier.

    Attributes:
        distance: of their mean from the nearest mixture of the classifier's images, beyond chance. From 0 to
            about 1, since vectors have length 1.
        affected: the share of the images that lie in the direction of the shift.
        images: the number of images that were compared.
    """

    distance: float
    affected: float
    images: int

    @property
    def shifted(self) -> bool:
        """Whether the images differ by more than the shares of their classes."""
        return self.distance > LIMIT


def measure_shift(model: Model, vectors: Tensor) -> Shift:
    """Compare vectors (N, D) with the images of a model."""
    known, new = model.anchors.float(), unit(vectors, model.mean).float()
    weights = _mixture(known, new.mean(0))
    mixture = weights @ known
    offset = new.mean(0) - mixture
    # Each image has a part of its own, which shrinks in a mean. That of the new ones gets a margin.
    own_variance = 1 - nearest(known, known, 2)[0][:, -1].mean()
    by_chance = 1 / len(new) + own_variance * weights.square().sum()
    distance = float((offset.square().sum() - by_chance).clamp(min=0).sqrt())
    moved = (new - mixture) @ normalize(offset, dim=0) > offset.norm() / 3
    return Shift(distance, float(moved.float().mean()) if distance else 0.0, len(new))


def lowered(confidence: Tensor, shift: Shift, classes: int) -> Tensor:
    """Move the confidence (N,) towards that of guessing, as far as the images have shifted."""
    if not shift.shifted:
        return confidence
    kept = max(0.02, 1 - shift.distance / GUESSING)  # a little remains, to keep the order of the images
    return kept * confidence + (1 - kept) / classes


def _mixture(known: Tensor, mean: Tensor) -> Tensor:
    """Return the weights (A,) of the convex combination of vectors (A, D) that is nearest to ``mean``."""
    equations = np.vstack([known.T.numpy(), np.full(len(known), CONSTRAINT)])
    weights = nnls(equations, np.append(mean.numpy(), CONSTRAINT), maxiter=30 * len(known))[0]
    return torch.from_numpy(weights / weights.sum()).float()
