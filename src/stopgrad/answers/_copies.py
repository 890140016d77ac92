"""Labelled copies of one image. In a cross-validation, each would give the other's label away."""

import numpy as np
from scipy.spatial import KDTree
from torch import Tensor

from stopgrad.answers.labels import Ints, Mask

ROUNDING = 1e-3
"""Largest distance between the vectors of copies, as a share of the usual distance from the centre."""
DIRECTIONS = 6
"""Width of the random projection in which copies are sought. A tree is fast only in few dimensions."""


def one_of_each(vectors: Tensor, labelled: Mask, *preferred: Mask, classes: Ints | None = None) -> Mask:
    """Return the ``labelled`` images (N,) without those that repeat another's vector (N, D).

    The masks ``preferred`` (N,) decide in turn which of the copies stays. With ``classes`` (N,), one stays
    for each class: the classifier learns from a contradiction, so its test must not be spared it.
    """
    rows = np.flatnonzero(labelled)
    if len(rows) < 2:
        return labelled
    for mask in reversed(preferred):
        rows = rows[np.argsort(~mask[rows], kind="stable")]
    projection = np.random.default_rng(0).normal(size=(vectors.shape[1], DIRECTIONS))
    points = vectors[rows].numpy() @ projection
    classes = np.zeros(len(labelled), np.int64) if classes is None else classes
    # equal points go first, since many blank images would make too many pairs
    firsts = np.sort(np.unique(np.column_stack([points, classes[rows]]), axis=0, return_index=True)[1])
    rows, points = rows[firsts], points[firsts]
    usual = np.median(np.linalg.norm(points - np.median(points, axis=0), axis=1))
    pairs = KDTree(points).query_pairs(ROUNDING * usual, output_type="ndarray")
    agree = classes[rows[pairs[:, 0]]] == classes[rows[pairs[:, 1]]]
    kept = np.zeros_like(labelled)
    kept[np.delete(rows, pairs[agree, 1])] = True
    return kept
