"""The features of images and their views. They are cached in the run's folder, so a stopped run resumes.

Shapes: N images, V versions of each, D features.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

import torch
from torch import Tensor

from stopgrad import progress
from stopgrad.config.adapt import RESIZE, AdaptSettings
from stopgrad.data.augment import Affine, ColorJitter, RandomResizedCrop
from stopgrad.data.invariances import ignoring
from stopgrad.data.sources import Dataset
from stopgrad.data.views import Views
from stopgrad.errors import UsageError
from stopgrad.evaluation.passes import Passes, Version, drawn, viewed, whole
from stopgrad.evaluation.shares import Shares
from stopgrad.networks.adapted import Joined
from stopgrad.runs.fabric import Fabric
from stopgrad.runs.processes import on_first
from stopgrad.stored.checkpoint import load_tensors, save_tensors
from stopgrad.stored.formats import CACHE

BLOCK = 256
"""Number of images whose features are saved together. A stop loses at most this much work of a process."""
Strength = Literal["both", "mild", "strong"]
"""Which views are used. Mild ones are crops, changed only as the user allows. Strong ones also change
brightness, colours and sharpness, and what was guessed not to matter."""


def is_mild(rows: Tensor, view: int) -> Tensor:
    """Return whether a view of each image is mild, if both kinds are used: every fourth is."""
    return (rows + view) % 4 == 0


@dataclass(frozen=True)
class Cache:
    """Intermediate results. Only the first process touches the files; all must call `read` together."""

    folder: Path
    fabric: Fabric

    def read(self, name: str) -> Any:
        """Return what was written under a name, or None."""
        file = self.folder / f"{name}.pt"
        return on_first(
            self.fabric, lambda: load_tensors(file, CACHE)[1]["value"] if file.is_file() else None
        )

    def write(self, name: str, value: Any) -> None:
        """Save tensors and plain values, whole or not at all."""
        if self.fabric.is_global_zero:
            save_tensors(self.folder / f"{name}.pt", CACHE, {"value": value})

    def once(self, name: str, compute: Callable[[], Any]) -> Any:
        """Return the saved value, or let the first process compute and save it."""
        if (value := self.read(name)) is None:
            self.write(name, value := on_first(self.fabric, compute))
        return value


@dataclass(frozen=True)
class Features:
    """Computes the features of all layers. ``guessed`` names what the strong views ignore in addition."""

    network: Joined
    dataset: Dataset
    settings: AdaptSettings
    guessed: tuple[str, ...]
    passes: Passes
    cache: Cache

    def of(self, part: str, rows: Tensor, views: Sequence[int], strength: Strength = "both") -> Tensor:
        """Compute features (N, V, D) in this process. View 0 is the unchanged image."""
        size = self.settings.view_size
        versions = [self._view(view, strength) if view else whole(size, RESIZE) for view in views]
        features = self.passes(self.network, getattr(self.dataset, part), rows, size, *versions)
        if not features.isfinite().all():
            raise UsageError("--weights: a network gives NaN or infinity for these images; use other weights")
        return features

    def blocks(self, part: str, count: int, views: int = 0) -> Iterator[Tensor]:
        """Yield the features (N, 1 + views, D) of `drawn` images, cached, by all processes together."""
        fabric, batch = self.cache.fabric, self.passes.batch
        shares = Shares(fabric.global_rank, fabric.world_size, fabric.device)
        for number, rows in enumerate(drawn(getattr(self.dataset, part), count).split(BLOCK)):
            name, own = f"{part}-{number}-{len(rows)}", rows[:0]
            if (features := self.cache.read(name)) is None:
                own = rows[shares.of(len(rows), batch)]
                made = self.of(part, own, range(1 + views)).flatten(1) if len(own) else torch.empty(0, 0)
                features = shares.gather(made, len(rows), batch).unflatten(1, (1 + views, -1))
                self.cache.write(name, features)
            progress.advance((len(rows) - len(own)) * (1 + views))
            yield features

    def _view(self, view: int, strength: Strength) -> Version:
        own = self.settings
        mild, strong = (
            viewed(one, own.seed, view)
            for one in make_views(own.view_size, own.ignore, self.guessed, own.data.spectral)
        )

        def both(images: Sequence[Tensor], rows: Tensor) -> Tensor:
            made = torch.empty(len(rows), len(images[0]), own.view_size, own.view_size)
            for version, chosen in ((mild, is_mild(rows, view)), (strong, ~is_mild(rows, view))):
                if places := chosen.nonzero()[:, 0].tolist():
                    made[chosen] = version([images[i] for i in places], rows[chosen])
            return made

        return {"both": both, "mild": mild, "strong": strong}[strength]


def make_views(
    size: int, ignore: Sequence[str] | None, guessed: Sequence[str], spectral: bool = False
) -> tuple[Views, Views]:
    """Return the mild and the strong views, see `Strength`."""
    crop = (RandomResizedCrop(size=size, scale=(0.55, 1.0)), Affine(rotation=0.17, shear=0.14, p=0.5))
    tinted = crop if spectral else (*crop, ColorJitter(saturation=0.3, hue=0.03))
    mild, strong = (ignoring(Views(first=ops, second=ops, size=size), ignore or ()) for ops in (crop, tinted))
    return mild, ignoring(strong, ("brightness", "blur", *guessed))
