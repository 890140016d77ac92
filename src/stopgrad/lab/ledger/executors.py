"""The workers that run trials, and which GPU each gets.

Each trial runs in one process with one thread. The executors differ only in where the processes run:
``processes`` uses this machine, ``ray`` the machines of a Ray cluster (optional extra). Both only call
`stopgrad.lab.ledger.trials.run_trial`, and so give the same numbers.
"""

import multiprocessing
import os
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import contextmanager
from dataclasses import dataclass
from unittest.mock import patch

import psutil

from stopgrad._utils.extras import require
from stopgrad.data.workers.parallel import processors
from stopgrad.errors import unknown
from stopgrad.lab.ledger.spec import Result, Trial
from stopgrad.lab.ledger.store import THREADS
from stopgrad.lab.ledger.trials import run_trial

MOST_PER_GPU, GIB_EACH, CORES_EACH = 4, 16, 2
"""How many small trials share a GPU by default, and the GPU memory and the cores that each needs."""
GIB_ON_CPU = 4


@dataclass(frozen=True)
class Attempt:
    """How a trial ended: with a result, or with an error in one line.

    ``peak_gib`` is the peak memory of its process so far, including earlier trials in the same process.
    ``hardware`` is what this process has computed on, see `_hardware`.
    """

    seconds: float
    result: Result | None = None
    error: str | None = None
    peak_gib: float | None = None
    hardware: str | None = None


def wait_for(trial: Future[Attempt]) -> Attempt:
    """Wait for a trial and return how it ended. The death of its worker is an error too."""
    try:
        return trial.result()
    except Exception as error:  # Ray has exceptions of its own for this
        said = " ".join(f"{type(error).__name__}: {error}".split())
        return Attempt(0.0, error=f"the worker process died; too little memory? ({said})")


def attempt(trial: Trial) -> Attempt:
    """Run a trial in this process. An error is returned, not raised."""
    start = time.perf_counter()
    try:
        result = run_trial(trial)
    except Exception as error:
        said = " ".join(f"{type(error).__name__}: {error}".split())
        return Attempt(time.perf_counter() - start, error=said)
    return Attempt(time.perf_counter() - start, result, peak_gib=_peak_gib(), hardware=_hardware())


def _hardware() -> str:
    """Return the CPU's instruction set, such as "CPU (AVX2)", and the CUDA GPU if this process used one."""
    import torch

    cpu = f"CPU ({torch.backends.cpu.get_cpu_capability()})"
    return f"{torch.cuda.get_device_name()} and {cpu}" if torch.cuda.is_initialized() else cpu


def _peak_gib() -> float | None:
    """Return the peak memory of this process so far; None on systems without the module ``resource``."""
    try:
        import resource
    except ImportError:
        return None
    unit = 1 if sys.platform == "darwin" else 1024
    return round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / 2**30, 3)


def visible_gpus() -> list[str]:
    """Return the GPUs that this process may use, by their names in ``CUDA_VISIBLE_DEVICES``."""
    import torch

    count = torch.cuda.device_count()
    if named := os.environ.get("CUDA_VISIBLE_DEVICES"):
        return [name.strip() for name in named.split(",")][:count]
    return [str(number) for number in range(count)]


