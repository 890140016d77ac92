"""Build a network whose weights are about to be loaded, without the time for drawing random ones."""

from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import nn
from torch.overrides import TorchFunctionMode

from stopgrad.networks.encoders import Encoder, EncoderSettings, build_encoder

_DRAWS = ("uniform_", "normal_", "kaiming_uniform_", "erfinv_")
"""Functions of torch that fill a layer. timm's truncated normal distribution uses the last."""
_SCALINGS = ("mul_", "add_", "clamp_")
"""Those with which it then scales the drawn numbers."""


class ZerosForDraws(TorchFunctionMode):
    """A context in which layers get zeros instead of random weights.

    It acts only in this thread. The meta device would lose the buffers that no file holds.
    """

    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Any = None
    ) -> Any:
        kwargs = kwargs or {}
        name, filled = getattr(func, "__name__", ""), args[0] if args else kwargs.get("tensor")
        if name in _SCALINGS and isinstance(filled, nn.Parameter):
            return filled
        if name in _DRAWS and isinstance(filled, nn.Parameter):
            with torch.no_grad():
                return filled.zero_()
        return func(*args, **kwargs)


def unset_encoder(
    settings: EncoderSettings, channels: int, image_size: int, module: nn.Module | None = None
) -> Encoder:
    """Do `build_encoder`, for a caller who then loads every parameter."""
    with ZerosForDraws():
        return build_encoder(settings, channels, image_size, module)
