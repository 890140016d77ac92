"""Judge vectors by cross-validation over labelled images.

Shapes: N images, Q queries, D features.
"""

import torch
from torch import Tensor
from torch.nn.functional import normalize, one_hot

from stopgrad.evaluation.knn import knn_hits
from stopgrad.evaluation.linear import few_labels

FOLDS, NEIGHBOURS = 5, 20
LABELS, RIDGE = 5, 0.3
"""Labels per class of `few_label_hits`, and the penalty of its classifier."""


def few_label_hits(queries: Tensor, truth: Tensor, bank: Tensor, labels: Tensor, draws: int) -> Tensor:
    """Return how often each query (Q,) is classified correctly from five images of each class in the bank.

    The classifier is a ridge regression on centred vectors of length 1. The images are drawn ``draws`` times.
    """
    centre = normalize(bank).mean(0)
    bank, queries = (normalize(normalize(x) - centre) for x in (bank, queries))
    hits = torch.zeros(len(queries))
    for seed in range(draws):
        rows = few_labels(labels, LABELS, seed=seed)
        x, y = bank[rows], one_hot(labels[rows]).float()
        if len(x) < x.shape[1]:  # the same weights from a smaller system
            weights = x.T @ torch.linalg.solve(x @ x.T + RIDGE * torch.eye(len(x)), y)
        else:
            weights = torch.linalg.solve(x.T @ x + RIDGE * torch.eye(x.shape[1]), x.T @ y)
        hits += (queries @ weights).argmax(1) == truth
    return hits / draws


def folds(labels: Tensor, groups: Tensor | None = None, count: int = FOLDS) -> Tensor:
    """Return the fold of each image, int64 (N,), or -1 for the label -1. The result is always the same.

    Images with the same number in ``groups`` (N,) share a fold. Each class is spread as evenly as possible.
    No fold is empty, so there are fewer than ``count`` if there are fewer images or groups.
    """
    known, found = labels >= 0, torch.full_like(labels, -1)
    if groups is None or len(groups[known].unique()) == known.sum():
        found[known] = labels[known].argsort(stable=True).argsort() % count
    else:
        found[known] = _group_folds(labels[known], groups[known], count)
    return found


def _group_folds(labels: Tensor, groups: Tensor, count: int) -> Tensor:
    """Put each group, the largest first, into the fold that has least of its classes.

    scikit-learn's StratifiedGroupKFold does much the same, but refuses if all classes have few images.
    """
    sizes, totals = groups.unique(return_counts=True)[1], labels.bincount()
    members = groups.argsort(stable=True).split(sizes.tolist())
    filled, found = torch.zeros(count, len(totals), dtype=torch.float64), torch.empty_like(labels)
    for rows in sorted(members, key=len, reverse=True):
        own = labels[rows].bincount(minlength=len(totals)).double()
        overlaps = (filled @ (own / totals.clamp(min=1) ** 2)).tolist()
        _, _, fold = min(zip(overlaps, filled.sum(1).tolist(), range(count), strict=True))
        filled[fold] += own
        found[rows] = fold
    return found


def cross_validated(vectors: Tensor, labels: Tensor, groups: Tensor | None = None) -> Tensor:
    """Return for each labelled image the mean of its hits by kNN and by `few_label_hits`.

    Its fold is held out, see `folds`. Images with the label -1 are left out. With a single fold, nothing is
    left to learn from, and all hits are 0.
    """
    known = labels >= 0
    vectors, labels, fold_of = vectors[known], labels[known], folds(labels, groups)[known]
    hits = torch.zeros(len(labels))
    for fold in fold_of.unique() if fold_of.any() else ():
        held = fold_of == fold
        given = (vectors[held], labels[held], vectors[~held], labels[~held])
        near = knn_hits(*given, int(labels.max()) + 1, min(NEIGHBOURS, int((~held).sum())))
        hits[held] = (near + few_label_hits(*given, draws=3)) / 2
    return hits
