"""Leave the state of the program that calls this library as it was."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

import torch


@contextmanager
def state_kept() -> Iterator[None]:
    """Restore torch's generators, threads and grad mode, and our logger. It also decorates functions.

    Inside, gradients are on whatever the caller's mode is, because probes and trainings need them.
    """
    logger = logging.getLogger("stopgrad")
    threads, level, handlers = torch.get_num_threads(), logger.level, list(logger.handlers)
    # asking for the generator of a GPU would start CUDA
    gpus = range(torch.cuda.device_count()) if torch.cuda.is_initialized() else ()
    try:
        with torch.random.fork_rng(devices=gpus), torch.inference_mode(False), torch.enable_grad():
            yield
    finally:
        if torch.get_num_threads() != threads:
            torch.set_num_threads(threads)
        logger.setLevel(level)
        logger.handlers = handlers
