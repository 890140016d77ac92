"""The defaults of `adapt` for objects. Their windows have one scale, and the object in the middle.

So one small network is enough, whose feature maps are averaged in rings around that middle.
"""

from collections.abc import Sequence
from dataclasses import replace

from stopgrad._utils.resize import NO_BORDER
from stopgrad.adaptation.sources import FoundSource
from stopgrad.config.adapt import AdaptSettings
from stopgrad.evaluation.published import USUAL_SIZE

SIZES = (96, 128)
"""The side at which the networks see a window is its own, within these limits."""


def with_object_defaults(settings: AdaptSettings) -> AdaptSettings:
    """Fill in the open settings. The frozen vector is left out, since it describes the whole window."""
    defaults: dict[str, object] = {"layers": "rings", "trim": NO_BORDER, "focus": NO_BORDER, "detail": "full"}
    if not settings.published_share and not settings.published_size:
        defaults |= {"published_share": 0.0}
    return settings.but(
        **{name: value for name, value in defaults.items() if getattr(settings, name) is None}
    )


def sized_for(window: int, sources: Sequence[FoundSource]) -> list[FoundSource]:
    """Give each source that has no size the one for these windows."""
    share = min(max(window, SIZES[0]), SIZES[1]) / USUAL_SIZE
    return [replace(one, settings=one.settings.but(size=one.size_at(share))) for one in sources]
