"""Runs the trials that are not in the store yet, several at a time."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass, field, replace
from typing import Any

from stopgrad._utils.progress import note, phase
from stopgrad.errors import UsageError
from stopgrad.lab.ledger import control, prediction
from stopgrad.lab.ledger.executors import Attempt, executor_named, visible_gpus, wait_for
from stopgrad.lab.ledger.schema import Experiment, Trial
from stopgrad.lab.ledger.store import TrialStore

CONTROL_MINUTES = 0.15
"""Expected minutes to probe one untrained encoder, on one core."""
PREDICTION_MINUTES = 0.02
"""Expected minutes to compute the theory's prediction of one training, on one core."""


@dataclass
class Job:
    """A trial to run, the experiment, arm and seed that first needed it, and its expected minutes.

    ``measures`` are those that rules read of its result. ``kept`` says whether the store keeps its run.
    ``timed_as`` are the settings of a run that takes as long, for the trials that ``--plan`` measures.
    """

    trial: Trial
    name: str
    minutes: float
    measures: set[str] = field(default_factory=set)
    kept: bool = False
    timed_as: Mapping[str, Any] | None = None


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
    def missing(self) -> list[Job]:
        """The jobs that were not in the store."""
        return [job for identity, job in self.jobs.items() if identity not in self.reused]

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
            job = Job(trial, name if seed is None else f"{name}, seed {seed}", each, measures)
            if experiment.keeps_runs and trial.function is experiment.function:
                job.kept, job.timed_as = True, _timed_as(experiment, trial)
            yield job


def _timed_as(experiment: Experiment, trial: Trial) -> dict[str, Any] | None:
    given = trial.arguments
    if trial.function is None:
        return {**given, "seed": 0}
    if experiment.timed_as is None:
        return None
    return {"method": given.get("method", "simsiam"), **given["changes"], **experiment.timed_as}


def usual_at_once(jobs: Iterable[Job]) -> int:
    """Return how many trials run at the same time by default: one on each GPU, if they use any."""
    return max(1, len(visible_gpus())) if any(job.trial.uses_gpu for job in jobs) else 1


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
    check: Callable[[], None] | None = None,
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
        check: called before trials start. Its error ends the work, as an interrupt does.

    Raises:
        UsageError: for a number of trials below 1, an unknown executor, or one that is not installed.
    """
    if at_once < 1:
        raise UsageError(f"--jobs: {at_once} is outside its domain [1, inf)")
    start_workers = executor_named(executor)
    done = stored(jobs, store, repeat_older)
    seconds = {i: max(1, round(60 * job.minutes)) for i, job in jobs.items() if i not in done.reused}
    if not seconds:
        return done
    waiting, running = list(seconds), dict[Future[Attempt], tuple[str, Trial]]()
    with (
        phase("Running trials", sum(seconds.values())) as progress,
        start_workers(min(at_once, len(waiting))) as workers,
    ):
        progress.show(f"0 of {len(seconds)} trials")
        while waiting or running:
            if waiting and check is not None:
                check()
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
