"""Confidence intervals of 95 % for means, and for the difference of two accuracies.

``groups``, int64 (N,), gives images of one patient or clip the same number. Only the groups are then taken as
independent. None means that all images are.
"""

import math
from typing import NamedTuple

from scipy.special import stdtrit
from torch import Tensor

from stopgrad.data.sources import Part


class Interval(NamedTuple):
    """An estimate, and the ends of its interval."""

    value: float
    low: float
    high: float


def standard_error(values: Tensor, groups: Tensor | None = None) -> float:
    """Return the standard error of the mean of values (N,); NaN for a single value or group.

    With groups it is that of the jackknife, which leaves out one at a time and so allows for their sizes.
    """
    values, count = values.double(), len(values if groups is None else groups.unique())
    if count < 2:
        return math.nan
    if groups is None:
        return float(values.std()) / count**0.5
    members = groups.unique(return_inverse=True)[1]
    means_of_others = (values.sum() - members.bincount(values)) / (len(values) - members.bincount())
    return math.sqrt((count - 1) * float((means_of_others - values.mean()).square().mean()))


def interval_of_mean(values: Tensor, groups: Tensor | None = None) -> Interval:
    """Return the mean of values (N,) with its interval, from Student's t. One value or group has NaN."""
    value = float(values.double().mean())
    half = standard_error(values, groups) * _student(_independent(values, groups))
    return Interval(value, value - half, value + half)


def interval_of_accuracy(
    hits: Tensor, groups: Tensor | None = None, labels: Tensor | None = None
) -> Interval:
    """Return the mean of hits (N,) in [0, 1] with its interval. With ``labels``, each class counts the same.

    It is Wald's interval after two hits and two misses are added, spread over the classes, so that it is also
    reliable for few images (Agresti and Coull 1998; Price and Bonett 2004). With ``groups``, the images count
    as fewer, by how much their hits agree within a group. If no hit differs, each group counts as one.
    """
    members = hits.new_zeros(len(hits)).long() if labels is None else labels.unique(return_inverse=True)[1]
    sizes, quantile = members.bincount().double(), 1.96
    means, classes = members.bincount(hits.double()) / sizes, len(sizes)
    value = float(means.mean())
    if (independent := _independent(hits, groups)) < len(hits):
        if independent <= 1:
            return Interval(value, 0.0, 1.0)
        deviations = (hits - means[members]) * len(hits) / (classes * sizes[members])
        alone, together = standard_error(deviations), standard_error(deviations, groups)
        sizes = sizes / max(1.0, (together / alone) ** 2 if alone else len(hits) / independent)
        quantile = _student(independent)
    shares = (means * sizes + 2 / classes) / (sizes + 4 / classes)
    half = quantile * math.sqrt(float((shares * (1 - shares) / (sizes + 4 / classes)).sum())) / classes
    low, high = float(shares.mean()) - half, float(shares.mean()) + half
    return Interval(value, max(0.0, min(low, value)), min(1.0, max(high, value)))


def gain(before: Tensor, after: Tensor, groups: Tensor | None = None) -> Interval:
    """Return how much more often ``after`` is right than ``before``, on the same N queries.

    Source of the interval: Agresti and Min 2005, section 2. It is Wald's interval for matched pairs, with one
    half added to each of the four counts, so that it is also reliable for few queries.

    Args:
        before, after: whether each of the two classifiers was right, bool (N,).
        groups: widen the interval by how much the gain varies between them. One group gives -1 to 1.
    """
    count = len(before)
    won, lost = int((after & ~before).sum()), int((before & ~after).sum())
    middle = (won - lost) / (count + 2)
    half = 1.96 * math.sqrt(max(0.0, (won + lost + 1) / (count + 2) - middle**2) / (count + 2))
    value, low, high = (won - lost) / count, middle - half, middle + half
    if (independent := _independent(before, groups)) < count:
        error = standard_error(after.double() - before.double(), groups) if independent > 1 else math.inf
        # A few groups can agree by chance. The error is at least that of one group without a gain.
        half = _student(independent) * max(error, abs(value) / independent)
        low, high = min(low, value - half), max(high, value + half)
    return Interval(value, max(-1.0, low), min(1.0, high))


def groups_of(part: Part, rows: Tensor) -> Tensor | None:
    """Return the groups of the images ``rows``, if the part has any."""
    return None if part.groups is None else part.groups[rows]


def _independent(values: Tensor, groups: Tensor | None) -> float:
    """Return the effective number of groups (Kish). It is lower than their number if their sizes differ."""
    if groups is None:
        return len(values)
    return len(groups) ** 2 / int(groups.unique(return_counts=True)[1].square().sum())


def _student(count: float) -> float:
    """Return the half width of an interval in standard errors, for so many independent values."""
    return float(stdtrit(max(count - 1, 1), 0.975))


def wins(hits: Tensor, others: Tensor, groups: Tensor | None = None) -> bool:
    """Return whether hits (N,) are better than others by more than the standard error."""
    lead = hits - others
    return float(lead.mean()) > standard_error(lead, groups)
