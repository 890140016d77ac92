"""The head of ``--fast``: predict the full encoder's vectors from its cheapest layers, by ridge regression.

Shapes: N images of the sample, V views, R reduced features, K width of the vectors.
"""

from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor

from stopgrad.adaptation import cheap_head
from stopgrad.adaptation.head import Head, Reduced, Sample
from stopgrad.adaptation.rule import weight_of
from stopgrad.networks.adapted import OUTPUT

RIDGE, FOLDS = 0.3, 4
"""The penalty, as a share of the mean variance, and the number of folds in which a prediction is judged."""
Choice = set[tuple[int, str]]
"""Layers, each with the number of its source."""


def needed(share: float) -> float:
    """Return the share of the variance that must be predicted, for a share of the frozen vector.

    40 % is enough where the rest is mostly noise. What a network knows about familiar things is no noise.
    """
    return max(0.4, share)


def cheapest(sample: Sample, full: Head, share: float) -> tuple[Head, list[dict[str, Any]]]:
    """Return the cheapest head that predicts enough of ``full``, or else ``full``; and what was tried."""
    vectors, tried = full(sample.features[:, 0]), []
    for name, choice in _ladder(sample):
        reduced = sample.reduced_by(
            {
                (n, layer): weight_of("mixed", n, sample.sources[n].family, layer, sample.alignment)
                for n, layer in choice
            }
        )
        explained = _explained(reduced, vectors)
        tried.append({"layers": name, "explained": explained, "taken": explained >= needed(share)})
        if tried[-1]["taken"]:
            return reduced.head.then(_regression(reduced.features, vectors)), tried
    return full, tried


def _ladder(sample: Sample) -> Iterator[tuple[str, Choice]]:
    """Yield choices of layers, the cheapest first. None needs the pass at the full size."""
    every = {(number, layer) for number, layer, _, deviation in sample.layers if deviation}
    families = [source.family for source in sample.sources]
    depths = {"patches": 4, "convolutional": 3, "transformer": 0 if "convolutional" in families else 2}
    early = {(n, layer) for n, layer in every if layer != OUTPUT and int(layer[0]) <= depths[families[n]]}
    if early and set(families) != {"patches"}:
        yield "early layers", early
    if sample.published_width:
        yield "all layers on small images", every


def _regression(features: Tensor, vectors: Tensor) -> Head:
    """Return the map from features (N, 1 + V, R) of images and their views to the images' vectors (N, K)."""
    rows, centre, mean = features.flatten(0, 1), features[:, 0].mean(0), vectors.mean(0)
    rows, targets = rows - centre, (vectors - mean).repeat_interleave(features.shape[1], dim=0)
    products = rows.T @ rows
    penalty = RIDGE * products.diagonal().mean().clamp(min=1e-12) * torch.eye(len(products))
    return Head(centre, torch.linalg.solve(products + penalty, rows.T @ targets), mean)


def _explained(reduced: Reduced, vectors: Tensor) -> float:
    """Return the share of the variance that is predicted for images which the regression has not seen."""
    predicted, fold_of = torch.empty_like(vectors), torch.arange(len(vectors)) % FOLDS
    for fold in range(FOLDS):
        held = fold_of == fold
        predicted[held] = _regression(reduced.features[~held], vectors[~held])(reduced.features[held, 0])
    return cheap_head.explained(predicted, vectors)
