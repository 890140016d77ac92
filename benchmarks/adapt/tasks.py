"""Tasks like users' folders, drawn from the training images of the cached sets."""

from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor

from benchmarks.adapt.cached import SETTINGS, Cached, Images, solved
from stopgrad.adaptation.joining import joined
from stopgrad.evaluation.cross_validation import NEIGHBOURS, few_label_hits, folds
from stopgrad.evaluation.knn import knn_hits

FEWEST, MOST = 40, 300
"""Numbers of images of a task."""
SHARES = (0.0, 0.4, 0.7, 0.97)
"""Shares of the frozen vector at which each task is scored, to judge other rules for free."""


def derived(own: Cached, other: Cached, seed: int) -> Iterator[tuple[str, Cached]]:
    """Yield the tasks of a set, by name. The last one mixes it with another set."""
    generator, labels = torch.Generator().manual_seed(seed), own.train.labels
    order, sizes = torch.randperm(len(labels), generator=generator), labels.bincount()
    common = sizes.argsort(descending=True, stable=True)[:20]
    chosen = {f"{count} images": order[:count] for count in (100, 300)}
    for count in (2, 3, 5):
        if count < len(sizes):
            classes = common[torch.randperm(len(common), generator=generator)[:count]]
            chosen[f"{count} classes"] = order[torch.isin(labels[order], classes)][:MOST]
    major = order[labels[order] == common[0]][: MOST * 9 // 10]
    minor = order[torch.isin(labels[order], common[1:3])][: len(major) // 9]
    chosen["one class at 90 %"] = torch.cat([major, minor])
    for name, rows in chosen.items():
        if len(rows) >= FEWEST:
            yield name, own._replace(train=own.train.take(rows))
    yield "two sets mixed", _mixed(own._replace(train=own.train.take(order[: MOST // 2])), other)


def judged(task: Cached) -> dict[str, Any]:
    """Return the rule's statistics, and the scores of the frozen network, the rule and other shares."""
    sample = task.sample()
    vectors, published = solved(sample)(sample.features[:, 0]), sample.features[:, :1, sample.frozen]

    def at(share: float) -> list[float]:
        head = joined(vectors, published, share, SETTINGS.width, sample.small, known=sample.evidence.known)
        return in_folds(head(torch.cat([vectors, published[:, 0]], dim=1)), task.train)

    return {
        "evidence": [round(value, 3) for value in sample.evidence],
        "download": in_folds(task.train.download, task.train),
        "rule": at(sample.published_share()),
        "shares": [at(share) for share in SHARES],
    }


def in_folds(vectors: Tensor, images: Images) -> list[float]:
    """Return the cross-validated accuracies in %: of kNN, and from five labels a class."""
    labels = images.labels.unique(return_inverse=True)[1]
    fold_of, hits = folds(labels, images.groups), torch.zeros(2, len(labels))
    for fold in fold_of.unique():
        held = fold_of == fold
        given = vectors[held], labels[held], vectors[~held], labels[~held]
        hits[0, held] = knn_hits(*given, int(labels.max()) + 1, min(NEIGHBOURS, len(given[2]))).float()
        hits[1, held] = few_label_hits(*given, draws=6)
    return [round(100 * float(score), 1) for score in hits.mean(1)]


def _mixed(own: Cached, other: Cached) -> Cached:
    first, second = own.train, other.train.take(torch.arange(MOST // 2))
    second = second._replace(
        labels=second.labels + first.labels.max() + 1, groups=second.groups + first.groups.max() + 1
    )
    both = Images(*map(torch.cat, zip(first, second, strict=True)))
    # each set has patch filters of its own, so their features cannot be mixed
    widths = [sum(widths) for *_, widths in own.layout]
    both.features[..., sum(widths[:-1]) : sum(widths)] = 0
    return own._replace(
        train=both, alignment=(own.alignment + other.alignment) / 2, side=max(own.side, other.side)
    )
