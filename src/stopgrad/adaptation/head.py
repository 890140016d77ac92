"""Solve for the linear head: reduce the features, pair each view with its image and that image's neighbours.

Shapes: N images of the sample, V views of each, D features of all layers, R reduced features, K modes.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

import torch
from torch import Tensor
from torch.nn.functional import normalize

from stopgrad.adaptation.features import Strength, is_mild
from stopgrad.adaptation.rule import weight_of
from stopgrad.config.adapt import Layers
from stopgrad.networks.adapted import Adapted, Source
from stopgrad.parts.predictors.fixed_point import PairMoments, Solution, leading_axes

RANK = 768
"""R: the number of principal components that the solver gets."""
NEIGHBOURS, IMAGES_A_NEIGHBOUR = 4, 25
"""Number of similar images that also count as views of an image. Small sets get fewer."""


class Candidate(NamedTuple):
    """One way to make the head. ``source`` is the number of the only source that is used, or None for all."""

    layers: Layers
    source: int | None
    views: Strength
    ridge: float
    power: float


class Head(NamedTuple):
    """The affine map from features (N, D) to vectors (N, K). Unused features have weight 0."""

    centre: Tensor
    weight: Tensor
    bias: Tensor

    def __call__(self, features: Tensor) -> Tensor:
        """Return the vectors of features."""
        return (features - self.centre) @ self.weight + self.bias

    def then(self, solution: Solution) -> "Head":
        """Return this map followed by a solution."""
        return Head(self.centre, self.weight @ solution.weight.float(), solution(self.bias[None])[0])

    def on(self, sources: Sequence[Source]) -> Adapted:
        """Return the network with this head. Unused sources are left out; the others lose unused layers."""
        kept, columns, start = [], [], 0
        for source in sources:
            layers = []
            for layer, width in zip(source.name.layers, source.widths(), strict=True):
                if self.weight[start : start + width].any():
                    layers.append(layer)
                    columns.append(torch.arange(start, start + width))
                start += width
            if layers:
                source.name = source.name._replace(layers=tuple(layers))
                kept.append(source)
        network, used = Adapted(kept, len(self.bias)), torch.cat(columns)
        network.centre.copy_(self.centre[used])
        network.head.load_state_dict({"weight": self.weight[used].T, "bias": self.bias})
        return network


@dataclass(frozen=True)
class Sample:
    """The features (N, 1 + V, D) of the training images ``rows`` and of their views."""

    sources: Sequence[Source]
    features: Tensor
    rows: Tensor
    seed: int

    @cached_property
    def centre(self) -> Tensor:
        """The mean features of the unchanged images, (D,)."""
        return self.features[:, 0].mean(0)

    @cached_property
    def layers(self) -> list[tuple[int, str, slice, float]]:
        """For each layer: the number of its source, its name, its columns, and its total deviation."""
        found, start = [], 0
        for number, source in enumerate(self.sources):
            for layer, width in zip(source.name.layers, source.widths(), strict=True):
                columns, start = slice(start, start + width), start + width
                deviation = float((self.features[:, 0, columns] - self.centre[columns]).norm())
                deviation /= len(self.rows) ** 0.5
                constant = deviation <= 1e-5 * float(self.centre[columns].norm())
                found.append((number, layer, columns, 0.0 if constant else deviation))
        return found

    def unchanged(self) -> Head:
        """Return the head that gives the first source's own vectors."""
        width = self.layers[0][2].stop
        return Head(self.centre, torch.eye(len(self.centre), width), self.centre[:width].clone())

    def reduced(self, candidate: Candidate, rank: int = RANK) -> "Reduced":
        """Weight the layers as a candidate does, and keep their leading principal components."""
        scale = torch.zeros_like(self.centre)
        for number, layer, columns, deviation in self.layers:
            if deviation and candidate.source in (None, number):
                scale[columns] = (
                    weight_of(candidate.layers, number, self.sources[number].family, layer) / deviation
                )
        used = scale.nonzero()[:, 0] if scale.any() else torch.arange(1)
        rows = self.features.flatten(0, 1).index_select(1, used).sub_(self.centre[used]).mul_(scale[used])
        torch.manual_seed(self.seed)
        axes = leading_axes(rows, rank)
        weight = torch.zeros(len(scale), axes.shape[1]).index_copy_(0, used, axes * scale[used, None])
        features = (rows @ axes).unflatten(0, self.features.shape[:2])
        return Reduced(Head(self.centre, weight, torch.zeros(axes.shape[1])), features, self.rows)


class Reduced(NamedTuple):
    """The map to the reduced features, and those of the sample, (N, 1 + V, R)."""

    head: Head
    features: Tensor
    rows: Tensor


class Pairing:
    """Makes the solver's pairs. A view belongs to its own image, and as much to that image's neighbours.

    Neighbours differ in ways that no augmentation imitates. They are searched in the sample, with a first
    solution from the views alone. So the pairs of an image do not depend on the order of the other images.
    """

    def __init__(self, sample: Reduced, strength: Strength) -> None:
        self.images = sample.features[:, 0]
        views = sample.features[:, 1:]
        mild = torch.stack([is_mild(sample.rows, view + 1) for view in range(views.shape[1])], dim=1)
        chosen = {"both": torch.ones_like(mild), "mild": mild, "strong": ~mild}[strength]
        places, views = chosen.nonzero()[:, 0], views[chosen]
        self.moments = PairMoments(views.shape[1]).add(self.images[places], views)
        self._first = self.moments.solve(ridge=0.1, power=4, width=256)
        self._anchors = normalize(self._first(self.images))
        self._add_neighbours(self.moments, self.images[places], views, places)

    def add(self, moments: PairMoments, images: Tensor, views: Tensor, places: Tensor) -> None:
        """Add reduced features (B, R) of images and a view of each. ``places`` below N are sampled."""
        self._add_neighbours(moments.add(images, views), images, views, places)

    def _add_neighbours(self, moments: PairMoments, images: Tensor, views: Tensor, places: Tensor) -> None:
        count = min(NEIGHBOURS, len(self.images) // IMAGES_A_NEIGHBOUR)
        similar = self._first(images) @ self._anchors.T
        similar[places[:, None] == torch.arange(len(self.images))] = -torch.inf
        for nearest in similar.topk(count).indices.T:
            moments.add(self.images[nearest], views, 1 / count)
