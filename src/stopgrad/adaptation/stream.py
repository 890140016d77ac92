"""Add the images and views that are not in the sample to the solver's moments, in constant memory."""

import torch
from torch import Tensor

from stopgrad.adaptation import features as cached
from stopgrad.adaptation.features import Features, Strength
from stopgrad.adaptation.head import Pairing, Reduced
from stopgrad.evaluation.passes import drawn
from stopgrad.parts.predictors.fixed_point import PairMoments
from stopgrad.progress import advance, phase
from stopgrad.runs.processes import of_all

MOST_KEPT = 100_000
"""Largest number of training images whose vectors a run keeps for `embed` and `refit`."""


def streamed(
    features: Features, sample: Reduced, strength: Strength, published: slice
) -> tuple[PairMoments, list[str]]:
    """Go through all images and views. Processes take blocks in turn; each round is saved.

    Returns:
        The moments, and names in the cache. These hold, in order, the reduced features and the columns
        ``published`` of the images after the sample.
    """
    settings, cache, fabric = features.settings, features.cache, features.cache.fabric
    rows, views = drawn(features.pool, settings.images or 0), range(1 + (settings.views or 1))
    (sampled, seen, width), pairing = sample.features.shape, Pairing(sample, strength)
    places, most = torch.arange(len(rows)), 0 if settings.rule == 1 or settings.fast else MOST_KEPT
    # the other views of the sample, and all of the other images
    work = [
        (block, missing)
        for some, missing in ((places[:sampled], views[seen:]), (places[sampled:], views))
        if len(some) and missing
        for block in some.split(max(1, cached.BLOCK // len(missing)))
    ]
    kept = {
        turn: f"kept-{turn}"
        for turn, (block, missing) in enumerate(work)
        if 0 in missing and block[-1] < most
    }

    def add(moments: PairMoments, turn: int) -> tuple[Tensor, Tensor] | None:
        block, missing = work[turn]
        computed = features.of(features.pool, rows[block], missing, strength, (0,) if turn in kept else ())
        made = list(sample.head(computed).unbind(1))
        images = pairing.images[block] if missing[0] else made.pop(0)
        pairing.add(moments, images.repeat(len(made), 1), torch.cat(made), block.repeat(len(made)))
        return (images.clone(), computed[:, 0, published].clone()) if turn in kept else None

    moments, done = pairing.moments, 0
    if (saved := cache.read("moments")) is not None:
        moments.load_state_dict(saved["moments"])
        done = saved["done"]
    sizes = [len(block) * len(missing) for block, missing in work]
    with phase("Adding more images and views", sum(sizes), sum(sizes[:done]), kept=bool(work)):
        for start in range(done, len(work), fabric.world_size):
            own, turn, end = PairMoments(width), start + fabric.global_rank, start + fabric.world_size
            for number, one in enumerate(of_all(fabric, add(own, turn) if turn < len(work) else None), start):
                if one is not None:
                    cache.write(kept[number], one)
            moments.merge(own.of_all_ranks())
            cache.write("moments", {"moments": moments.state_dict(), "done": end})
            advance(sum(sizes[start + 1 : end]))
    return moments, list(kept.values())
