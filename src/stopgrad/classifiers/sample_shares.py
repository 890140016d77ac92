"""The share of each class in each sample, such as a slide, a well or a patient.

Labelled images are counted as they are. The others are counted by their probabilities, which are off in
another way in each sample. So for each sample and class, the log-odds get an unknown slope and intercept, as
in small area estimation with a logistic mixed model. How far samples differ is learned from the held-out
labels of all of them. A sample's own random labels then correct it, as in prediction-powered inference.

Shapes: N images, L tested labels, T classes, G samples, B bins of log-odds, R corrections, K levels.
"""

from collections.abc import Hashable, Sequence
from functools import cache
from typing import NamedTuple, TypedDict

import numpy as np
import torch
from numpy.typing import NDArray
from scipy.special import expit, log_softmax, softmax

from stopgrad.classifiers.held_out import HeldOut
from stopgrad.classifiers.labels import CONFIRMED, RESERVED, Ints, Labels, Mask
from stopgrad.classifiers.ridge import group_folds
from stopgrad.errors import UsageError

Floats = NDArray[np.float64]

LOG_ODDS = np.linspace(-8, 8, 33)
"""The centres (B,) of the bins."""
SLOPES, INTERCEPTS = np.array([0, 0.3, 0.6, 1, 1.5]), np.sinh(np.linspace(-3, 3, 61)) * 0.8
"""All pairs of them are the corrections (R,)."""
LEVELS = np.array([0.4, 0.6, 0.9, 1.3, 2, 3])
"""How far (K,) a sample may differ: the scale of its intercepts."""
USUAL, SPREAD, NEW = 0.9, 0.5, 2.0
ODD = 0.05
SHARPNESS = np.geomspace(0.5, 32, 25)
"""The factors of the scores that a calibration chooses among."""
STEPS = 2
AT_ONCE = 2000
"""Most samples whose corrections are in memory together."""


class Share(TypedDict):
    """A class's ``share`` of a sample, from 0 to 1, and the ends of its 95 % interval."""

    share: float
    low: float
    high: float


class SampleFigures(TypedDict):
    """A sample's numbers of ``images``, of ``labels`` and of ``random`` ones, and its counted ``classes``."""

    images: int
    labels: int
    random: int
    classes: dict[str, Share]


class SampleShares(NamedTuple):
    """Shares (G, T) with 95 % intervals. They are NaN where a class is not counted, or nothing else is."""

    value: Floats
    low: Floats
    high: Floats

    def named(self, labels: Labels, samples: Ints, names: Sequence[str]) -> dict[str, SampleFigures]:
        """Return the figures of each of the ``samples`` (N,) under its name."""
        sizes = np.stack([np.bincount(samples, one) for one in (None, labels.known, labels.blind)], axis=1)
        return {
            name: SampleFigures(
                images=images,
                labels=known,
                random=blind,
                classes={
                    label: Share(share=value, low=low, high=high)
                    for label, (value, low, high) in zip(labels.classes, shares.tolist(), strict=True)
                    if value == value
                },
            )
            for name, (images, known, blind), shares in zip(
                names, sizes.astype(int).tolist(), np.stack(self, axis=2), strict=True
            )
        }


class Tested(NamedTuple):
    """The ``rows`` (L,) of labelled images, and ``scores`` (L, T) that their labels have not shaped."""

    rows: Ints
    scores: Floats

    @classmethod
    def alone(cls, held: HeldOut, labels: Labels) -> "Tested":
        """Score each label from all others."""
        held = held.distinct or held
        return cls._of(held, held.scores, labels)

    @classmethod
    def apart(cls, held: HeldOut, labels: Labels, samples: Ints) -> "Tested | None":
        """Score each label from those of the other ``samples`` (N,); None if only one has labels."""
        held = held.unstretched or held
        held = held.distinct or held
        own = torch.from_numpy(samples)[held.rows]
        if len(own.unique()) < 2 or held.by_folds is None:
            return None
        fold = group_folds(torch.from_numpy(labels.index)[held.rows], own)
        return cls._of(held, held.scores if fold is None else held.by_folds(fold), labels)

    @classmethod
    def _of(cls, held: HeldOut, scores: torch.Tensor, labels: Labels) -> "Tested":
        rows = held.rows.numpy()
        usable = held.fair.numpy() & (labels.asked[rows] != CONFIRMED)  # these were picked for being right
        return cls(rows[usable], scores.double().numpy()[usable])


def counted_classes(classes: Sequence[Hashable], without: str | Sequence[Hashable]) -> Mask:
    """Return which classes (T,) make up the denominator; `UsageError` unless ``without`` names others."""
    without = [without] if isinstance(without, str) else without
    for name in without:
        if name not in classes:
            raise UsageError(
                f"without: there is no class '{name}'; choose from {', '.join(map(str, classes))}"
            )
    counted = np.array([name not in without for name in classes])
    if counted.sum() < 2:
        raise UsageError("without: keep at least two classes")
    return counted


