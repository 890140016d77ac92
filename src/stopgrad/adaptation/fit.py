"""Fit the head of a run: choose on a sample of the images, then stream all others into the moments."""

from typing import Any, NamedTuple

import torch
from torch import Tensor

from stopgrad.adaptation import features as cached
from stopgrad.adaptation import plan
from stopgrad.adaptation.choice import choose, usual
from stopgrad.adaptation.features import Features, Strength
from stopgrad.adaptation.head import Candidate, Head, Pairing, Reduced, Sample
from stopgrad.adaptation.rule import Traits
from stopgrad.errors import UsageError
from stopgrad.evaluation.passes import drawn
from stopgrad.networks.adapted import Source
from stopgrad.parts.predictors.fixed_point import PairMoments
from stopgrad.progress import advance, phase


class Fitted(NamedTuple):
    """The head, the head that changes nothing, and what the summary says about the choice.

    ``labelled`` are the features (N, D) of `drawn` images of the labelled part, or None without labels.
    """

    head: Head
    unchanged: Head
    about: dict[str, Any]
    labelled: Tensor | None


def fit(features: Features, sources: list[Source], traits: Traits) -> Fitted:
    """Choose and solve the head. All processes must call it together, and all get the result."""
    settings, dataset = features.settings, features.dataset
    sample, labelled = sample_of(features, sources), None
    if dataset.probe.labels is not None:
        labelled = sample.features[:, 0]
        if dataset.probe is not dataset.train:
            with phase("Computing the features of labelled images", min(len(labelled), len(dataset.probe))):
                labelled = torch.cat(list(features.blocks("probe", len(labelled))))[:, 0]

    def chosen() -> dict[str, Any]:
        start, labels = usual(settings.layers or traits.layers, settings), dataset.probe.labels
        best: Candidate | None = start
        tried: list[dict[str, Any]] = []
        if labelled is not None and labels is not None and settings.choose_by == "auto":
            best, tried = choose(
                start, sample, labelled, labels[drawn(dataset.probe, len(labelled))], settings
            )
        about = {
            "chosen_by": "labels" if tried else "rule",
            "chosen": best and best._asdict(),
            "tried": tried,
        }
        if best is None:
            return {"about": about}
        reduced = sample.reduced(best)
        return {"about": about, "head": tuple(reduced.head), "features": reduced.features}

    with phase("Choosing layers, views and weighting"):
        choice = features.cache.once("choice", chosen)
    head, correlations = sample.unchanged(), []
    if choice["about"]["chosen"]:
        best = Candidate(**choice["about"]["chosen"])
        reduced = Reduced(Head(*choice["head"]), choice["features"], sample.rows)
        solution = _streamed(features, reduced, best.views).solve(best.ridge, best.power, settings.width)
        head, correlations = reduced.head.then(solution), solution.correlations.tolist()
        if not correlations:
            raise UsageError("--data: the images have nothing in common with their views; ignore less")
    return Fitted(head, sample.unchanged(), choice["about"] | {"correlations": correlations}, labelled)


def sample_of(features: Features, sources: list[Source]) -> Sample:
    """Compute or read the features of the images and views that the choices are made on."""
    settings = features.settings
    rows = drawn(features.dataset.train, min(settings.images or 0, plan.SAMPLE))
    views = min(settings.views or 1, plan.SAMPLE // len(rows))
    held = torch.empty(len(rows), 1 + views, sum(sum(source.widths()) for source in sources))
    with phase("Computing features", len(rows) * (1 + views)):
        blocks = features.blocks("train", len(rows), views)
        for place, block in zip(held.split(cached.BLOCK), blocks, strict=True):
            place.copy_(block)
    return Sample(sources, held, rows, settings.seed)


def _streamed(features: Features, sample: Reduced, strength: Strength) -> PairMoments:
    """Return the moments of all images and views. Processes take blocks in turn; each round is saved."""
    settings, cache, fabric = features.settings, features.cache, features.cache.fabric
    rows, views = drawn(features.dataset.train, settings.images or 0), range(1 + (settings.views or 1))
    (sampled, seen, width), pairing = sample.features.shape, Pairing(sample, strength)
    places = torch.arange(len(rows))
    # the other views of the sample, and all of the other images
    work = [
        (block, missing)
        for some, missing in ((places[:sampled], views[seen:]), (places[sampled:], views))
        if len(some) and missing
        for block in some.split(max(1, cached.BLOCK // len(missing)))
    ]
    moments, done = pairing.moments, 0
    if (saved := cache.read("moments")) is not None:
        moments.load_state_dict(saved["moments"])
        done = saved["done"]
    sizes = [len(block) * len(missing) for block, missing in work]
    with phase("Adding more images and views", sum(sizes), sum(sizes[:done]), kept=bool(work)):
        for start in range(done, len(work), fabric.world_size):
            own, turn, end = PairMoments(width), start + fabric.global_rank, start + fabric.world_size
            if turn < len(work):
                block, missing = work[turn]
                made = list(sample.head(features.of("train", rows[block], missing, strength)).unbind(1))
                images = pairing.images[block] if missing[0] else made.pop(0)
                pairing.add(own, images.repeat(len(made), 1), torch.cat(made), block.repeat(len(made)))
            moments.merge(own.of_all_ranks())
            cache.write("moments", {"moments": moments.state_dict(), "done": end})
            advance(sum(sizes[start + 1 : end]))
    return moments
