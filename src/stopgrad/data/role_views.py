"""Views that differ in size and strength, for the roles that a method gives them.

Legend: B images, C channels, S side of a view.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

import torch
from torch import Tensor

from stopgrad.data.augment import (
    Affine,
    AnyOp,
    BoxBlur,
    GaussianBlur,
    HorizontalFlip,
    QuarterTurns,
    RandomResizedCrop,
    Rotation,
)
from stopgrad.data.views import Crops, Views

GEOMETRIC = (RandomResizedCrop, HorizontalFlip, QuarterTurns, Rotation, Affine)
"""The operations of a weak view."""


def changed(
    ops: Sequence[AnyOp], size: int, area: tuple[float, float] | None, is_weak: bool, blur: float | None
) -> Views:
    """Return views with these operations, as a role changes them; see `stopgrad.methods.roles.View`."""
    own = [op for op in ops if isinstance(op, GEOMETRIC) or not is_weak]
    if area is not None and not (own and isinstance(own[0], RandomResizedCrop)):
        own.insert(0, RandomResizedCrop(size=size))
    for place, op in enumerate(own):
        if isinstance(op, RandomResizedCrop):
            own[place] = op.but(size=size, scale=area or op.scale)
        elif isinstance(op, GaussianBlur | BoxBlur) and blur is not None:
            own[place] = op.but(p=blur)
    return Views(first=tuple(own), second=tuple(own), size=size)


@dataclass(frozen=True)
class RoleViews:
    """Makes view v with ``each[v]``. It has what `stopgrad.data.batches.Batches` needs of `Views`."""

    each: tuple[Views, ...]

    @property
    def size(self) -> int:
        """The side of the largest view."""
        return max(views.size for views in self.each)

    def view(self, view: int, images: Tensor, index: Tensor, *, seed: int, epoch: int) -> Tensor:
        """See `Views.view`."""
        return self.each[view].view(view, images, index, seed=seed, epoch=epoch)

    def crops(self, index: int, *, seed: int, epoch: int, count: int = 2) -> Crops:
        """See `Views.crops`. They are always those of all views, and are cut as one row of pixels."""
        ops, sizes = [views.first for views in self.each], [views.size for views in self.each]
        return _RowOfCrops(ops, sizes, index, seed, epoch)

    def finish(self, crops: Tensor, index: Tensor, *, seed: int, epoch: int) -> tuple[Tensor, ...]:
        """Turn the `crops` of B images, uint8 (B, C, pixels of all views), into the views."""
        pieces = unpacked(crops, [(views.size, views.size) for views in self.each])
        return tuple(
            views.finish_one(view, piece, index, seed=seed, epoch=epoch)
            for view, (views, piece) in enumerate(zip(self.each, pieces, strict=True))
        )


class _RowOfCrops(Crops):
    def cut(self, image: Tensor) -> Tensor:
        return torch.cat([piece.flatten(1) for piece in self.pieces(image)], dim=1)


def unpacked(row: Tensor, shapes: Sequence[tuple[int, ...]]) -> list[Tensor]:
    """Split the last dimension of a tensor into pieces of these shapes."""
    pieces = row.split([math.prod(shape) for shape in shapes], dim=-1)
    return [piece.unflatten(-1, shape) for piece, shape in zip(pieces, shapes, strict=True)]