def sample_shares(
    labels: Labels, scores: Floats, held: HeldOut, samples: Ints, counted: Mask
) -> SampleShares:
    """Return the shares in the ``samples`` (N,), numbered from 0 on, of the ``counted`` (T,) classes.

    ``scores`` (N, T) are those of the classifier of these labels, and ``held`` its held-out ones.
    """
    has_labels = np.bincount(samples, labels.known) > 0
    within = Tested.alone(held, labels)
    chances, levels = _calibrated(scores, within, labels, samples, USUAL)
    if not has_labels.all():  # such a sample fares as the others do without their labels
        apart = Tested.apart(held, labels, samples)
        new = _calibrated(scores, apart or within, labels, samples, USUAL)
        chances = np.where(has_labels[samples, None], chances, new[0])
        levels = np.where(has_labels[:, None], levels, new[1] if apart else _around(NEW))
    drawn = labels.blind & np.isin(np.arange(len(samples)), within.rows)
    return _shares(
        _Folder(labels, samples, drawn, np.broadcast_to(levels, (len(has_labels), len(LEVELS)))),
        chances,
        counted,
    )


def shares_without_labels(chances: Floats, samples: Ints, counted: Mask) -> SampleShares:
    """Do `sample_shares` for a classifier of other images, from its probabilities (N, T)."""
    labels, levels = Labels.of({}, len(samples)), np.tile(_around(NEW), (samples.max() + 1, 1))
    return _shares(
        _Folder(labels, samples, labels.known, levels), _with_own_shares(chances, samples), counted
    )


def draw_directed(labels: Labels, lots: Floats, samples: Ints, shares: SampleShares, count: int) -> Ints:
    """Return ``count`` random images, each from the sample whose widest interval will then be the widest.

    The folder's own random sample is left alone, and so are images with a lot of 1.
    """
    rows = np.flatnonzero(labels.open & (lots >= RESERVED) & (lots < 1))
    rows = rows[np.lexsort((lots[rows], samples[rows]))]
    own = samples[rows]
    before = np.arange(len(rows)) - np.searchsorted(own, own)
    widths = np.nan_to_num(shares.high - shares.low).max(1).clip(min=1e-9)[own]
    # An interval narrows as that of so many random labels would, and is gone with the last image.
    worth = (2 / widths) ** 2 / 4 + np.bincount(samples, labels.blind)[own] / 4
    left = 1 - before / np.bincount(samples, ~labels.known)[own]
    return rows[np.argsort(-widths * np.sqrt(left * worth / (worth + before)), kind="stable")[:count]]


def _calibrated(
    scores: Floats, tested: Tested, labels: Labels, samples: Ints, usual: float
) -> tuple[Floats, Floats]:
    """Return the probabilities (N, T) of the classes, and those of the levels (K,)."""
    scores, truth = scores.astype(float), labels.index[tested.rows]
    scores[tested.rows] = tested.scores
    chances = _with_own_shares(softmax(_sharpness(tested.scores, truth) * scores, axis=1), samples)
    own = np.unique(samples[tested.rows], return_inverse=True)[1]
    evidence = np.log(_around(usual))
    for number, column in enumerate(chances[tested.rows].T):
        likelihood = _likelihood(column, truth == number, own, own.max(initial=-1) + 1)
        evidence = evidence + np.log(likelihood @ _priors().T).sum(0) / 2  # an error is in two classes
    levels: Floats = (1 - ODD) * softmax(evidence)
    levels[-1] += ODD
    return chances, levels


def _around(level: float) -> Floats:
    return np.asarray(softmax(-0.5 * (np.log(LEVELS / level) / SPREAD) ** 2))


def _sharpness(scores: Floats, truth: Ints) -> float:
    """Return the factor of held-out scores (L, T) whose softmax fits the labels (L,): temperature scaling."""
    fits = [log_softmax(one * scores, axis=1)[np.arange(len(truth)), truth].sum() for one in SHARPNESS]
    return float(softmax(np.array(fits) - np.log(SHARPNESS / 4) ** 2) @ SHARPNESS)


def _with_own_shares(chances: Floats, samples: Ints) -> Floats:
    """Adjust probabilities (N, T) to the shares of each sample: a few steps of Saerens et al. (2002)."""
    usual, adjusted = chances.mean(0) + 1e-9, chances
    for _ in range(STEPS):
        sums = np.stack([np.bincount(samples, column) for column in adjusted.T], axis=1)
        adjusted = chances * (sums / usual + 10)[samples]
        adjusted /= adjusted.sum(1, keepdims=True)
    return adjusted


