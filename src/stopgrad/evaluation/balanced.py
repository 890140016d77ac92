"""Balanced accuracy, for classes of very different sizes."""

import torch
from torch import Tensor

from stopgrad.data.sources import Dataset
from stopgrad.data.splits.partition import PARTS

UNEVEN = 1.5
"""Classes are uneven if the largest has more than this many times the images of the smallest."""


def is_uneven(dataset: Dataset) -> bool:
    """Whether the classes of the test part differ so much in size that accuracy misleads.

    A part that was drawn is uneven by chance, so the classes of all images decide for it.
    """
    if (labels := dataset.test.labels) is None:
        return False
    if (partition := dataset.partition) is not None:
        parts = ["test"] if "test" in partition.given else PARTS
        labels = torch.cat([torch.from_numpy(partition.label[partition.rows[name]]) for name in parts])
    counts = labels[labels >= 0].unique(return_counts=True)[1]
    return bool(counts.max() > UNEVEN * counts.min())


def balanced_accuracy(hits: Tensor, labels: Tensor) -> float:
    """Return the mean of the accuracies of the classes in ``labels`` (N,), from the ``hits`` (N,)."""
    counts = labels.bincount()
    return float((labels.bincount(hits.double()) / counts)[counts > 0].mean())
