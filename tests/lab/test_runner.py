"""What is run, in which order, how often, and what an error or an interrupt leaves."""

import json
import os
import signal
import time
from functools import partial

import pytest
from sklearn.datasets import load_digits
from threadpoolctl import threadpool_limits

from stopgrad._utils.progress import Phase
from stopgrad.errors import UsageError
from stopgrad.evaluation import linear, probes
from stopgrad.lab.ledger import executors, runner
from stopgrad.lab.ledger.control import control, untrained
from stopgrad.lab.ledger.rows import read_row
from stopgrad.lab.ledger.rules import FAILS, HOLDS, Always, Greater
from stopgrad.lab.ledger.schema import DIGITS, Arm
from stopgrad.lab.ledger.spec import Result, Trial
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.page import tables
from stopgrad.lab.papers.tian2021.decoupled import decoupled
from stopgrad.lab.papers.tian2021.integral import integral


def contents(store):
    """Everything but when, how long and in how much memory, by file."""
    found = {path.name: json.loads(path.read_text()) for path in store.folder.glob("*.json")}
    return {name: {**c, "seconds": 0, "finished": 0, "peak_gib": 0} for name, c in found.items()}


def test_a_trial_of_two_experiments_is_run_once(ran, store, experiment):
    other = experiment(id="tian2021-other", arms=(Arm("free", {"c": "free"}),))
    jobs = runner.plan([experiment(), other])
    assert len(jobs) == 2
    runner.run(jobs, store)
    assert len(ran) == 2
    assert read_row(other, store).verdict.outcome == HOLDS


@pytest.mark.parametrize("used", [False, True])
def test_a_record_names_the_gpu_only_if_it_was_used(ran, store, experiment, monkeypatch, used):
    monkeypatch.setattr("torch.cuda.is_initialized", lambda: used)
    monkeypatch.setattr("torch.cuda.get_device_name", lambda: "Some GPU")
    monkeypatch.setattr("torch.backends.cpu.get_cpu_capability", lambda: "AVX2")
    runner.run(runner.plan([experiment()]), store)
    said = dict(tables.facts([read_row(experiment(), store)]))["hardware"]
    assert said == ("Some GPU and CPU (AVX2)" if used else "CPU (AVX2)")


def test_a_finished_trial_is_never_run_again(ran, store, experiment):
    jobs = runner.plan([experiment()])
    first = runner.run(jobs, store)
    before = {path: path.stat().st_mtime_ns for path in store.folder.iterdir()}
    second = runner.run(jobs, store)
    assert (len(first.attempts), len(second.attempts), len(second.reused)) == (2, 0, 2)
    assert len(ran) == 2
    assert {path: path.stat().st_mtime_ns for path in store.folder.iterdir()} == before


def test_progress_counts_the_trials_and_those_that_failed(ran, store, experiment, monkeypatch):
    shown = []
    monkeypatch.setattr(Phase, "show", lambda phase, figures: shown.append((phase.done, figures)))
    arms = (Arm("bad", {"c": "free", "t_end": -1}), Arm("zero", {"c": "zero"}), Arm("free", {"c": "free"}))
    jobs = runner.plan([experiment(arms=arms, cost_minutes=3)])
    runner.run(jobs, store)
    assert shown == [
        (0, "0 of 3 trials"),
        (60, "1 of 3 trials, 1 failed"), (120, "2 of 3 trials, 1 failed"), (180, "3 of 3 trials, 1 failed"),
    ]  # fmt: skip


@pytest.mark.parametrize("other", [{"source": lambda trial: "new"}, {"environment": {"python": "4"}}])
def test_older_trials_are_repeated_only_on_request_and_only_once(ran, store, experiment, other):
    jobs = runner.plan([experiment()])
    runner.run(jobs, store)
    assert not runner.run(jobs, store).older
    later = TrialStore(store.folder, **{"source": store.source, "environment": store.environment, **other})
    assert runner.run(jobs, later).older == set(jobs)
    assert len(ran) == 2
    for _ in range(2):
        runner.run(jobs, later, repeat_older=True)
        assert len(ran) == len(list(store.folder.iterdir())) == 4
    assert not runner.run(jobs, later).older


