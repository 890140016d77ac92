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
COMMON = 20
"""An image that is in more groups than this, such as a blank tile, says nothing about them."""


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


def joined_groups(
    vectors: Tensor, labelled: Mask, groups: Tensor | None, usable: Mask | None = None
) -> Tensor | None:
    """Return the ``groups`` (N,) with one number for a patient or scene that was filed twice.

    Two groups with labels are joined if they share more than half of the images of each, or of the
    ``labelled`` (N,) ones. Only ``usable`` (N,) vectors are read, by default all.
    """
    if groups is None:
        return None
    numbers, group_of = np.unique(groups.numpy(), return_inverse=True)
    with_labels = np.unique(group_of[labelled])
    if len(with_labels) < 2:
        return groups
    compared = np.isin(group_of, with_labels)
    if usable is not None:
        compared &= usable | labelled
    members = np.stack([group_of[compared], _image_numbers(vectors[compared])])
    twins = np.concatenate([_twins(members), _twins(members[:, labelled[compared]])])
    joined = _components(twins, len(numbers))
    if len(np.unique(joined[with_labels])) == 1:  # then no group would be left out at all
        return groups
    lowest = numbers[np.unique(joined, return_index=True)[1]]
    return torch.from_numpy(lowest[joined[group_of]])


def joined_like(groups: Tensor | None, rows: Tensor | Ints, joined: Tensor | None) -> Tensor | None:
    """Join the ``groups`` (N,) of all images as `joined_groups` has ``joined`` (R,) those of ``rows``."""
    if groups is None or joined is None:
        return None
    numbers, group_of = groups.unique(return_inverse=True)
    numbers[group_of[rows]] = joined
    return torch.as_tensor(numbers[group_of])


def _twins(members: Ints) -> Ints:
    """Return the pairs (P, 2) of groups that share most images, from (2, M) numbers of group and image.

    It must hold for both, or a selection from all patients would join them all.
    """
    group, image = np.unique(members, axis=1)
    telling = np.bincount(image)[image] <= COMMON
    shape = (group.max() + 1, image.max() + 1)
    holds = coo_array((np.ones(telling.sum()), (group[telling], image[telling])), shape=shape).tocsr()
    sizes, shared = holds.sum(1), (holds @ holds.T).tocoo()
    pairs = np.column_stack([shared.row, shared.col])
    return np.asarray(pairs[2 * shared.data > sizes[pairs].max(1)], np.int64)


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
