"""Runs the trials that are not in the store yet, several at a time.

Each trial runs in one process with one thread. The executors differ only in where the processes run:
``processes`` uses this machine, ``ray`` the machines of a Ray cluster (optional extra). Both only call
`stopgrad.lab.ledger.trials.run_trial`, and so give the same numbers.
"""

import multiprocessing
import os
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from dataclasses import dataclass, field, replace
from typing import Any
from unittest.mock import patch

from stopgrad.errors import UsageError, require, unknown
from stopgrad.lab.ledger import control, prediction
from stopgrad.lab.ledger.schema import Experiment, Result, Trial
from stopgrad.lab.ledger.store import THREADS, TrialStore
from stopgrad.lab.ledger.trials import run_trial
from stopgrad.progress import note, phase

CONTROL_MINUTES = 0.15
"""Expected minutes to probe one untrained encoder, on one core."""
PREDICTION_MINUTES = 0.02
"""Expected minutes to compute the theory's prediction of one training, on one core."""


@dataclass
class Job:
    """A trial to run, the experiment, arm and seed that first needed it, and its expected minutes.

    ``measures`` are those that rules read of its result. ``kept`` says whether the store keeps its run.
    """

    trial: Trial
    name: str
    minutes: float
    measures: set[str] = field(default_factory=set)
    kept: bool = False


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


@dataclass
class Finished:
    """The trials of a run of the ledger, by `Trial.identity`.

    ``reused`` were already in the store. ``attempts`` are those of the others, in the order of their ends.
    ``older`` are the reused ones that other source code or another environment made.
    """

    jobs: dict[str, Job]
    reused: set[str]
    attempts: dict[str, Attempt] = field(default_factory=dict)
    older: set[str] = field(default_factory=set)

    @property
    def failed(self) -> dict[str, str]:
        """Name -> error of each trial that raised one."""
        return {self.jobs[i].name: o.error for i, o in self.attempts.items() if o.error is not None}


def plan(experiments: Iterable[Experiment], seeds: int | None = None, quick: bool = False) -> dict[str, Job]:
    """Return the trials of the experiments, each once, sorted by expected time, longest first.

    Trials of the same length keep their order.
    """
    jobs: dict[str, Job] = {}
    for experiment in experiments:
        for needed in _needed(experiment, seeds, quick):
            job = jobs.setdefault(needed.trial.identity, needed)
            job.minutes = max(job.minutes, needed.minutes)
            job.measures = job.measures | needed.measures
    return dict(sorted(jobs.items(), key=lambda item: -item[1].minutes))


def _needed(experiment: Experiment, seeds: int | None, quick: bool) -> Iterator[Job]:
    """Yield an experiment's own trials, its controls and its predictions."""
    minutes = experiment.cost_minutes / max(1, len(experiment.arms) * max(1, len(experiment.seeds)))
    parts: list[tuple[str, Mapping[Any, Trial], float, set[str]]] = [
        (f"{experiment.id} {arm}", own, minutes, experiment.measures(arm))
        for arm, own in experiment.trials(seeds, quick).items()
    ]
    parts.append(("untrained encoder", control.trials(experiment, seeds, quick), CONTROL_MINUTES, set()))
    for arm, predicted in prediction.trials(experiment, seeds, quick).items():
        parts.append((f"{experiment.id} {arm}, predicted", predicted, PREDICTION_MINUTES, set()))
    for name, of_seed, each, measures in parts:
        for seed, trial in of_seed.items():
            kept = experiment.keeps_runs and trial.kind == "training"
            yield Job(trial, name if seed is None else f"{name}, seed {seed}", each, measures, kept)


def stored(jobs: Mapping[str, Job], store: TrialStore, repeat_older: bool = False) -> Finished:
    """Return which trials `run` would reuse, and run none."""
    found = {i: record for i, job in jobs.items() if (record := store.get(job.trial, job.measures))}
    older = {i for i, record in found.items() if not store.is_current(jobs[i].trial, record)}
    if repeat_older:
        return Finished(dict(jobs), found.keys() - older)
    return Finished(dict(jobs), set(found), older=older)


