"""Which labels a fine-tuning must not learn, because they will test it. Gradients cannot be undone.

Shapes: N images.
"""

from dataclasses import replace

import numpy as np

from stopgrad.classifiers.labels import RANDOM, Mask
from stopgrad.classifiers.trust import FEWEST
from stopgrad.labels.record.known import KnownLabels

SHARE, MOST = 0.1, 500
"""Share of many labels that is set aside, and their largest number."""


def withheld(known: KnownLabels, test: Mask) -> Mask:
    """Return the labels (N,) of the random sample and of the ``test`` part, and more if these are too few."""
    held = known.labels.known & (known.labels.labelled_as(RANDOM) | test)
    if (held & ~known.learned).sum() >= FEWEST:
        return held
    return _with_some_set_aside(known, held)


def wanted(labels: int) -> int:
    """Return how many of so many labels are withheld: enough for an accuracy, if half are left to learn.

    >>> [wanted(count) for count in (12, 40, 100, 680, 20_000)]
    [3, 20, 20, 68, 500]
    """
    return labels // 4 if labels < 2 * FEWEST else int(np.clip(SHARE * labels, FEWEST, MOST))


def _with_some_set_aside(known: KnownLabels, held: Mask) -> Mask:
    """Add whole groups, in the order of their lots, which is the same for each run of these images.

    A group stays if the encoder has learned one of its labels, if it has the last labels of a class, or if
    less than half of all labels would be left.
    """
    index, held = known.labels.index, held.copy()
    rows = np.flatnonzero(known.labels.known)
    groups = np.arange(len(index)) if known.groups is None else known.groups.numpy()
    tried = set(groups[known.learned].tolist())
    left = np.bincount(index[rows[~held[rows]]], minlength=len(known.labels.classes))
    missing = wanted(len(rows)) - int((held & ~known.learned).sum())
    for group in groups[rows[np.argsort(known.lots[rows], kind="stable")]].tolist():
        if missing <= 0:
            break
        if group in tried:
            continue
        tried.add(group)
        members = rows[(groups[rows] == group) & ~held[rows]]
        after = left - np.bincount(index[members], minlength=len(left))
        if np.count_nonzero(after) == np.count_nonzero(left) and 2 * after.sum() >= len(rows):
            held[members], left, missing = True, after, missing - len(members)
    return held


def without(known: KnownLabels, held: Mask) -> KnownLabels:
    """Return what is known without these labels. Classes that only they have are left out."""
    labels = replace(known.labels, index=np.where(held, -1, known.labels.index), earlier=None)
    return replace(known, labels=labels).take(np.arange(len(held)))
