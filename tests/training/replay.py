"""The CPU stands in for a CUDA graph, by repeating the operations that it has noted."""

from collections import Counter

import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves, tree_map_only

from stopgrad.training import recorded

WAITING = ("_local_scalar_dense", "nonzero", "_linalg_eigh", "_linalg_check_errors", "equal")


class Tape(TorchDispatchMode):
    """Notes each operation with its tensors, and with the numbers that Python gave it."""

    def __init__(self):
        super().__init__()
        self.operations, self.calls = [], Counter()

    def __torch_dispatch__(self, func, types, args=(), kwargs=None):
        self.calls[func.overloadpacket.__name__] += 1
        given = tree_map_only(torch.Tensor, torch.Tensor.detach, (args, kwargs or {}))
        out = func(*args, **(kwargs or {}))
        if not func.is_view and torch.Tag.inplace_view not in func.tags:
            self.operations.append((func, *given, tree_map_only(torch.Tensor, torch.Tensor.detach, out)))
        return out

    @torch.no_grad()
    def replay(self):
        for func, args, kwargs, out in self.operations:
            for old, new in zip(tree_leaves(out), tree_leaves(func(*args, **kwargs)), strict=True):
                if isinstance(old, torch.Tensor) and old.data_ptr() != new.data_ptr():
                    old.copy_(new)


def tape_for_graph(monkeypatch, replays=True):
    """Let `Recorded` use a `Tape`. Without ``replays`` they do nothing, so that only other calls are seen."""

    def record(function):
        with Tape() as tape:
            outputs = function()
        first = iter([lambda: None])  # unlike CUDA, recording has done the work of the first replay
        return lambda: replays and next(first, tape.replay)(), outputs

    def watched(function):
        with Tape() as tape:
            return function(), any(tape.calls[name] for name in WAITING)

    monkeypatch.setattr(recorded, "record", record)
    monkeypatch.setattr(recorded, "watched", watched)
    monkeypatch.setattr(recorded, "across_streams", lambda function, items: [*map(function, items)])
