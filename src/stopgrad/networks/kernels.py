"""The fastest way to run a frozen network, in float32 or in bfloat16. The network itself is not changed."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from typing import Any

import torch
from torch import Tensor
from torch.nn import functional
from torch.overrides import TorchFunctionMode

MOST_TOKENS = 600
"""Above this number of tokens, only fused attention is used, since it never holds all pairs in memory."""


@contextmanager
def fast_kernels(precision: str | None, device: torch.device) -> Iterator[None]:
    """Run one pass of a network in "fp32" or "bf16", without gradients. None changes nothing."""
    if precision is None:
        yield
        return
    half = precision == "bf16"
    # the speeds were measured on x86, and other builds of PyTorch have other libraries
    x86 = device.type == "cpu" and "AVX" in torch.backends.cpu.get_cpu_capability()
    onednn = x86 and torch.backends.mkldnn.is_available()
    # the operator is private, so a release of PyTorch may drop it
    is_replaced = half or (onednn and hasattr(torch.ops.mkldnn, "_linear_pointwise"))
    with (
        torch.no_grad(),
        torch.autocast(device.type, torch.bfloat16 if half else None, enabled=half),
        _Kernels(half, onednn) if is_replaced else nullcontext(),
    ):
        yield


class _Kernels(TorchFunctionMode):
    """Replaces some functions of torch during one pass of a network."""

    def __init__(self, half: bool, onednn: bool) -> None:
        super().__init__()
        self._half, self._onednn, self._at_pixels = half, onednn, True

    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Any = None
    ) -> Any:
        if not self._half:
            func = _linear if func is functional.linear else func
        elif func is functional.scaled_dot_product_attention and self._onednn:
            func = _attention
        elif func is functional.conv2d and self._at_pixels:
            func, self._at_pixels = _first_convolution, False
        return func(*args, **(kwargs or {}))


def _first_convolution(input: Tensor, *more: Any, **options: Any) -> Tensor:
    """Keep float32 for the pixels, whose faint details bfloat16 would round away."""
    # A single image may get another kernel, and the later layers would magnify its different rounding.
    images = input if len(input) > 1 else torch.cat([input, input])
    with torch.autocast(input.device.type, enabled=False):
        return functional.conv2d(images, *more, **options)[: len(input)]


def _linear(input: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    """Use oneDNN, as `torch.compile` does. PyTorch's default, MKL, has half its speed on AMD's processors."""
    if input.ndim < 2 or weight.ndim != 2:
        return functional.linear(input, weight, bias)
    output: Tensor = torch.ops.mkldnn._linear_pointwise(input, weight.contiguous(), bias, "none", [], "")
    return output


def _attention(
    query: Tensor, key: Tensor, value: Tensor, attn_mask: Tensor | None = None, *more: Any, **options: Any
) -> Tensor:
    """Use two matrix products, which oneDNN computes in bfloat16 faster than the fused kernel does."""
    if attn_mask is not None or more or any(options.values()) or key.shape[-2] > MOST_TOKENS:
        return functional.scaled_dot_product_attention(query, key, value, attn_mask, *more, **options)
    # the softmax ignores this shift, after which the products are smaller, and so is their rounding
    key = key - key.mean(-2, keepdim=True)
    return (query * query.shape[-1] ** -0.5 @ key.mT).softmax(-1) @ value
