"""Record a function of tensors as a CUDA graph, and replay it.

A training step launches about a thousand small kernels, and Python needs longer to launch them than a large
GPU needs to run them. A graph launches all of them with one call.

A replay repeats the kernels, but not the Python around them. So the function must do the same at every call:
whatever changes has to be one of its arguments, or a tensor on the device that is changed in place.
"""

import gc
import logging
import warnings
from collections.abc import Callable, Iterable
from functools import cache
from typing import Any, Generic, TypeVar

import torch
from torch import Tensor

from stopgrad._utils.devices import is_out_of_memory
from stopgrad.errors import UsageError, first_line

log = logging.getLogger(__name__)
T = TypeVar("T")

WARM_UP = 2
"""Calls before the recording. The first loads libraries, and the second shows whether the function waits."""
STREAMS = 4
"""Number of calls that `across_streams` runs at once."""


class Recorded(Generic[T]):
    """A function of CUDA tensors that is replayed after a few calls.

    Each call returns the same tensors, with new values. A function that waits for the GPU cannot be recorded,
    and is called as it is.
    """

    def __init__(self, function: Callable[..., T]) -> None:
        self._function, self._calls, self._waits = function, 0, False
        self._inputs: list[Tensor] = []
        self._recording: tuple[Callable[[], None], T] | None = None

    @property
    def is_replayed(self) -> bool:
        """Whether the function has been recorded."""
        return self._recording is not None

    def __call__(self, *inputs: Tensor) -> T:
        """Return the function's result. The inputs must have the same shapes at every call."""
        self._calls += 1
        if self._calls < WARM_UP or self._waits:
            return self._function(*inputs)
        if self._calls == WARM_UP:
            outputs, self._waits = watched(lambda: self._function(*inputs))
            if self._waits:
                log.info("no CUDA graph is recorded, because the step waits for the GPU")
            return outputs
        if self._recording is None:
            self._inputs = [x.clone() for x in inputs]
            self._recording = record(lambda: self._function(*self._inputs))
        else:
            torch._foreach_copy_(self._inputs, inputs)
        replay, outputs = self._recording
        replay()
        return outputs


def watched(function: Callable[[], T]) -> tuple[T, bool]:
    """Call a function. Return its result, and whether it has waited for the GPU."""
    before = torch.cuda.get_sync_debug_mode()
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        torch.cuda.set_sync_debug_mode("warn")
        try:
            result = function()
        finally:
            torch.cuda.set_sync_debug_mode(before)
    return result, any("called a synchronizing CUDA operation" in str(one.message) for one in caught)


def record(function: Callable[[], T]) -> tuple[Callable[[], None], T]:
    """Record a function's kernels without running them. Return the replay, and the tensors that it fills.

    Raises:
        UsageError: if CUDA cannot record them. PyTorch cannot go on after that.
    """
    graph, collects = torch.cuda.CUDAGraph(), gc.isenabled()
    gc.disable()  # deleting an earlier graph would spoil the recording
    try:
        # other threads, such as those that load images, may use the GPU meanwhile
        with torch.cuda.graph(graph, capture_error_mode="thread_local"):
            return graph.replay, function()
    except RuntimeError as error:
        if is_out_of_memory(error):
            raise
        raise UsageError(
            f"compile: CUDA cannot record this step ({first_line(error)}); start again with --compile none"
        ) from error
    finally:
        if collects:
            gc.enable()


def across_streams(function: Callable[[Any], T], items: Iterable[Any]) -> list[T]:
    """Like the built-in ``map``, but the GPU runs the calls at once. Use it for kernels too small to fill it.

    The results must be used up before the next call, which may reuse their memory.
    """
    main, streams, results = torch.cuda.current_stream(), _streams(torch.cuda.current_device()), []
    for stream in streams:
        stream.wait_stream(main)
    for place, item in enumerate(items):
        with torch.cuda.stream(streams[place % STREAMS]):
            results.append(function(item))
    for stream in streams:
        main.wait_stream(stream)
    return results


@cache
def _streams(device: int) -> list[torch.cuda.Stream]:
    return [torch.cuda.Stream(device) for _ in range(STREAMS)]
