"""Weighted nearest-neighbour classification on frozen features.

Wu et al. 2018 (Unsupervised feature learning via non-parametric instance discrimination, section 3.4):
cosine similarity, and each of the k nearest images votes for its class with weight
exp(similarity / temperature).

Shapes: Q queries, N images of the bank, D features, K classes, k neighbours.
"""

import torch
from torch import Tensor

from stopgrad._utils.devices import usable_memory
from stopgrad.errors import UsageError
from stopgrad.evaluation._nearest import QUERIES_AT_ONCE, nearest
from stopgrad.evaluation.shares import ALONE, Shares
from stopgrad.evaluation.vectors import check_labels, check_vectors


@torch.no_grad()
def knn_predict(
    queries: Tensor,
    bank: Tensor,
    labels: Tensor | None,
    classes: int,
    k: int = 20,
    temperature: float = 0.07,
    device: torch.device | str | None = None,
) -> Tensor:
    """Predict the class (Q,), int64, of each query by a vote among the k nearest images of the bank.

    Ties go to the lowest class index. Of equally similar images, the one with the lower bank index counts as
    nearer. So the result depends neither on the device nor on how the work is split.
    ``temperature=math.inf`` gives all neighbours the same weight. To save memory, the queries and the bank
    go to ``device`` in parts.

    Args:
        queries: (Q, D) features.
        bank: (N, D) features of the labelled images.
        labels: (N,) class indices in [0, K).
        classes: K.
        k: number of neighbours, 1 to N.
        temperature: above 0.
        device: where to compute; the device of the queries by default.

    Raises:
        UsageError: k outside [1, N], missing or invalid labels, widths that differ, NaN or infinity.
    """
    check_vectors(queries, "kNN queries")
    check_vectors(bank, "kNN bank")
    if queries.shape[1] != bank.shape[1]:
        raise UsageError(f"kNN: queries have {queries.shape[1]} features, the bank has {bank.shape[1]}")
    if not 1 <= k <= len(bank):
        raise UsageError(f"kNN: k = {k} must be from 1 to {len(bank)}, the number of labelled images")
    labels = check_labels(labels, len(bank), "kNN labels")
    if int(labels.max()) >= classes:
        raise UsageError(f"kNN labels: label {int(labels.max())} is not below the {classes} classes")
    if not temperature > 0:
        raise UsageError(f"kNN: temperature {temperature} is not above 0")
    target = device or queries.device
    if torch.device(target).type == "cuda" and bank.nbytes < usable_memory(torch.device(target)) / 4:
        bank = bank.to(target)  # once, instead of once for each part of the queries
    predicted = [
        _vote(part.to(target), bank, labels, classes, k, temperature)
        for part in queries.split(QUERIES_AT_ONCE)
    ]
    return torch.cat(predicted).to(queries.device)


def knn_hits(
    queries: Tensor,
    query_labels: Tensor | None,
    bank: Tensor,
    labels: Tensor | None,
    classes: int,
    k: int = 20,
    temperature: float = 0.07,
    device: torch.device | str | None = None,
    shares: Shares = ALONE,
) -> Tensor:
    """Return whether :func:`knn_predict` is right for each query: bool (Q,), on the CPU.

    Several processes (``shares``) divide the queries among themselves. All must pass the same arguments, and
    all get the full result.

    Raises:
        UsageError: as :func:`knn_predict`.
    """
    truth = check_labels(query_labels, len(queries), "kNN query labels").cpu()
    own = shares.of(len(queries))
    hits = torch.empty(0, 1, dtype=torch.uint8)
    if len(truth[own]):
        predicted = knn_predict(queries[own], bank, labels, classes, k, temperature, device)
        hits = (predicted.cpu() == truth[own]).to(torch.uint8)[:, None]
    return shares.gather(hits, len(queries))[:, 0].bool()


def knn_accuracy(
    queries: Tensor,
    query_labels: Tensor | None,
    bank: Tensor,
    labels: Tensor | None,
    classes: int,
    k: int = 20,
    temperature: float = 0.07,
    device: torch.device | str | None = None,
    shares: Shares = ALONE,
) -> float:
    """Return the fraction in [0, 1] of queries for which :func:`knn_predict` is right.

    Raises:
        UsageError: as :func:`knn_predict`.
    """
    hits = knn_hits(queries, query_labels, bank, labels, classes, k, temperature, device, shares)
    return int(hits.sum()) / len(hits)


def _vote(queries: Tensor, bank: Tensor, labels: Tensor, classes: int, k: int, temperature: float) -> Tensor:
    similarities, neighbours = nearest(queries, bank, k)
    # Relative to the nearest neighbour: the same winner, and no overflow at low temperatures.
    weights = torch.exp((similarities - similarities[:, :1]) / temperature)
    votes = weights.new_zeros(len(queries), classes)
    candidates = labels[neighbours.to(labels.device)].to(votes.device)
    # One neighbour at a time: this fixes the order of the sum, unlike an atomic scatter on CUDA.
    for weight, candidate in zip(weights.split(1, dim=1), candidates.split(1, dim=1), strict=True):
        votes.scatter_(1, candidate, votes.gather(1, candidate) + weight)
    return votes.argmax(dim=1)
