"""Fit the head of a run: choose on a sample, solve on all images, add the published vector, use any labels.

Shapes: N images, D features of all layers, K width of the vectors, P that of the published network's.
"""

from functools import partial
from typing import Any, NamedTuple

import torch
from torch import Tensor

from stopgrad.adaptation import features as cached
from stopgrad.adaptation import plan, rule
from stopgrad.adaptation.choice import choose, choose_share, usual
from stopgrad.adaptation.fast import cheapest
from stopgrad.adaptation.features import Features
from stopgrad.adaptation.head import Candidate, Head, Reduced, Sample
from stopgrad.adaptation.joining import joined
from stopgrad.adaptation.labels import fit_labels
from stopgrad.adaptation.stream import streamed
from stopgrad.config.adapt import AdaptSettings
from stopgrad.data.sources import Part
from stopgrad.errors import UsageError
from stopgrad.evaluation.passes import drawn
from stopgrad.progress import phase


class Embedded(NamedTuple):
    """N images with their vectors: of the encoder, (N, K), and of its first network alone, (N, P)."""

    images: Part
    adapted: Tensor
    unchanged: Tensor

    def take(self, rows: Tensor) -> "Embedded":
        """Return only the images ``rows``, in that order."""
        return Embedded(self.images.take(rows), self.adapted[rows], self.unchanged[rows])


class Labelled(NamedTuple):
    """N training images with their features (N, D) and their labels (N,)."""

    images: Part
    features: Tensor
    labels: Tensor


class Fitted(NamedTuple):
    """The result of `fit`.

    Attributes:
        head: maps features to vectors.
        unchanged: the columns of the features that are the first network's own vector.
        about: what the summary says about the choices.
        pool: the first `drawn` images of the pool.
        labelled: labelled training images, if there are any.
        label_matrix: the part of the head that their labels have shaped; None if no choice has used them.
    """

    head: Head
    unchanged: slice
    about: dict[str, Any]
    pool: Embedded
    labelled: Embedded | None
    label_matrix: Tensor | None


def fit(features: Features, traits: rule.Traits) -> Fitted:
    """Choose and solve the head. All processes must call it together, and all get the result."""
    settings, sample = features.settings, sample_of(features, traits)
    labelled = _labelled(features, sample)
    teaching = labelled if settings.choose_by == "auto" else None
    with phase("Choosing layers, views and weighting"):
        choice = features.cache.once("choice", partial(_chosen, sample, traits, teaching, settings))
    head, about, later = _solved(features, sample, choice, teaching)
    if settings.fast:
        with phase("Looking for the cheapest layers"):
            head, about["fast"] = cheapest(sample, head, about["published_share"])
    whole, matrix = sample.features[:, 0], None
    adapted, unchanged = map(torch.cat, zip((head(whole), whole[:, sample.own]), *later, strict=True))
    if teaching is not None and settings.rule > 1:
        with phase("Solving with the labels"):
            solved = fit_labels(head(teaching.features), teaching.labels, teaching.images.groups)
        about, matrix = about | solved.about, solved.matrix
        head, adapted = Head(head.centre, head.weight @ matrix, head.bias @ matrix), adapted @ matrix
    pool, probe = Embedded(features.pool.take(drawn(features.pool, len(adapted))), adapted, unchanged), None
    if labelled is not None:
        probe = Embedded(labelled.images, head(labelled.features), labelled.features[:, sample.own].clone())
    return Fitted(head, sample.own, about, pool, probe, matrix)


