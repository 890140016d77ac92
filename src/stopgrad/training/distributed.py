"""What a training in several processes needs beyond `stopgrad.runs.processes`."""

import torch
from torch import nn
from torch.nn.parallel import DistributedDataParallel


def settle_buckets(module: nn.Module | None) -> None:
    """Make DDP choose the final layout of its gradient buckets before the first step.

    DDP changes the layout after the first backward pass. With more than two processes, the layout affects the
    order in which gradients are summed, and so their rounding. Without this function, the first step of a
    resumed run would be rounded differently than in a run without a stop. The backward pass here uses a loss
    of zero.
    """
    wrapped = getattr(module, "_forward_module", None)  # Fabric's wrapper is around DDP's
    if module is None or not isinstance(wrapped, DistributedDataParallel):
        return
    weights = [w for w in module.parameters() if w.requires_grad]
    wrapped.reducer.prepare_for_backward([])
    torch.stack([(w * 0).sum() for w in weights]).sum().backward()
    wrapped.reducer._rebuild_buckets()
    for w in weights:
        w.grad = None
