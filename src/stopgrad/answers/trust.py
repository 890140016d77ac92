"""The accuracy of a classifier and the share of each class, with 95 % intervals, from the random sample."""

from typing import Any

import numpy as np
from scipy.special import betaincinv

from stopgrad.answers.labels import GIVEN, RANDOM, Ints, Labels, Mask
from stopgrad.evaluation.intervals import Interval

FEWEST = 20
"""Number of labels below which nothing is estimated."""


def proportion(hits: int, count: int) -> Interval:
    """Return hits / count with the exact interval of Clopper and Pearson (1934)."""
    low = betaincinv(hits, count - hits + 1, 0.025) if hits else 0
    high = betaincinv(hits + 1, count - hits, 0.975) if hits < count else 1
    return Interval(hits / count, float(low), float(high))


def assess(labels: Labels, left_out: Ints | None, unseen: Mask) -> dict[str, Any]:
    """Return ``accuracy``, ``cross_validated``, ``classes``, and a ``verdict`` in words.

    Args:
        labels: of N images.
        left_out: (N,), the class that each labelled image gets from all other labels; None if unknown.
        unseen: (N,), the images whose label has not shaped the encoder. No others are scored.
    """
    random = labels.labelled_as(RANDOM)
    accuracy = _scored(labels, left_out, random & unseen)
    cross_validated = _scored(labels, left_out, labels.labelled_as(GIVEN) & unseen)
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


def _scored(labels: Labels, left_out: Ints | None, sample: Mask) -> dict[str, float] | None:
    count = int(sample.sum())
    if left_out is None or count < FEWEST:
        return None
    right = int((left_out == labels.index)[sample].sum())
    return {**proportion(right, count)._asdict(), "images": count}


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
