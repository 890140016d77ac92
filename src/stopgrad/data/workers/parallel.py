"""Process many files in parallel, with a progress bar."""

import math
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import nullcontext
from typing import Any, TypeVar

from stopgrad._utils.progress import phase
from stopgrad.data.files.ahead import Announced
from stopgrad.data.workers import processes

Item = TypeVar("Item")
Result = TypeVar("Result")

_AT_ONCE = 16
"""Items that a thread takes at a time."""
_AT_ONCE_FORKED = 512
"""Items that a process takes at a time."""
SHORT = 4e-4
"""Items that take fewer seconds are short: threads would mostly wait for the interpreter lock (GIL)."""
_WORTH_FORKING = 0.4
"""Processes are started for short items if all together take more seconds than this."""
_FORKING = 0.04
"""About the seconds that it takes to fork a process that has imported torch."""


def processors() -> int:
    """Return the number of processors that this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def own_processors() -> int:
    """Return this process's share of the processors, if torchrun or srun has started several on a machine."""
    ranks = int(os.environ.get("LOCAL_WORLD_SIZE") or os.environ.get("SLURM_NTASKS_PER_NODE") or 1)
    bound = "LOCAL_WORLD_SIZE" not in os.environ and "SLURM_CPUS_PER_TASK" in os.environ
    return processors() if bound else max(1, processors() // ranks)


def in_parallel(
    work: Callable[[Item], Result], items: Sequence[Item], title: str, workers: int | None = None
) -> Iterator[Result]:
    """Yield the result of ``work`` for each item, in order. ``title`` names the progress bar.

    Decoders release the interpreter lock (GIL), so threads are enough for photographs. Many small images are
    divided among forked processes. If processes cannot be forked, they are processed one after the other.
    ``workers`` is the number of threads or processes, 0 for this thread only, or None for one per processor.
    """
    ahead = work.read_ahead(items) if isinstance(work, Announced) else nullcontext()
    with phase(title, len(items), kept=False) as going, ahead:
        yield from map(work, items[:_AT_ONCE])  # the first ones load the decoders
        seconds = []
        for item in items[_AT_ONCE : 2 * _AT_ONCE]:
            began = time.perf_counter()
            result = work(item)
            seconds.append(time.perf_counter() - began)
            yield result
        each = sum(sorted(seconds)[:-1]) / (_AT_ONCE - 1)  # the slowest one may have been interrupted
        rest = items[2 * _AT_ONCE :]
        going.advance(len(items) - len(rest))
        for done in _shared_out(work, rest, each, processors() if workers is None else workers):
            going.advance(len(done))
            yield from done


def _shared_out(
    work: Callable[[Item], Result], items: Sequence[Item], each: float, workers: int
) -> Iterator[list[Result]]:
    """Yield the results in groups of several items. An item takes ``each`` seconds."""

    def do(start: int) -> list[Result]:
        return [work(item) for item in items[start : start + at_once]]

    at_once = _AT_ONCE
    pool: Executor | None = None
    task: Callable[[int], list[Result]] = do
    if workers and (each >= SHORT or isinstance(work, Announced)):  # only this process reads ahead
        pool = ThreadPoolExecutor(workers)
    elif workers > 1 and each * len(items) > _WORTH_FORKING and _may_fork():
        at_once, task = _AT_ONCE_FORKED, _do_inherited
        workers = _forks(each * len(items), workers)
        # a forked process inherits ``do``, which cannot be pickled
        context = processes.context(fork=True)
        pool = ProcessPoolExecutor(workers, context, initializer=_begin, initargs=(do,))
    starts = range(0, len(items), at_once)
    if pool is None:
        yield from map(do, starts)
        return
    try:
        yield from pool.map(task, starts)
    finally:
        pool.shutdown(cancel_futures=True)  # Ctrl-C does not wait for the rest


def forked_seconds(seconds: float, workers: int) -> float:
    """Return how long `in_parallel` takes for short items that take one processor ``seconds`` in all."""
    if workers <= 1 or seconds <= _WORTH_FORKING or not _may_fork():
        return seconds
    return seconds / (count := _forks(seconds, workers)) + count * _FORKING


def _forks(seconds: float, workers: int) -> int:
    # n processes start one after the other, and then take 1 / n of the time: this n has the least sum
    return min(workers, max(2, round(math.sqrt(seconds / _FORKING))))


def _may_fork() -> bool:
    """Windows cannot fork, and the system's libraries on macOS can crash in a forked process."""
    return (sys.platform == "linux" or processes.forks()) and processes.can_start()


_inherited: Callable[[int], list[Any]]


def _begin(do: Callable[[int], list[Any]]) -> None:
    global _inherited
    _inherited = do


def _do_inherited(start: int) -> list[Any]:
    return _inherited(start)
