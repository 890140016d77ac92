"""Labelled copies of one image. In a cross-validation, each would give the other's label away."""

from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components
from scipy.spatial import KDTree
from torch import Tensor

from stopgrad.answers.labels import Ints, Mask

ROUNDING = 1e-3
"""Largest distance between the vectors of copies, as a share of the usual distance from the centre."""
DIRECTIONS = 6
"""Width of the random projection in which copies are sought. A tree is fast only in few dimensions."""


def one_of_each(vectors: Tensor, labelled: Mask, *preferred: Mask, truth: NDArray[Any]) -> Mask:
    """Return the ``labelled`` images (N,) without those that repeat another's vector (N, D).

    The masks ``preferred`` (N,) decide in turn which of the copies stays. If the copies of an image differ in
    their class or measurement, ``truth`` (N,), all stay: a test must not be spared that contradiction.
    """
    rows = np.flatnonzero(labelled)
    if len(rows) < 2:
        return labelled
    for mask in reversed(preferred):
        rows = rows[np.argsort(~mask[rows], kind="stable")]
    image = _image_numbers(vectors[rows])
    firsts = rows[np.unique(image, return_index=True)[1]]
    disputed = image[truth[rows] != truth[firsts][image]]
    kept = np.zeros_like(labelled)
    kept[firsts] = True
    kept[rows[np.isin(image, disputed)]] = True
    return kept


def merged(vectors: Tensor, targets: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    """Merge the copies among vectors (N, D) with targets (N, 1) into M images, in their order.

    Returns:
        The position of each image's first copy (M,), its mean target (M, 1), and each vector's image (N,).
    """
    numbers = _image_numbers(vectors)
    first_copy = torch.from_numpy(np.unique(numbers, return_index=True)[1][numbers])
    firsts, image, counts = first_copy.unique(return_inverse=True, return_counts=True)
    sums = torch.zeros_like(targets[firsts]).index_add(0, image, targets)
    return firsts, sums / counts[:, None], image


def joined_groups(vectors: Tensor, labelled: Mask, groups: Tensor | None) -> Tensor | None:
    """Return the ``groups`` (N,) with one number for a patient or scene that was filed twice.

    A group joins the one that shares most of its ``labelled`` images, if these are more than half of them.
    One shared image is not enough, since a blank tile would then join all scenes.
    """
    if groups is None or labelled.sum() < 2:
        return groups
    numbers, group_of = np.unique(groups.numpy(), return_inverse=True)
    image = _image_numbers(vectors[labelled])
    pairs = np.unique([group_of[labelled], image], axis=1)
    holds = coo_array((np.ones(pairs.shape[1]), tuple(pairs))).tocsr()
    held_by = holds.T.tocsr()
    repeated = holds @ (holds.sum(0) > 1)
    partner = np.arange(len(numbers))
    for group in np.flatnonzero(2 * repeated > holds.sum(1)):
        shared = (holds[[group]] @ held_by).toarray()[0]
        size, shared[group] = shared[group], 0
        if 2 * shared.max() > size:
            partner[group] = shared.argmax()
    joined = _components(np.c_[np.arange(len(numbers)), partner], len(numbers))
    lowest = numbers[np.unique(joined, return_index=True)[1]]
    return torch.from_numpy(lowest[joined[group_of]])


def _image_numbers(vectors: Tensor) -> Ints:
    """Number the vectors (N, D) from 0, with the same number for copies."""
    projection = np.random.default_rng(0).normal(size=(vectors.shape[1], DIRECTIONS))
    # equal points are joined first, since many blank images would make too many pairs
    points, point_of = np.unique(vectors.numpy() @ projection, axis=0, return_inverse=True)
    if vectors.shape[1] < DIRECTIONS:  # so narrow that different images come close by chance
        return point_of
    usual = np.median(np.linalg.norm(points - np.median(points, axis=0), axis=1))
    pairs = KDTree(points).query_pairs(ROUNDING * usual, output_type="ndarray")
    return _components(pairs, len(points))[point_of]


def _components(pairs: NDArray[Any], count: int) -> Ints:
    """Number ``count`` items from 0, with the same number for those that ``pairs`` (P, 2) connect."""
    graph = coo_array((np.ones(len(pairs)), (pairs[:, 0], pairs[:, 1])), shape=(count, count))
    return np.asarray(connected_components(graph, directed=False)[1], np.int64)