def small_trials_per_gpu() -> int:
    """Return for how many small trials each GPU has the memory and the cores. There must be a GPU."""
    import torch

    gpus = torch.cuda.device_count()
    memory = min(torch.cuda.get_device_properties(gpu).total_memory for gpu in range(gpus))
    return int(max(1, min(MOST_PER_GPU, memory // (GIB_EACH * 2**30), processors() // (gpus * CORES_EACH))))


def trials_on_cores() -> int:
    """Return for how many trials without a GPU this machine has the cores and the free memory."""
    return max(1, min(processors() // CORES_EACH, psutil.virtual_memory().available // (GIB_ON_CPU * 2**30)))


class Worker:
    """A process that runs one trial at a time. It is spawned, so that it inherits no state of this process.

    It sees only ``gpu``, if one is given, and is one of ``count`` on this machine.
    """

    def __init__(self, gpu: str | None = None, count: int = 1):
        self.gpu, self.pool = gpu, self._new()
        self._last: Future[Attempt] | None = None
        # as under torchrun, the workers divide the processors
        self._environment = {**_ENVIRONMENT, "LOCAL_WORLD_SIZE": str(count)}
        if gpu is not None:
            self._environment["CUDA_VISIBLE_DEVICES"] = gpu

    @property
    def busy(self) -> bool:
        """Whether a trial is running."""
        return self._last is not None and not self._last.done()

    def submit(self, trial: Trial) -> Future[Attempt]:
        """Start a trial, in a new process if the last one has died."""
        # libraries read the environment when a new process loads them; it must not rerun a user's script
        no_script = patch.multiple(sys.modules["__main__"], __spec__=None, __file__=None, create=True)
        with patch.dict(os.environ, self._environment), no_script:
            try:
                self._last = self.pool.submit(attempt, trial)
            except BrokenProcessPool:
                self.pool = self._new()
                self._last = self.pool.submit(attempt, trial)
        return self._last

    def _new(self) -> ProcessPoolExecutor:
        return ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), _begin)


class Processes:
    """Workers on this machine, spread evenly over its GPUs. The death of one does not affect the others."""

    def __init__(self, count: int):
        gpus = visible_gpus()
        self.workers = [Worker(gpus[i % len(gpus)] if gpus else None, count) for i in range(count)]

    def __enter__(self) -> "Processes":
        return self

    def __exit__(self, *error: object) -> None:
        if error[0] is not None:  # interrupted: running trials are abandoned
            for child in multiprocessing.active_children():
                child.terminate()
        for worker in self.workers:
            worker.pool.shutdown(wait=True, cancel_futures=True)

    def submit(self, trial: Trial) -> Future[Attempt]:
        """Start a trial in a free worker, on the GPU that has the fewest trials."""
        in_use = [worker.gpu for worker in self.workers if worker.busy]
        return min(self.workers, key=lambda worker: (worker.busy, in_use.count(worker.gpu))).submit(trial)


class Ray:
    """Workers on the Ray cluster at ``RAY_ADDRESS``, or on a new one with ``count`` CPUs on this machine.

    If the cluster has GPUs, each trial that can use one gets its own. Ray hides them from all other trials.
    """

    def __init__(self, count: int):
        self._ray = require("ray", "ray")
        self._mine = not self._ray.is_initialized()
        if self._mine:
            # without an address, Ray would join any cluster that `ray start` has left on this machine
            new = {"address": "local", "num_cpus": count, "include_dashboard": False}
            size = {} if os.environ.get("RAY_ADDRESS") else new
            with _without_metadata_requests():
                self._ray.init(**size, runtime_env={"env_vars": _ENVIRONMENT}, log_to_driver=False)
        self._attempt = self._ray.remote(num_cpus=1, max_retries=0)(attempt)
        # the worker ends with its trial, which frees the GPU's memory
        self._attempt_on_gpu = self._ray.remote(num_cpus=1, num_gpus=1, max_retries=0, max_calls=1)(attempt)

    def __enter__(self) -> "Ray":
        return self

    def __exit__(self, *error: object) -> None:
        if self._mine:
            self._ray.shutdown()

    def submit(self, trial: Trial) -> Future[Attempt]:
        """Start a trial."""
        on_gpu = trial.uses_gpu and self._ray.cluster_resources().get("GPU", 0) >= 1
        future: Future[Attempt] = (self._attempt_on_gpu if on_gpu else self._attempt).remote(trial).future()
        return future


EXECUTORS: dict[str, type[Processes] | type[Ray]] = {"processes": Processes, "ray": Ray}

_ENVIRONMENT = {name: str(THREADS) for name in ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS")}


def executor_named(name: str) -> type[Processes] | type[Ray]:
    """Return one of the `EXECUTORS`; `UsageError` for an unknown name."""
    if name not in EXECUTORS:
        raise unknown("--executor", name, list(EXECUTORS))
    return EXECUTORS[name]


@contextmanager
def _without_metadata_requests() -> Iterator[None]:
    """Keep a new Ray cluster from asking the clouds' metadata servers. Ray has no option for that.

    It asks in the dashboard's process, which starts even without dashboard and usage statistics, and if it
    finds a TPU. Trials need neither. If Ray renames one of these functions, this fails before Ray starts.
    """
    count_tpus = "ray._private.accelerators.tpu.TPUAcceleratorManager.get_current_node_num_accelerators"
    with patch("ray._private.node.Node.start_api_server"), patch(count_tpus, return_value=0):
        yield


def _begin() -> None:
    """Initialise a worker process. It exits when its parent process ends, for whatever reason.

    Warnings are silenced, since they would break up the progress table on stderr.
    """
    import warnings

    warnings.simplefilter("ignore")
    parent = multiprocessing.parent_process()
    assert parent is not None

    def follow() -> None:
        parent.join()
        os._exit(1)

    threading.Thread(target=follow, daemon=True).start()
