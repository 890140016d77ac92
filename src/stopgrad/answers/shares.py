"""The share of each class in a folder: the predicted counts, corrected by the random sample.

This is post-stratification. The sample tells how many of the images predicted as a class belong to it, and
how many of the others do. A good classifier puts these two rates near 1 and 0, where they vary least. A bad
one makes the interval wider, but does not shift it.
"""

import numpy as np
from numpy.typing import NDArray

from stopgrad.answers.labels import GIVEN, Ints, Labels, Mask
from stopgrad.answers.sample import RandomSample
from stopgrad.evaluation.intervals import Interval

DRAWS = 4000
PRIOR = 0.5
"""Jeffreys' prior of a rate: half an image for it, and half an image against it."""
MISSED = 2.0


def estimate_shares(labels: Labels, sample: RandomSample, predicted: Ints | None) -> list[Interval]:
    """Return each class's share of all N images, with a 95 % interval that the labels do not rule out.

    ``predicted`` (N,) must not depend on an image's own label. With None, the sample alone is used.
    Given labels are counted as they are, and the sample stands for all other images.
    """
    classes, total, unlabelled = len(labels.classes), len(labels.index), int((~labels.known).sum())
    rest = ~labels.labelled_as(GIVEN)
    size, random = int(rest.sum()), np.random.default_rng(0)
    known = np.bincount(labels.index[labels.known], minlength=classes)
    given = np.bincount(labels.index[~rest], minlength=classes)
    values = known + _expected(labels, sample.labelled, rest, predicted)
    shares = []
    for number in range(classes):
        members = labels.index == number
        strata = [(rest, PRIOR)]
        if predicted is not None:
            hit = predicted == number
            strata = [(rest & hit, PRIOR), (rest & ~hit, min(PRIOR, MISSED / classes))]
        counts = np.zeros(DRAWS)
        for stratum, prior in strata:
            asked = stratum & sample.labelled
            found = (asked & members).sum()
            rate = random.beta(found + prior, asked.sum() - found + PRIOR, DRAWS)
            fewest = (stratum & members).sum()
            most = fewest + (stratum & ~labels.known).sum()
            counts += np.clip(found + random.binomial((stratum & ~asked).sum(), rate), fewest, most)
        of_rest = sample.widened(Interval(*np.quantile(counts, [0.5, 0.025, 0.975]) / size))
        ends = np.round(given[number] + size * np.array([of_rest.low, of_rest.high]))
        low, high = ends.clip(known[number], known[number] + unlabelled).tolist()
        value = float(values[number])
        shares.append(Interval(value / total, min(low, value) / total, max(high, value) / total))
    return shares


def _expected(labels: Labels, sampled: Mask, rest: Mask, predicted: Ints | None) -> NDArray[np.float64]:
    """Return how many of the images without a label are expected in each class."""
    classes = len(labels.classes)
    strata = np.zeros_like(labels.index) if predicted is None else predicted
    expected = np.zeros(classes)
    for number in np.unique(strata[~labels.known]):
        stratum = rest & (strata == number)
        votes = np.bincount(labels.index[stratum & sampled], minlength=classes)
        if not votes.any():  # nothing corrects the prediction
            votes[number] = 1
        known = np.bincount(labels.index[stratum & labels.known], minlength=classes)
        left = np.maximum(stratum.sum() * votes / votes.sum() - known, 0)
        expected += (stratum & ~labels.known).sum() * left / left.sum()
    return expected
