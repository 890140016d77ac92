"""A classifier that takes cheap vectors, and asks for the full vector only where another class is possible.

A class is possible if its score is within that class's margin of the best. The margins come from images that
have both vectors, as in class-conditional conformal prediction. The full vector's class stands in for a
label. Each class has its own margin, so that a rare one is not given up for the frequent ones.

Shapes: N images, P of them with both vectors, L labelled ones, D width of the vectors, T classes.
"""

from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import normalize

from stopgrad.answers.classifier import Fit, fit_from
from stopgrad.answers.held_out import HeldOut, Stretched, hold_out
from stopgrad.answers.labels import Ints, Labels, Mask
from stopgrad.answers.model import BATCH, Model
from stopgrad.answers.space import Space

AGREEMENT = 0.98
"""Share of each class's images for which the cheap vector must leave that class possible."""
WELL_KNOWN = 25
"""Number of images from which a class's own margin is trusted. With fewer, it nears the widest one needed."""
FAMILIAR = 0.97
"""Share of the familiar images whose cheap vectors count as near enough to a label."""
LEAST_DECIDED = 0.2
"""Share of the images that cheap vectors must decide to be used at all."""


class Pairs(NamedTuple):
    """The sorted ``rows`` (P,) that have both vectors (P, D). They include all labelled and learned images.

    No cheap vector may come from a head that has seen its image. ``novel`` (P,) marks those not to trust.
    """

    rows: Ints
    full: Tensor
    cheap: Tensor
    novel: Tensor


class Gate(NamedTuple):
    """Says for each image alone whether its cheap vector decides.

    Attributes:
        margins: (T,), how far each class must be behind the best to be ruled out.
        nearness: the least cosine with the nearest labelled image.
        calibration: replaces that of the `Model` for the answers of the cascade.
    """

    margins: Tensor
    nearness: Tensor
    calibration: Tensor

    def decides(self, scores: Tensor, nearness: Tensor, novel: Tensor) -> Tensor:
        """Return where (N,) cheap vectors with these scores (N, T) and `nearness_of` are enough."""
        possible = _behind(scores) <= self.margins
        return (possible.sum(1) == 1) & (nearness >= self.nearness) & ~novel


class Cascade(NamedTuple):
    """The ``model`` for full vectors, its ``gate``, and the ``fit`` of both together."""

    model: Model
    gate: Gate
    fit: Fit


def fit_cascade(
    pairs: Pairs, labels: Labels, unseen: Mask, groups: Tensor | None = None,
    stretched: Stretched | None = None,
) -> Cascade | None:  # fmt: skip
    """Fit to full vectors, and score each label as it would be delivered; None if cheap ones do not serve.

    All arguments but the first are those of `hold_out`, for all N images.
    """
    rows, space = torch.from_numpy(pairs.rows), Space(pairs.full)
    of_pairs = (
        Labels(labels.classes, labels.index[pairs.rows], labels.asked[pairs.rows]),
        unseen[pairs.rows],
        None if groups is None else groups[rows],
        stretched and stretched._replace(inherited=stretched.inherited[pairs.rows]),
    )
    full, cheap = hold_out(space, *of_pairs), hold_out(space, *of_pairs, queries=pairs.cheap)
    model = fit_from(space, labels, _among_all(full, rows, groups)).model

    scores = model.scores(pairs.cheap).index_copy(0, cheap.rows, cheap.scores)
    classes = model.scores(pairs.full).index_copy(0, full.rows, full.scores).argmax(1)
    nearness, support = nearness_of(model, pairs.cheap), full.solution.support
    nearness[support] = _cosines(model, pairs.cheap[support]).fill_diagonal_(-1).amax(1)
    familiar = ~model.predict(pairs.full)["unfamiliar"]
    gate = Gate(margins_for(scores, classes), nearness[familiar].quantile(1 - FAMILIAR), model.calibration)
    if gate.decides(scores, nearness, pairs.novel).float().mean() < LEAST_DECIDED:
        return None

    def delivered(of_cheap: Tensor, of_full: Tensor) -> Tensor:
        decided = gate.decides(of_cheap, nearness[full.rows], pairs.novel[full.rows])
        return of_cheap.where(decided[:, None], of_full)

    # full vectors are the better witnesses against a label
    held = full._replace(scores=delivered(cheap.scores, full.scores), unstretched=full.unstretched or full)
    if cheap.by_groups is not None and full.by_groups is not None:
        held = held._replace(by_groups=delivered(cheap.by_groups, full.by_groups))
    fit = fit_from(space, labels, _among_all(held, rows, groups))
    return Cascade(model, gate._replace(calibration=fit.model.calibration), fit)


def margins_for(scores: Tensor, classes: Tensor) -> Tensor:
    """Return the margins (T,) from the cheap scores (P, T) and the full vectors' classes (P,)."""
    needed = _behind(scores)[torch.arange(len(classes)), classes].numpy()
    widest, margins = needed.max(), []
    for number in range(scores.shape[1]):
        of_class = needed[classes.numpy() == number]
        margin = np.quantile(of_class, AGREEMENT, method="higher") if len(of_class) else widest
        margins.append(np.interp(len(of_class), (0, WELL_KNOWN), (widest, margin)))
    return torch.tensor(margins, dtype=torch.float32)


def nearness_of(model: Model, vectors: Tensor) -> Tensor:
    """Return each vector's cosine (N,) with the nearest labelled image."""
    return torch.cat([_cosines(model, some).amax(1) for some in vectors.split(BATCH)])


def _cosines(model: Model, vectors: Tensor) -> Tensor:
    return normalize(vectors - model.mean) @ normalize(model.support).T


def _behind(scores: Tensor) -> Tensor:
    return scores.amax(1, keepdim=True) - scores


def _among_all(held: HeldOut, rows: Tensor, groups: Tensor | None) -> HeldOut:
    """Turn positions among the pairs into rows of all images."""
    witnesses = held.unstretched and _among_all(held.unstretched, rows, None)
    return held._replace(rows=rows[held.rows], groups=groups, unstretched=witnesses)
