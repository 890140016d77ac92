"""Worker processes that leave signals to their parent, end with it, and do not run the user's script.

Terminals, torchrun and SLURM send their signals to all processes of a job. The main process then needs its
workers until it has saved its work.
"""

import gc
import io
import multiprocessing
import os
import pickle
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from multiprocessing.connection import wait
from multiprocessing.context import BaseContext, SpawnContext, SpawnProcess
from multiprocessing.process import BaseProcess
from types import ModuleType
from typing import Any

import numpy as np
import torch

STOPS = (signal.SIGINT, signal.SIGTERM)


def forks() -> bool:
    """Whether Python starts processes as copies of this one. macOS and Windows start a new interpreter."""
    chosen = multiprocessing.get_start_method(allow_none=True) or multiprocessing.get_all_start_methods()[0]
    return chosen == "fork"


def context(fork: bool = False) -> BaseContext:
    """Return the context of `multiprocessing` for workers. They are forked if `forks`, or with ``fork``."""
    if sys.platform != "win32" and (fork or forks()):
        return _Forking()
    return spawning()


def spawning() -> SpawnContext:
    """Return the context for workers that are new interpreters."""
    return _Spawning()


def can_start(work: object = None) -> bool:
    """Whether this process may have workers, and can give them ``work``.

    A new interpreter knows nothing that the user's script or notebook defines, such as an augmentation.
    """
    if multiprocessing.current_process().daemon:
        return False
    try:
        if not forks():
            _Trial(io.BytesIO()).dump(work)
    except (pickle.PicklingError, AttributeError, TypeError):
        return False
    return True


def ignore_signals(worker: int = 0) -> None:
    """Ignore `STOPS`. A DataLoader must call this again, because it sets a handler of its own."""
    for number in STOPS:
        signal.signal(number, signal.SIG_IGN)


class _Trial(pickle.Pickler):
    def persistent_id(self, item: Any) -> int | None:
        if getattr(item, "__module__", None) == "__main__" or hasattr(type(item), "stays_in_process"):
            raise pickle.PicklingError
        return 0 if isinstance(item, torch.Tensor | np.ndarray) else None  # saves copying them


class _Worker(BaseProcess):
    _popen: Any

    def start(self) -> None:
        self._listens, tells = multiprocessing.Pipe(duplex=False)
        with self._listens, _signals_blocked():
            super().start()
            # `terminate` calls this, and so does Python when it exits
            self._popen.terminate = partial(_ask_to_end, tells)

    def run(self) -> None:
        ignore_signals()
        torch.set_num_threads(1)  # torch's own threads do not survive a fork
        sys.excepthook = _unless_the_parent_is_gone
        threading.Thread(target=self._await_end, daemon=True).start()
        super().run()

    def _await_end(self) -> None:
        parent = multiprocessing.parent_process()
        assert parent is not None
        wait([self._listens, parent.sentinel])
        os._exit(0)


class _Spawned(_Worker, SpawnProcess):
    def start(self) -> None:
        # The new interpreter would run the file of __main__, and so start the user's training again.
        script, sys.modules["__main__"] = sys.modules["__main__"], ModuleType("__main__")
        try:
            super().start()
        finally:
            sys.modules["__main__"] = script


class _Spawning(SpawnContext):
    Process = _Spawned


if sys.platform != "win32":

    class _Forked(_Worker, multiprocessing.context.ForkProcess):
        """A copy of this process, which leaves the garbage that it inherits alone.

        Such garbage can own threads, as an AVIF decoder or a session of onnxruntime does. A copy lacks these
        threads, so it would hang or crash when it ends them.
        """

        def start(self) -> None:
            was_enabled = gc.isenabled()
            gc.disable()
            try:
                super().start()
            finally:
                if was_enabled:
                    gc.enable()

        def run(self) -> None:
            gc.freeze()
            gc.enable()
            super().run()

    class _Forking(multiprocessing.context.ForkContext):
        Process = _Forked


def _ask_to_end(tells: Any) -> None:
    """End a worker without SIGTERM, and with status 0: a DataLoader reports any other as an error."""
    with suppress(OSError):
        tells.send_bytes(b"end")


@contextmanager
def _signals_blocked() -> Iterator[None]:
    """Delay `STOPS` for this thread. A new process inherits that, so it is safe while it imports torch."""
    if sys.platform == "win32":
        yield
    else:
        before = signal.pthread_sigmask(signal.SIG_BLOCK, STOPS)
        try:
            yield
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _unless_the_parent_is_gone(kind: type[BaseException], error: BaseException, trace: Any) -> None:
    """Print an error, unless it is a connection that broke because the main process has stopped."""
    if not isinstance(error, ConnectionError | EOFError):
        sys.__excepthook__(kind, error, trace)
