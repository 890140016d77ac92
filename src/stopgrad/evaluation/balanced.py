"""Balanced accuracy, for classes of very different sizes."""

from torch import Tensor

UNEVEN = 1.5
"""Classes are uneven if the largest has more than this many times the images of the smallest."""


def is_uneven(labels: Tensor) -> bool:
    """Whether the classes that occur in ``labels`` (N,) differ so much in size that accuracy misleads."""
    counts = labels.unique(return_counts=True)[1]
    return bool(counts.max() > UNEVEN * counts.min())


def balanced_accuracy(hits: Tensor, labels: Tensor) -> float:
    """Return the mean of the accuracies of the classes in ``labels`` (N,), from the ``hits`` (N,)."""
    counts = labels.bincount()
    return float((labels.bincount(hits.double()) / counts)[counts > 0].mean())
