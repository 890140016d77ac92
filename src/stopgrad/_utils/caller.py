"""Leave the state of the program that calls this library as it was."""

import hashlib
import logging
import random
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from contextvars import ContextVar

import numpy as np
import torch

_AT_END: ContextVar[ExitStack | None] = ContextVar("at_end", default=None)
"""What the innermost `state_kept` does when it ends."""


@contextmanager
def state_kept() -> Iterator[None]:
    """Restore torch's generators, threads and grad mode, and our logger. It also decorates functions.

    Inside, gradients are on whatever the caller's mode is, because probes and trainings need them. The
    caller's autocast, default dtype and default device do not apply.
    """
    logger = logging.getLogger("stopgrad")
    threads, level, handlers = torch.get_num_threads(), logger.level, list(logger.handlers)
    # asking for the generator of a GPU would start CUDA
    gpus = range(torch.cuda.device_count()) if torch.cuda.is_initialized() else ()
    dtype = torch.get_default_dtype()
    try:
        torch.set_default_dtype(torch.float32)
        with (
            torch.random.fork_rng(devices=gpus),
            torch.inference_mode(False),
            torch.enable_grad(),
            ExitStack() as modes,
        ):
            for device in filter(torch.is_autocast_enabled, ("cpu", "cuda", "mps")):
                modes.enter_context(torch.autocast(device, enabled=False))
            if torch.get_default_device().type != "cpu":  # such a context slows every operation down
                modes.enter_context(torch.device("cpu"))
            modes.callback(_AT_END.reset, _AT_END.set(modes))
            yield
    finally:
        torch.set_default_dtype(dtype)
        if torch.get_num_threads() != threads:
            torch.set_num_threads(threads)
        if logger.level != level:
            logger.setLevel(level)
        logger.handlers = handlers


@contextmanager
def generators_kept() -> Iterator[None]:
    """Restore the global generators of torch on the CPU, of NumPy and of Python.

    NumPy's is the legacy one, because that is what users' transforms draw from.
    """
    states = torch.get_rng_state(), np.random.get_state(), random.getstate()  # noqa: NPY002
    try:
        yield
    finally:
        torch.set_rng_state(states[0])
        np.random.set_state(states[1])  # noqa: NPY002
        random.setstate(states[2])


def seed_generators(*numbers: int) -> None:
    """Seed these three generators from some numbers, for a user's code. Each gets another seed."""
    digest = hashlib.blake2s(repr(numbers).encode()).digest()
    torch.default_generator.manual_seed(int.from_bytes(digest[:4]))
    np.random.seed(int.from_bytes(digest[4:8]))  # noqa: NPY002
    random.seed(digest[8:16])


def seed_device(device: torch.device, seed: int) -> None:
    """Seed the generator of one GPU, until the surrounding `state_kept` ends.

    `torch.manual_seed` would seed all the caller's devices, also those that have not started yet.
    """
    if device.type not in ("cuda", "mps"):
        return
    backend = getattr(torch, device.type)
    if (at_end := _AT_END.get()) is not None:
        at_end.callback(backend.set_rng_state, backend.get_rng_state(device), device)
    with backend.device(device) if device.type == "cuda" else nullcontext():
        backend.manual_seed(seed)
