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
        weights = torch.linalg.solve(x.T @ x + RIDGE * torch.eye(x.shape[1]), x.T @ y)
        hits += (queries @ weights).argmax(1) == truth
    return hits / draws


def cross_validated(vectors: Tensor, labels: Tensor) -> Tensor:
    """Return for each labelled image the mean of its hits by kNN and by `few_label_hits`.

    Its fold is held out; the folds are stratified. Images with the label -1 are left out. At least two others
    are needed.
    """
    vectors, labels = vectors[labels >= 0], labels[labels >= 0]
    folds = labels.argsort(stable=True).argsort() % FOLDS
    hits = torch.zeros(len(labels))
    for fold in folds.unique():
        held = folds == fold
        given = (vectors[held], labels[held], vectors[~held], labels[~held])
        near = knn_hits(*given, int(labels.max()) + 1, min(NEIGHBOURS, int((~held).sum())))
        hits[held] = (near + few_label_hits(*given, draws=3)) / 2
    return hits