def test_an_interrupted_ledger_goes_on_where_it_stopped(ran, store, experiment, monkeypatch):
    jobs, put = runner.plan([experiment()]), store.put

    def put_and_interrupt(*given):
        put(*given)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(store, "put", put_and_interrupt)
        with pytest.raises(KeyboardInterrupt):
            runner.run(jobs, store)
    assert len(ran) == 1
    assert len(read_row(experiment(), store).missing) == 1
    progress = runner.run(jobs, store)
    assert (len(progress.reused), len(progress.attempts)) == (1, 1)
    assert len({trial.identity for trial in ran}) == len(ran) == 2
    assert len(read_row(experiment(), store).missing) == 0


def test_a_failing_trial_does_not_stop_the_others_and_is_not_stored(ran, store, experiment):
    arms = (Arm("zero", {"c": "zero", "t_end": "x"}), Arm("free", {"c": "free"}))
    jobs = runner.plan([experiment(arms=arms)])
    progress = runner.run(jobs, store, at_once=2)
    assert list(progress.failed) == ["tian2021-example zero"]
    assert "\n" not in progress.failed["tian2021-example zero"]
    assert len(list(store.folder.iterdir())) == 1
    row = read_row(experiment(arms=arms), store)
    assert (len(row.missing), row.verdict) == (1, None)
    runner.run(jobs, store)
    assert len(ran) == 3  # only the one that failed was tried again


def test_the_longest_start_first(experiment):
    short = experiment(cost_minutes=1, arms=(Arm("free", {"c": "free"}),))
    long = experiment(
        id="tian2021-long",
        function=decoupled,
        cost_minutes=10,
        arms=(Arm("free"), Arm("b", {"t_end": 1})),
    )
    jobs = list(runner.plan([short, long]).values())
    assert [(job.name.split()[0], job.minutes) for job in jobs] == [
        ("tian2021-long", 5), ("tian2021-long", 5), ("tian2021-example", 1)
    ]  # fmt: skip


def test_the_untrained_encoder_of_a_seed_is_measured_once_for_all(store, experiment):
    def trained(name, **changes):
        arms = (Arm("a", {"method": "byol-lp"}), Arm("b", {"method": "simsiam"}))
        fields = {"function": None, "base": DIGITS, "arms": arms, "rule": Greater("a", "b", "knn")}
        return experiment(id=f"tian2021-{name}", **fields | changes)

    both = [trained("one", seeds=(1, 2)), trained("two", seeds=(2, 3)), experiment()]
    assert [job.trial.arguments["seed"] for job in controls(runner.plan(both))] == [1, 2, 3]
    quick = controls(runner.plan(both, quick=True))
    limit = both[0].trials(quick=True)["a"][1].spec["settings"]["data"]["limit"]
    assert [(job.trial.arguments["seed"], job.trial.arguments["limit"]) for job in quick] == [
        (1, limit), (2, limit),
    ]  # fmt: skip
    elsewhere = trained("three", seeds=(1,), base={"data": {"name": "cifar10"}}, scale="cifar10")
    (there,) = controls(runner.plan([elsewhere]))
    assert there.trial.arguments["settings"]["encoder"]["name"] == "resnet18"
    # no verdict waits for it
    store.put(control(1), Result({"knn": 0.5}), 1.0)
    row = read_row(both[0], store)
    assert (len(row.missing), row.control.keys()) == (4, {1})
    for of_seed in both[0].trials().values():
        for trial in of_seed.values():
            store.put(trial, Result({"knn": 0.5}), 1.0)
    row = read_row(both[0], store)
    assert (len(row.missing), row.verdict.outcome, row.control.keys()) == (0, FAILS, {1})


def controls(jobs):
    return [job for job in jobs.values() if job.trial.function is untrained]