def run(
    jobs: Mapping[str, Job],
    store: TrialStore,
    *,
    at_once: int = 1,
    executor: str = "processes",
    repeat_older: bool = False,
) -> Finished:
    """Run the trials that are not in the store, and store each one as soon as it ends.

    A trial that raises is not stored, and its error is printed on stderr at once; the others go on. After an
    interrupt, finished trials stay stored, and those with a kept run continue from their last checkpoint.

    Args:
        jobs: trials by identity, in the order in which they start (see `plan`).
        store: holds the finished trials.
        at_once: number of trials at the same time, >= 1.
        executor: where the trials run, a key of `EXECUTORS`.
        repeat_older: also run the stored trials that other source code or another environment made.

    Raises:
        UsageError: for a number of trials below 1, an unknown executor, or one that is not installed.
    """
    if at_once < 1:
        raise UsageError(f"--jobs: {at_once} is outside its domain [1, inf)")
    if executor not in EXECUTORS:
        raise unknown("--executor", executor, list(EXECUTORS))
    done = stored(jobs, store, repeat_older)
    seconds = {i: max(1, round(60 * job.minutes)) for i, job in jobs.items() if i not in done.reused}
    if not seconds:
        return done
    waiting, running = list(seconds), dict[Future[Attempt], tuple[str, Trial]]()
    with (
        phase("Running trials", sum(seconds.values())) as progress,
        EXECUTORS[executor](min(at_once, len(waiting))) as workers,
    ):
        progress.show(f"0 of {len(seconds)} trials")
        while waiting or running:
            # only as many as there are workers: an interrupt leaves no queued trials to wait for
            while waiting and len(running) < at_once:
                identity = waiting.pop(0)
                trial = jobs[identity].trial
                if jobs[identity].kept:
                    trial = replace(trial, folder=store.begin(trial))
                running[workers.submit(trial)] = identity, trial
            for ended in wait(running, return_when=FIRST_COMPLETED).done:
                identity, trial = running.pop(ended)
                tried = wait_for(ended)
                if tried.result is not None:
                    store.put(trial, tried.result, tried.seconds, tried.peak_gib, tried.hardware)
                else:
                    note(f"failed  {jobs[identity].name}: {tried.error}")
                done.attempts[identity] = tried
                progress.advance(seconds[identity])
                failed = f", {len(done.failed)} failed" if done.failed else ""
                progress.show(f"{len(done.attempts)} of {len(seconds)} trials{failed}")
    return done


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


class Processes:
    """Worker processes on this machine. They are spawned, so that they inherit no state of this process."""

    def __init__(self, count: int):
        self.count = count
        self._pool = self._new()

    def __enter__(self) -> "Processes":
        return self

    def __exit__(self, *error: object) -> None:
        if error[0] is not None:  # interrupted: running trials are abandoned
            for child in multiprocessing.active_children():
                child.terminate()
        self._pool.shutdown(wait=True, cancel_futures=True)

    def submit(self, trial: Trial) -> Future[Attempt]:
        """Start a trial, with new workers if one has died."""
        with patch.dict(os.environ, _ENVIRONMENT):  # libraries read it when a new process loads them
            try:
                return self._pool.submit(attempt, trial)
            except BrokenProcessPool:
                self._pool = self._new()
                return self._pool.submit(attempt, trial)

    def _new(self) -> ProcessPoolExecutor:
        return ProcessPoolExecutor(self.count, multiprocessing.get_context("spawn"), _begin)


class Ray:
    """Workers on the Ray cluster at ``RAY_ADDRESS``, or on a new one with ``count`` CPUs on this machine.

    If the cluster has GPUs, each trial that can use one gets its own. Ray hides them from all other trials.
    """

    def __init__(self, count: int):
        self._ray = require("ray", "ray")
        self._mine = not self._ray.is_initialized()
        if self._mine:
            size = {} if "RAY_ADDRESS" in os.environ else {"num_cpus": count}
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
        device = (trial.spec.get("settings") or trial.arguments.get("settings") or {}).get("device")
        on_gpu = device in ("auto", "cuda") and self._ray.cluster_resources().get("GPU", 0) >= 1
        future: Future[Attempt] = (self._attempt_on_gpu if on_gpu else self._attempt).remote(trial).future()
        return future


EXECUTORS: dict[str, type[Processes] | type[Ray]] = {"processes": Processes, "ray": Ray}

_ENVIRONMENT = {name: str(THREADS) for name in ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS")}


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