@cache
def _rates() -> Floats:
    """Return the rate (B, R) of a class in each bin after each correction."""
    return np.asarray(
        expit(LOG_ODDS[:, None, None] * SLOPES[:, None] + INTERCEPTS).reshape(len(LOG_ODDS), -1)
    )


@cache
def _priors() -> Floats:
    """Return the probabilities (K, R) of the corrections at each level."""
    levels = LEVELS[:, None, None]
    intercepts = (1 + (INTERCEPTS / levels) ** 2 / 4) ** -2.5 * np.gradient(INTERCEPTS)  # Student's t
    slopes = np.exp(-0.5 * ((SLOPES[:, None] - 1) / (0.15 + 0.15 * levels)) ** 2)
    priors = (slopes * intercepts).reshape(len(LEVELS), -1)
    return np.asarray(priors / priors.sum(1, keepdims=True))


def _binned(chances: Floats, samples: Ints, count: int) -> Floats:
    """Return how many images (G, B) of each sample have each probability."""
    bins = np.searchsorted(expit((LOG_ODDS[1:] + LOG_ODDS[:-1]) / 2), chances)
    return (
        np.bincount(samples * len(LOG_ODDS) + bins, minlength=count * len(LOG_ODDS))
        .reshape(count, len(LOG_ODDS))
        .astype(float)
    )


def _likelihood(chances: Floats, members: Mask, samples: Ints, count: int) -> Floats:
    """Return how well (G, R) each correction fits some labels; 1 for the best."""
    found, others = (_binned(chances[which], samples[which], count) for which in (members, ~members))
    fits = found @ np.log(_rates()) + others @ np.log1p(-_rates())
    return np.asarray(np.exp(fits - fits.max(1, keepdims=True)))


class _Folder(NamedTuple):
    """The ``samples`` (N,), their ``drawn`` (N,) labels, and the chances of their ``levels`` (G, K)."""

    labels: Labels
    samples: Ints
    drawn: Mask
    levels: Floats

    def images(self, wanted: Mask, chances: Floats) -> Floats:
        """Return the expected, least and greatest number (G, 3) of images of the ``wanted`` (T,) classes."""
        labels, samples, drawn, count = self.labels, self.samples, self.drawn, len(self.levels)
        members, chances = labels.known & wanted[labels.index], chances[:, wanted].sum(1)
        weights = self.levels @ _priors() * _likelihood(chances[drawn], members[drawn], samples[drawn], count)
        weights /= weights.sum(1, keepdims=True)

        def given(known: Mask) -> Floats:
            rest = _among(_binned(chances[~known], samples[~known], count), weights)
            return np.asarray(np.bincount(samples, members & known)[:, None] + rest)

        images = given(labels.known)
        if (confirmed := labels.labelled_as(CONFIRMED)).any():  # the errors beside them were passed over
            least, unknown = (np.bincount(samples, one)[:, None] for one in (members, ~labels.known))
            both = np.stack([images, given(labels.known & ~confirmed).clip(least, least + unknown)])
            images = np.stack([both[..., 0].mean(0), both[..., 1].min(0), both[..., 2].max(0)], axis=1)
        return images


def _among(images: Floats, weights: Floats) -> Floats:
    """Return the mean and the 95 % interval (G, 3) of a class's number among binned ``images`` (G, B)."""
    means, variances = images @ _rates(), images @ (_rates() * (1 - _rates()))
    order, each = means.argsort(1), np.arange(len(means))[:, None]
    below = weights[each, order].cumsum(1)
    at = order[each, np.stack([(below < level).sum(1) for level in (0.5, 0.025, 0.975)], axis=1)]
    middle, ends = means[each, at[:, :1]], means[each, at[:, 1:]]
    reach = np.sqrt((ends - middle) ** 2 + 1.96**2 * variances[each, at[:, 1:]])
    ends = np.round(middle + reach * [-1, 1]).clip(0, images.sum(1, keepdims=True))
    return np.column_stack([(weights * means).sum(1), ends])


def _shares(folder: _Folder, chances: Floats, counted: Mask) -> SampleShares:
    classes, sizes = np.arange(len(counted)), np.bincount(folder.samples)[:, None]
    value, low, high = np.full((3, len(sizes), len(classes)), np.nan)
    for number in classes[counted]:
        own = folder.images(classes == number, chances)
        others = (
            sizes - own[:, [0, 2, 1]]
            if counted.all()
            else folder.images(counted & (classes != number), chances)
        )
        value[:, number] = own[:, 0]
        low[:, number] = own[:, 1] / np.maximum(own[:, 1] + others[:, 2], 1e-9)
        high[:, number] = 1 - others[:, 1] / np.maximum(own[:, 2] + others[:, 1], 1e-9)
    total = np.nansum(value, axis=1, keepdims=True)
    value /= np.where(total > 0, total, np.nan)
    return SampleShares(value, np.minimum(low, value), np.maximum(high, value))