@pytest.mark.parametrize(
    ("options", "name"), [({"at_once": 0}, "--jobs"), ({"executor": "threads"}, "--executor")]
)
def test_bad_options_are_named(store, experiment, options, name):
    with pytest.raises(UsageError, match=f"^{name}: "):
        runner.run(runner.plan([experiment()]), store, **options)


TINY = {
    "method": "directpred", "recipe": "digits-smoke", "device": "cpu", "threads": 1, "epochs": 1,
    "data": {"name": "digits", "limit": 128},
    "evaluation": {"images": 32, "control": False, "raw": False},
}  # fmt: skip


# The worker is short-lived: it need not collect garbage during its imports, nor take its modules apart.
# It gets scikit-learn's 8x8 digits as arrays, and writes nothing for TensorBoard: both are slow to import.
BEGIN = """
import atexit, gc, os, sys, types

gc.disable()
atexit.register(os._exit, 0)

from stopgrad.evaluation import linear
from stopgrad.lab.ledger import executors

executors._begin()
linear.GRID, linear.MAX_ITERATIONS = constants
sys.modules["sklearn.datasets"] = types.SimpleNamespace(load_digits=lambda return_X_y: originals)
sys.modules["torch.utils.tensorboard"] = None
"""


@pytest.fixture
def quick_trials(quick_probes, monkeypatch):
    """Quick probes, here and in new workers."""
    given = {
        "constants": (linear.GRID, linear.MAX_ITERATIONS),
        "originals": load_digits(return_X_y=True),
    }
    monkeypatch.setattr(executors, "_begin", partial(exec, BEGIN, given))  # a worker cannot import this file


@pytest.mark.usefixtures("quick_trials")
def test_another_process_gives_the_same_bits_in_another_order_and_failures_stop_neither(tmp_path, experiment):
    arms = (Arm("zero", {"c": "zero"}), Arm("free", {"c": "free"}), Arm("bad", {"c": "free", "t_end": -1}))
    trained = experiment(
        id="tian2021-trained", function=None, base=TINY, seeds=(1,), arms=(Arm("free"),),
        rule=Always("free", "knn", low=0, high=1),
    )  # fmt: skip
    jobs = runner.plan([trained, experiment(arms=arms)])
    stores = [TrialStore(tmp_path / name) for name in ("here", "there")]
    with threadpool_limits(1):
        attempts = {identity: executors.attempt(job.trial) for identity, job in jobs.items()}
    for identity, outcome in attempts.items():
        if outcome.error is None:
            stores[0].put(
                jobs[identity].trial, outcome.result, outcome.seconds, outcome.peak_gib, outcome.hardware
            )
    last_first = dict(reversed(jobs.items()))
    assert list(runner.run(last_first, stores[1]).failed) == ["tian2021-example bad"]
    one, two = map(contents, stores)
    assert len(one) == 4  # with the untrained encoder
    assert one == two
    peaks = [json.loads(path.read_text())["peak_gib"] for path in stores[1].folder.glob("*.json")]
    assert all(0.05 < peak < 16 for peak in peaks)
    row = read_row(trained, stores[1])
    assert row.control[1].result.numbers.keys() == {*probes.ACCURACIES, *probes.BALANCED}
    assert row.to_dict()["untrained"]["knn"]["mean"] == row.control[1].result.numbers["knn"]
    assert row.verdict.outcome == HOLDS
    first = row.records["free"][1].result
    assert {"linear_probe", "z.std", "p.effective_rank", "z.collapsed", "diverged"} <= first.numbers.keys()
    assert not {"seed", "images_per_second"} & first.numbers.keys()
    assert first.series["epoch"] == [0, 1]
    assert len(first.series["z.spectrum"][1]) == 32


KILLED = """
import multiprocessing, os, sys, time
from pathlib import Path
from stopgrad.lab.ledger import executors

if __name__ == "__main__":
    context = multiprocessing.get_context(sys.argv[2])
    executors.multiprocessing.get_context = lambda _: context
    worker = executors.Worker()
    Path(sys.argv[1]).write_text(f"{worker.pool.submit(os.getpid).result()}\\n")
    worker.pool.submit(time.sleep, 600)
    time.sleep(600)
"""


