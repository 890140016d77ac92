"""The defaults of `adapt` for objects. All have one scale, so one network is enough.

In crowded fields it gets blocks, whose feature maps are averaged in and around each mask: the layers
"fields". Otherwise it gets each object's window, whose maps are averaged around the middle: "rings". A run
keeps its choice for all later images.
"""

from collections.abc import Sequence
from dataclasses import replace

from stopgrad._utils.resize import NO_BORDER
from stopgrad.adaptation.sources import FoundSource
from stopgrad.config.adapt import AdaptSettings
from stopgrad.config.auto import LARGE
from stopgrad.data.objects.blocks import CROWDED, TOGETHER, crowd_of
from stopgrad.data.parts import FilePart
from stopgrad.data.sources import Dataset
from stopgrad.errors import UsageError
from stopgrad.evaluation.published import USUAL_SIZE

SIZES, FOR_BLOCKS = (96, 128), 196
"""The side at which the networks see a window is its own, within these limits; and that for a block."""
WIDEST = 1024
"""Largest window in pixels with which blocks are used."""


def with_object_defaults(
    settings: AdaptSettings, sources: Sequence[FoundSource], dataset: Dataset
) -> tuple[AdaptSettings, list[FoundSource]]:
    """Fill in the open settings and sizes. The frozen vector is left out: it describes the whole window.

    Raises:
        UsageError: if the layers "fields" are set, but cannot be had.
    """
    window = settings.data.window if settings.data.objects else None
    if settings.layers == "fields" and (reason := _against_blocks(settings, sources, dataset)):
        raise UsageError(f"layers=fields: not possible {reason}; remove one of the two")
    if not window:
        return settings, list(sources)
    defaults: dict[str, object] = {"layers": "rings", "trim": NO_BORDER, "focus": NO_BORDER, "detail": "full"}
    if not settings.published_share and not settings.published_size:
        defaults |= {"published_share": 0.0}
    is_free = settings.layers is None and not any(one.settings.size for one in sources)
    if is_free and crowd(dataset) >= CROWDED and not _against_blocks(settings, sources, dataset):
        defaults |= {"layers": "fields"}
    settings = settings.but(
        **{name: one for name, one in defaults.items() if getattr(settings, name) is None}
    )
    side = FOR_BLOCKS if settings.layers == "fields" else min(max(window, SIZES[0]), SIZES[1])
    sized = [replace(one, settings=one.settings.but(size=one.size_at(side / USUAL_SIZE))) for one in sources]
    return settings, sized


def crowd(dataset: Dataset) -> float:
    """Return the mean number of objects in a block that has any."""
    assert isinstance(dataset.train, FilePart)
    return crowd_of(dataset.train)


def sampled_at_once(settings: AdaptSettings, dataset: Dataset) -> float:
    """Return about how many images of the sample one pass of the networks serves."""
    if settings.layers != "fields":
        return 1.0
    return (objects := crowd(dataset)) / max(1.0, objects / TOGETHER + 0.5)


def _against_blocks(settings: AdaptSettings, sources: Sequence[FoundSource], dataset: Dataset) -> str | None:
    reasons = {
        "without --objects": not settings.data.objects,
        f"with a window of more than {WIDEST:,} pixels": (settings.data.window or 0) > WIDEST,
        "with --ignore scale": "scale" in (settings.ignore or ()),
        "with the frozen vector": settings.published_share or settings.published_size,
        "with trim or focus": any(settings.trim or ()) or any(settings.focus or ()),
        "with --fast": settings.fast,
    }
    for one in sources:
        reasons[f"with {one.settings.weights}"] = not any(reasons.values()) and not _has_maps(
            one, dataset.channels, is_default=not settings.sources or settings.layers == "fields"
        )
    return next((reason for reason, holds in reasons.items() if holds), None)


def _has_maps(source: FoundSource, channels: int, is_default: bool) -> bool:
    """Whether a network takes blocks, and shows its feature maps. Only an unknown one is built for this."""
    if source.is_patches or source.published.size < LARGE:
        return False
    try:
        size = source.size_at(FOR_BLOCKS / USUAL_SIZE)
        return is_default or source.load(size, channels, weights=False).family != "opaque"
    except UsageError:
        return False
