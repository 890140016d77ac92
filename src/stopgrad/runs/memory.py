"""Control of the memory that a run keeps."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager

_LIBRARY = ctypes.CDLL(None) if os.name == "posix" else None
_MIB = 2**20

# The numbers of mallopt's options in glibc's malloc.h.
_TRIM_THRESHOLD, _MMAP_THRESHOLD, _MMAP_MAX, _ARENA_MAX = -1, -3, -4, -8


def trim_heap() -> None:
    """Make the C library return freed memory to the system.

    glibc keeps the buffers of an evaluation, some tens of MiB, and uses parts of them for smaller buffers.
    The next evaluation then needs new memory, so a process can grow for hours although nothing leaks. Other C
    libraries have no ``malloc_trim``; there the function does nothing.
    """
    trim = getattr(_LIBRARY, "malloc_trim", None)
    if trim is not None:
        trim(0)


@contextmanager
def freed_memory_kept() -> Iterator[None]:
    """While open, the process keeps the memory that a training step frees, for the next step.

    By default glibc returns large buffers to the system at once. The system then has to clear new pages for
    every step, which takes up to a third of the time of a network with large activations on a CPU. Other C
    libraries have no ``mallopt``; there the function does nothing.
    """
    option = getattr(_LIBRARY, "mallopt", None)
    if option is None or not hasattr(_LIBRARY, "malloc_trim"):
        yield
        return
    option(_MMAP_MAX, 0)
    option(_TRIM_THRESHOLD, 2**31 - 1)
    option(_ARENA_MAX, 1)  # the heaps of other threads ignore the threshold
    try:
        yield
    finally:
        # glibc itself reaches these two thresholds after large buffers were freed.
        option(_MMAP_MAX, 2**16)
        option(_MMAP_THRESHOLD, 32 * _MIB)
        option(_TRIM_THRESHOLD, 64 * _MIB)
        option(_ARENA_MAX, 8 * (os.cpu_count() or 1))
        trim_heap()