def sample_of(features: Features, traits: rule.Traits) -> Sample:
    """Compute or read the features of the images and views that the choices are made on."""
    settings = features.settings
    rows = drawn(features.pool, min(settings.images or 0, plan.SAMPLE))
    views = min(settings.views or 1, plan.SAMPLE // len(rows))
    held = torch.empty(len(rows), 1 + views, features.width)
    with phase("Computing features", len(rows) * (1 + views)):
        blocks = features.blocks("train", features.pool, rows, views)
        for place, block in zip(held.split(cached.BLOCK), blocks, strict=True):
            place.copy_(block)
    return Sample(features.sources, held, rows, settings.seed, traits.alignment, traits.side)


def _labelled(features: Features, sample: Sample) -> Labelled | None:
    """Return labelled training images, at most as many as are sampled. The sample's features are reused."""
    dataset, probe = features.dataset, features.dataset.probe
    if probe.labels is None:
        return None
    if probe is dataset.train:
        places = (sample.rows < len(probe)).nonzero()[:, 0]
        rows = sample.rows[places]
        if len(rows):
            return Labelled(probe.take(rows), sample.features[places, 0], probe.labels[rows])
    rows = drawn(probe, len(sample.rows))
    places = torch.full_like(rows, -1)
    if dataset.probe_rows is not None and features.settings.rule > 1:
        place_of = torch.full((len(features.pool),), -1)
        place_of[sample.rows] = torch.arange(len(sample.rows))
        places = place_of[dataset.probe_rows[rows]]
    found, missing = sample.features[places, 0], places < 0
    if missing.any():
        with phase("Computing the features of labelled images", int(missing.sum())):
            found[missing] = torch.cat(list(features.blocks("probe", probe, rows[missing])))[:, 0]
    return Labelled(probe.take(rows), found, probe.labels[rows])


def _chosen(
    sample: Sample, traits: rule.Traits, labelled: Labelled | None, settings: AdaptSettings
) -> dict[str, Any]:
    """Choose a candidate, and reduce the sample's features for it. The result is made for the cache."""
    start = usual(settings.layers or (traits.layers if settings.rule == 1 else "mixed"), settings)
    best: Candidate | None = start
    tried: list[dict[str, Any]] = []
    if labelled is not None:
        best, tried = choose(
            start, sample, labelled.features, labelled.labels, settings, labelled.images.groups
        )
    about = {"chosen_by": "labels" if tried else "rule", "chosen": best and best._asdict(), "tried": tried}
    if best is None:
        return {"about": about}
    reduced = sample.reduced(best)
    return {"about": about, "head": tuple(reduced.head), "features": reduced.features}


def _solved(
    features: Features, sample: Sample, choice: dict[str, Any], labelled: Labelled | None
) -> tuple[Head, dict[str, Any], list[tuple[Tensor, Tensor]]]:
    """Return the head, entries for the summary, and both vectors of the images after the sample."""
    settings, about = features.settings, choice["about"]
    if not about["chosen"]:
        return sample.unchanged(), about | {"correlations": [], "published_share": 1.0}, []
    best, reduced = (
        Candidate(**about["chosen"]),
        Reduced(Head(*choice["head"]), choice["features"], sample.rows),
    )
    moments, kept = streamed(features, reduced, best.views, sample.own)
    solution = moments.solve(best.ridge, best.power, settings.width)
    if not len(solution.correlations):
        raise UsageError("--data: the images have nothing in common with their views; ignore less")
    both = reduced.head.then(solution).beside(sample.unchanged())
    published = sample.features[:, : len(features.published_views), sample.own]
    small = None if best.views == "mild" else sample.small  # most of its views are strong
    join = partial(joined, solution(reduced.features[:, 0]), published, width=settings.width, small=small)
    share = settings.published_share
    if share is None:
        share = sample.published_share(bool(settings.ignore)) if settings.rule > 1 else 0.0
        if labelled is not None and share:
            share = choose_share(
                share, join, both(labelled.features), labelled.labels, labelled.images.groups
            )
    top, later = join(share), []
    for name in kept:
        images, unchanged = features.cache.read(name)
        later.append((top(torch.cat([solution(images), unchanged], dim=1)), unchanged))
    return (
        both.then(top),
        about | {"correlations": solution.correlations.tolist(), "published_share": share},
        later,
    )
