"""The accuracy of a classifier and the share of each class, with 95 % intervals, from the random sample."""

from typing import Any, NamedTuple

import numpy as np
import torch
from scipy.special import betaincinv
from torch import Tensor

from stopgrad.answers.labels import GIVEN, RANDOM, Ints, Labels, Mask
from stopgrad.evaluation.intervals import Interval, interval_of_mean

FEWEST = 20
"""Number of labels below which nothing is estimated."""


class ByGroups(NamedTuple):
    """The class (N,) that each labelled image gets without any label of its group, and the groups (N,)."""

    predicted: Ints
    groups: Tensor


def proportion(hits: float, count: float) -> Interval:
    """Return hits / count with the exact interval of Clopper and Pearson (1934)."""
    low = betaincinv(hits, count - hits + 1, 0.025) if hits else 0
    high = betaincinv(hits + 1, count - hits, 0.975) if hits < count else 1
    return Interval(hits / count, float(low), float(high))


def assess(
    labels: Labels, left_out: Ints | None, unseen: Mask, by_groups: ByGroups | None = None
) -> dict[str, Any]:
    """Return ``accuracy``, ``cross_validated``, ``classes``, and a ``verdict`` in words.

    Args:
        labels: of N images.
        left_out: (N,), the class that each labelled image gets from all other labels; None if unknown.
        unseen: (N,), the images whose label has not shaped the encoder. No others are scored.
        by_groups: replaces ``left_out`` in the cross-validation. The random sample needs no groups: it
            stands for the other images of the folder, which share its groups.
    """
    random = labels.labelled_as(RANDOM)
    accuracy = _scored(labels, left_out, random & unseen)
    predicted, groups = by_groups or (left_out, None)
    cross_validated = _scored(labels, predicted, labels.labelled_as(GIVEN) & unseen, groups)
    count = int((random & unseen).sum())
    if accuracy:
        low, high = (round(100 * accuracy[end]) for end in ("low", "high"))
        verdict = f"Between {low} and {high} % (95 % interval), measured on {count} random images."
    elif labels.known.all():
        verdict = "Every image has a label."
    elif count >= FEWEST:
        verdict = "There are too few labels to tell: a second class is needed."
    else:
        verdict = f"There are too few labels to tell. It takes {FEWEST} random images; you have {count}."
    if seen := int((random & ~unseen).sum()):
        verdict += f" Random images that do not count, since the encoder has learned their labels: {seen}."
    counts = np.bincount(labels.index[labels.known], minlength=len(labels.classes)).tolist()
    classes = [
        {"name": name, "labels": own, "share": share and share._asdict()}
        for name, own, share in zip(labels.classes, counts, _shares(labels), strict=True)
    ]
    return {"accuracy": accuracy, "cross_validated": cross_validated, "verdict": verdict, "classes": classes}


def _scored(
    labels: Labels, left_out: Ints | None, sample: Mask, groups: Tensor | None = None
) -> dict[str, float] | None:
    count = int(sample.sum())
    if left_out is None or count < FEWEST:
        return None
    right = (left_out == labels.index)[sample]
    weight = 1.0 if groups is None else _weight(torch.from_numpy(right), groups[torch.from_numpy(sample)])
    return {**proportion(weight * int(right.sum()), weight * count)._asdict(), "images": count}


def _weight(right: Tensor, groups: Tensor) -> float:
    """Return how much an image counts: 1 if all are independent, less if groups succeed or fail together."""
    least = len(groups.unique()) / len(groups)
    value, _, high = interval_of_mean(right, groups)
    if not high > value:  # nothing shows how much the groups vary
        return least
    independent = value * (1 - value) * (1.96 / (high - value)) ** 2  # so many would give this interval
    return float(np.clip(independent / len(groups), least, 1))


def _shares(labels: Labels) -> list[Interval | None]:
    """Return each class's share of the folder. Given labels are counted; the sample stands for the rest."""
    counted = labels.known if labels.known.all() else labels.labelled_as(GIVEN)
    certain, sample = labels.index[counted], labels.index[labels.labelled_as(RANDOM)]
    total, rest = len(counted), int((~counted).sum())
    if rest and len(sample) < FEWEST:
        return [None] * len(labels.classes)
    shares: list[Interval | None] = []
    for number in range(len(labels.classes)):
        of_rest = proportion(int((sample == number).sum()), len(sample)) if rest else Interval(0, 0, 0)
        own = int((certain == number).sum())
        shares.append(Interval(*((own + rest * end) / total for end in of_rest)))
    return shares
