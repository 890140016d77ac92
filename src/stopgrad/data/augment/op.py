"""Base classes of augmentations: parameters are drawn for each image, then applied to the batch.

Legend: B images, C channels, H W image.
"""

from abc import ABC, abstractmethod
from typing import Annotated

import torch
from pydantic import AfterValidator, Field
from torch import Tensor

from stopgrad._utils.devices import send
from stopgrad._utils.frozen import Frozen
from stopgrad.data.augment.draws import Draws

Params = dict[str, Tensor]
"""Named parameters of an augmentation, each (B, ...), with one entry per image."""

Probability = Annotated[float, Field(ge=0, le=1)]


def _ordered(span: tuple[float, float]) -> tuple[float, float]:
    if span[0] > span[1]:
        raise ValueError(f"write the lower number first, got ({span[0]}, {span[1]})")
    return span


_AtLeastZero = Annotated[float, Field(ge=0)]
_AboveZero = Annotated[float, Field(gt=0)]

Range = Annotated[tuple[_AtLeastZero, _AtLeastZero], AfterValidator(_ordered)]
"""(lowest, highest), none below 0."""

PositiveRange = Annotated[tuple[_AboveZero, _AboveZero], AfterValidator(_ordered)]
"""(lowest, highest), both above 0."""


class Op(Frozen, ABC):
    """One augmentation: its settings, how its parameters are drawn, and what they do.

    A subclass adds a field ``op`` that names it in a configuration file.
    """

    op: str

    @abstractmethod
    def sample(self, draws: Draws, height: int, width: int) -> Params:
        """Draw the parameters of every image, for images of ``height`` x ``width`` pixels."""

    @abstractmethod
    def apply(self, images: Tensor, params: Params) -> Tensor:
        """Change float images (B, C, H, W) in [0, 1] by ``params``; may overwrite ``images``."""


class Sometimes(Op):
    """An augmentation that keeps the image's size and changes only some of the images."""

    p: Probability = 1.0
    """Probability that an image is changed."""

    def parameters(self, draws: Draws, height: int, width: int) -> Params:
        """Draw parameters for every image, even if it will not be changed. By default there are none."""
        return {}

    @abstractmethod
    def transform(self, images: Tensor, params: Params) -> Tensor:
        """Change every image of the batch; may overwrite ``images``."""

    def sample(self, draws: Draws, height: int, width: int) -> Params:
        """Return the parameters and, if ``p`` is below 1, which images are ``chosen``: bool (B,)."""
        params = self.parameters(draws, height, width)
        if self.p < 1:
            params["chosen"] = draws.uniform("chosen") < self.p
        return params

    def apply(self, images: Tensor, params: Params) -> Tensor:
        """Transform the chosen images, or all without ``chosen``; may overwrite ``images``."""
        if "chosen" not in params:
            return self.transform(images, _on(images.device, params))
        # computed on the device of the parameters: if that is the CPU, this never waits for the accelerator
        rows = params["chosen"].nonzero().squeeze(1)
        if not len(rows):
            return images
        chosen = {name: values[rows] for name, values in params.items() if name != "chosen"}
        rows = send(rows, images.device)
        changed = self.transform(images.index_select(0, rows), _on(images.device, chosen))
        return images.index_copy_(0, rows, changed)


def _on(device: torch.device, params: Params) -> Params:
    return {name: send(values, device) for name, values in params.items()}


def between(unit: Tensor, span: tuple[float, float]) -> Tensor:
    """Scale uniform numbers in [0, 1) to the range ``span``."""
    return unit * (span[1] - span[0]) + span[0]


def per_image(values: Tensor) -> Tensor:
    """(B,) -> (B, 1, 1, 1)."""
    return values.view(-1, 1, 1, 1)
