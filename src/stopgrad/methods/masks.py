"""Masks: which patches of a view the online network sees, and which it predicts.

A mask is computed on the device from a key and the number of the image. So it depends neither on the rest of
the batch nor on the number of processes. All images get the same numbers of patches, so shapes never change.

Legend: B images, N patches, M blocks of T patches each, K patches that are kept.
"""

import math
from typing import Literal, NamedTuple, Self

import torch
from pydantic import Field, model_validator
from torch import Tensor

from stopgrad._utils.frozen import Frozen
from stopgrad.data.augment.draws import device_uniforms
from stopgrad.data.augment.op import PositiveRange, between
from stopgrad.errors import UsageError


class Patches(NamedTuple):
    """Positions in the grid of patches, row by row: the ``context`` (B, K) and the ``hidden`` (B, M, T)."""

    context: Tensor
    hidden: Tensor


class Mask(Frozen):
    """Hides patches of a view from the online network. The defaults are those of I-JEPA.

    Source: Assran et al. 2023, section 3. Their code draws one size for the blocks of a batch, and cuts all
    contexts to the shortest one, which leaves a quarter of the patches on average (their Table 6). Here each
    block has the mean area and its own shape, and the context is drawn from the patches outside all blocks.

    Examples:
        >>> Mask(shape="scattered", count=1, area=0.75).seen
        0.25
    """

    shape: Literal["blocks", "scattered"] = "blocks"
    """blocks: the hidden patches form rectangles, which may overlap. scattered: they are drawn one by one."""
    count: int = Field(4, ge=1)
    """Number of blocks. A predictor that asks for positions predicts each one separately."""
    area: float = Field(0.175, gt=0, lt=1)
    """Share of the patches in each block."""
    ratio: PositiveRange = (0.75, 1.5)
    """Smallest and largest ratio of a block's height to its width."""
    kept: float | None = Field(None, gt=0, lt=1)
    """Share of the patches that the online network sees. null: as many as the blocks leave in any case."""

    @model_validator(mode="after")
    def _leaves_patches(self) -> Self:
        if self.count * self.area + (self.kept or 1e-6) > 1 + 1e-9:
            raise ValueError(
                "the blocks and the kept patches must fit into the view: count * area + kept <= 1"
            )
        return self

    @property
    def seen(self) -> float:
        """The share of the patches that the online network sees."""
        return self.kept or 1 - self.count * self.area

    def sizes(self, grid: int) -> tuple[int, int]:
        """Return K and T for ``grid`` x ``grid`` patches; `UsageError` if these are too few.

        >>> Mask().sizes(14)
        (59, 34)
        """
        patches = grid * grid
        block = max(1, int(self.area * patches))
        context = min(round(self.seen * patches), patches - self.count * block)
        if context < 1:
            raise UsageError(
                f"mask: a view has only {patches} patches, and none would be left to see; use a larger "
                "view_size or an encoder with smaller patches"
            )
        return context, block

    def draw(self, key: Tensor, indices: Tensor, grid: int) -> Patches:
        """Return the masks of the images ``indices`` (B,). Each ``key``, an int64 scalar, gives others."""
        (context, block), patches = self.sizes(grid), grid * grid
        unit = device_uniforms(key, indices, (self.count + 1) * (patches + 3)).unflatten(1, (-1, patches + 3))
        order, far = unit[:, 0, :patches], unit[:, 1:, :patches]
        if self.shape == "blocks":  # the random numbers only decide between patches that are equally far
            far = self._distances(unit[:, 1:, patches:], grid, block) + 1e-3 * far
        hidden = far.topk(block, largest=False).indices.sort().values
        free = order.scatter(1, hidden.flatten(1), 2.0)
        return Patches(free.topk(context, largest=False).indices.sort().values, hidden)

    def _distances(self, unit: Tensor, grid: int, block: int) -> Tensor:
        """Return how far each patch is from the middle of each block, (B, M, N). At its edge, this is 1."""
        stretch = between(unit[..., :1], self.ratio).sqrt()
        sides = (math.sqrt(block) * torch.cat([stretch, 1 / stretch], dim=-1)).clamp(max=grid)
        middles = sides / 2 + unit[..., 1:] * (grid - sides)
        places = torch.arange(grid, device=unit.device) + 0.5
        rows, columns = ((places - middles[..., None]).abs() / (sides[..., None] / 2)).unbind(dim=2)
        return torch.maximum(rows[..., :, None], columns[..., None, :]).flatten(2)
