"""The memory of a device: how much there is, how to copy into it, and how to go on when it runs out."""

import errno
import gc
import logging
import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

import psutil
import torch
from torch import Tensor

log = logging.getLogger(__name__)
T = TypeVar("T")

ASYNCHRONOUS = ("cuda",)
CONTAINER_LIMITS = (Path("/sys/fs/cgroup/memory.max"), Path("/sys/fs/cgroup/memory/memory.limit_in_bytes"))
_NO_MEMORY = re.compile(
    "out of memory|can't allocate memory|not enough memory|Invalid buffer size|_STATUS_ALLOC_FAILED"
)


def send(values: Tensor, device: torch.device, dtype: torch.dtype | None = None) -> Tensor:
    """Copy a tensor to a device. Only CUDA need not wait: others may read the source after it is freed."""
    if device.type == "cuda" and values.is_cpu:
        values = values.pin_memory()  # a copy from other memory waits for the kernels before it
    return values.to(device, dtype, non_blocking=device.type in ASYNCHRONOUS)


def is_out_of_memory(error: BaseException) -> bool:
    """Whether an error means that memory ran out. Only CUDA's allocator has a class of its own for that."""
    if isinstance(error, MemoryError | torch.OutOfMemoryError):
        return True
    return isinstance(error, RuntimeError) and _NO_MEMORY.search(str(error)) is not None


def reraise_machine_failure(error: BaseException) -> None:
    """Raise a lack of memory or a failure of the disk again. Call it before blaming the input."""
    of_input = (None, errno.EINVAL, errno.EISDIR, errno.ENOENT)
    if is_out_of_memory(error) or (isinstance(error, OSError) and error.errno not in of_input):
        raise error


def usable_memory(device: torch.device) -> int:
    """Return the bytes that this process can still use on a GPU, or its share of the main memory."""
    if device.type == "cuda":
        cached = torch.cuda.memory_reserved(device) - torch.cuda.memory_allocated(device)
        return torch.cuda.mem_get_info(device)[0] + cached
    if device.type == "mps":
        return torch.mps.recommended_max_memory() - torch.mps.current_allocated_memory()
    limits = [int(psutil.virtual_memory().total)]  # what is free at the moment would differ from run to run
    for file in CONTAINER_LIMITS:
        with suppress(OSError, ValueError):
            limits.append(int(file.read_bytes()))
    processes = os.environ.get("LOCAL_WORLD_SIZE") or os.environ.get("SLURM_NTASKS_PER_NODE") or 1
    return int(0.7 * min(limits)) // int(processes)


def release_memory(device: torch.device) -> None:
    """Free what a failed computation left. Call it outside ``except``, where the error holds the tensors."""
    gc.collect()
    if device.type in ("cuda", "mps"):
        getattr(torch, device.type).empty_cache()


class SmallerBatches:
    """Calls a function on a batch, or on parts of it once memory has run out.

    ``most`` is the largest number of images in a call, None as long as all batches have fitted.
    """

    def __init__(self) -> None:
        self.most: int | None = None

    def __call__(self, function: Callable[[Tensor], T], images: Tensor) -> list[T]:
        """Return the result for each part of ``images``, in order. If one image does not fit, that raises."""
        while True:
            parts = (images,) if self.most is None else images.tensor_split(-(-len(images) // self.most))
            try:
                return [function(part) for part in parts]
            except (RuntimeError, MemoryError) as error:
                if not is_out_of_memory(error) or len(parts[0]) <= 1:
                    raise
            release_memory(images.device)
            self.most = -(-len(parts[0]) // 2)
            log.warning("out of memory: going on with %d images at a time", self.most)
