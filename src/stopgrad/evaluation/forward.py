"""The pass of a batch through a frozen network, which evaluation, `adapt` and `embed` all use.

Shapes: B images, C channels, S side.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field

import torch
from torch import Tensor

from stopgrad._utils.devices import SmallerBatches
from stopgrad.methods.precision import without_tf32


@dataclass(frozen=True)
class Forward:
    """Runs networks without gradients, on smaller parts of a batch once memory has run out.

    Attributes:
        device: where the networks are.
        normalise: maps images in [0, 1] to the input of the networks; None if they do that themselves.
        autocast: returns a context manager for the precision.
    """

    device: torch.device
    normalise: Callable[[Tensor], Tensor] | None = None
    autocast: Callable[[], AbstractContextManager[object]] = nullcontext
    smaller: SmallerBatches = field(default_factory=SmallerBatches)

    def __call__(self, network: Callable[[Tensor], Tensor], images: Tensor) -> Tensor:
        """Return the output (B, ...) for images (B, C, S, S) in [0, 1], as float32 on the CPU."""
        return self.several(lambda inputs: [network(inputs)], images)[0]

    @torch.no_grad()
    def several(self, network: Callable[[Tensor], Sequence[Tensor]], images: Tensor) -> list[Tensor]:
        """Do the same for a network with several outputs."""

        def outputs(part: Tensor) -> list[Tensor]:
            inputs = part.to(self.device)
            # cuDNN's default, TF32, would make a vector depend on its batch
            with without_tf32(convolutions=self.device.type == "cuda"), self.autocast():
                made = network(inputs if self.normalise is None else self.normalise(inputs))
            return [output.float().cpu() for output in made]

        # This copies a single part too: a class token is a view that would keep all tokens in memory.
        return [torch.cat(parts) for parts in zip(*self.smaller(outputs, images), strict=True)]
