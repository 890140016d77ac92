"""Communication between processes, so that they compute the same as one process on the joint batch."""

from collections.abc import Mapping

import torch
import torch.distributed as dist
from torch import Tensor


def world_size() -> int:
    """Return the number of processes that train together; 1 outside torch.distributed."""
    return dist.get_world_size() if dist.is_available() and dist.is_initialized() else 1


def all_gather_with_grad(x: Tensor) -> Tensor:
    """Concatenate the rows (B, ...) of all W ranks, in rank order, to (W B, ...). Gradients flow back.

    A loss of the joint batch has the same value on every rank. Each rank's rows get the sum of the gradients
    from all ranks. DDP then takes the mean over ranks, which gives the gradient of that one loss.
    """
    if world_size() == 1:
        return x
    return _Joint.apply(x)


def joint_means(sums: Mapping[str, Tensor], count: int) -> dict[str, Tensor]:
    """Turn sums over this process's ``count`` samples into means over all ranks, with one all-reduce."""
    if world_size() == 1:
        return {name: total / count for name, total in sums.items()}
    first = next(iter(sums.values()))
    flat = torch.cat([*(total.reshape(-1) for total in sums.values()), first.new_full((1,), count)])
    dist.all_reduce(flat)
    parts = (flat[:-1] / flat[-1]).split([total.numel() for total in sums.values()])
    return {name: part.view_as(total) for (name, total), part in zip(sums.items(), parts, strict=True)}


def of_ranks(value: float | None) -> list[float]:
    """Gather a number from each rank, in rank order and without None; every rank must call this."""
    if world_size() == 1:
        return [] if value is None else [value]
    device = "cuda" if dist.get_backend() == "nccl" else "cpu"
    own = torch.tensor([[value is not None, value or 0.0]], dtype=torch.float64, device=device)
    return [number for known, number in all_gather_with_grad(own).tolist() if known]


class _Joint(torch.autograd.Function):
    # torch.distributed.nn.all_gather needs all-to-all for its gradient, which gloo lacks on some systems

    @staticmethod
    def forward(ctx: torch.autograd.function.FunctionCtx, x: Tensor) -> Tensor:
        parts = [torch.empty_like(x, memory_format=torch.contiguous_format) for _ in range(world_size())]
        dist.all_gather(parts, x.contiguous())
        return torch.cat(parts)

    @staticmethod
    def backward(ctx: torch.autograd.function.FunctionCtx, *gradients: Tensor) -> Tensor:
        (gradient,) = gradients
        gradient = gradient.contiguous()
        dist.all_reduce(gradient)
        return gradient.chunk(world_size())[dist.get_rank()]
