"""Leave the state of the program that calls this library as it was."""

import logging
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import torch


@contextmanager
def state_kept() -> Iterator[None]:
    """Restore torch's generators, threads and grad mode, and our logger. It also decorates functions.

    Inside, gradients are on whatever the caller's mode is, because probes and trainings need them. The
    caller's autocast and default dtype do not apply.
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
            yield
    finally:
        torch.set_default_dtype(dtype)
        if torch.get_num_threads() != threads:
            torch.set_num_threads(threads)
        logger.setLevel(level)
        logger.handlers = handlers