@pytest.mark.parametrize("begun", ["fork", pytest.param("spawn", marks=pytest.mark.slow)])
def test_no_worker_outlives_a_ledger_that_is_killed(begun, tmp_path, forks):
    """Workers are spawned, which takes seconds of imports; how they follow their parent is the same."""
    script, told = tmp_path / "killed.py", tmp_path / "worker"
    script.write_text(KILLED)
    ledger, deadline = forks.start(script, told, begun), time.monotonic() + 120
    while not (told.exists() and told.read_text().endswith("\n")):
        assert ledger.poll() is None, ledger.wait()
        assert time.monotonic() < deadline
        time.sleep(0.05)
    worker = int(told.read_text())
    assert alive(worker)
    os.kill(ledger.processes[0], signal.SIGKILL)
    while alive(worker) and time.monotonic() < deadline:
        time.sleep(0.05)
    assert not alive(worker)


def alive(process):
    try:
        os.kill(process, 0)
    except ProcessLookupError:
        return False
    return True


def test_a_worker_that_dies_is_a_failure_and_a_new_one_goes_on(tmp_path, experiment, monkeypatch):
    """By a stub that dies at its first trial: the pool of the library is what is tested."""
    from concurrent.futures import ProcessPoolExecutor

    with executors.Processes(1) as workers:
        (worker,) = workers.workers
        worker.pool.shutdown()
        worker.pool = ProcessPoolExecutor(1)
        dead = worker.pool.submit(os._exit, 1)
        assert "died" in executors.wait_for(dead).error
        monkeypatch.setattr(worker, "_new", lambda: ProcessPoolExecutor(1))
        trial = Trial("exact", {"c": "zero"}, integral)
        assert executors.wait_for(workers.submit(trial)).result.numbers["drift"] < 1e-8


def test_a_row_reports_numbers_beside_the_papers(ran, store, experiment):
    made = experiment(paper_numbers={"free": {"drift": 0.5}}, rule=Always("free", "drift_text", high=1e-8))
    runner.run(runner.plan([made]), store)
    row = read_row(made, store)
    assert row.verdict.outcome == FAILS
    said = row.to_dict()
    assert said["paper"] == {"free": {"drift": 0.5}}
    assert said["numbers"]["free"]["drift"]["n"] == 1
    assert said["numbers"]["free"]["drift"]["mean"] == row.numbers["free"][None]["drift"]
    assert said["verdict"]["outcome"] == FAILS
    # of a source that is gone
    later = TrialStore(store.folder, lambda trial: "new", store.environment)
    assert read_row(made, later).verdict == row.verdict


def test_a_trial_from_before_a_measure_counts_as_missing(ran, store, experiment):
    made = experiment()
    runner.run(runner.plan([made]), store)
    newer = experiment(rule=Always("free", "newer", high=0))
    later = TrialStore(store.folder, lambda trial: "new", store.environment)
    assert len(runner.stored(runner.plan([made, newer]), later).reused) == 1
    row = read_row(newer, later)
    assert row.missing == {newer.trials()["free"][None].identity}
    assert list(row.numbers["zero"]) == [None]  # the rule reads nothing of it
    with pytest.raises(LookupError, match="newer"):
        read_row(newer, store)


@pytest.mark.slow
def test_two_ray_workers_give_the_same_bits_as_two_processes(tmp_path, experiment, ray_cluster):
    jobs = runner.plan(
        [experiment(), experiment(id="tian2021-bad", arms=(Arm("free", {"c": "free", "t_end": -1}),))]
    )
    stores = [TrialStore(tmp_path / name) for name in executors.EXECUTORS]
    for name, store in zip(executors.EXECUTORS, stores, strict=True):
        assert list(runner.run(jobs, store, at_once=2, executor=name).failed) == ["tian2021-bad free"]
    one, two = map(contents, stores)
    assert len(one) == 2
    assert one == two
