"""Trials that take no time: the frame is tested without training."""

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import nullcontext
from functools import partial

import pytest

from stopgrad.lab.ledger import runner
from stopgrad.lab.ledger.rules import Always
from stopgrad.lab.ledger.schema import Arm, Experiment, Trial
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.papers.tian2021.integral import integral


class InThisProcess(nullcontext):
    """Runs a trial when it is asked for, in this process."""

    ran: list[Trial]

    def __enter__(self):
        return self

    def submit(self, trial):
        self.ran.append(trial)
        future = Future()
        future.set_result(runner.attempt(trial))
        return future


@pytest.fixture
def ran(monkeypatch: pytest.MonkeyPatch) -> list[Trial]:
    """The trials that were run, with an executor that needs no processes."""
    found: list[Trial] = []
    monkeypatch.setattr(InThisProcess, "ran", found, raising=False)
    monkeypatch.setitem(runner.EXECUTORS, "processes", InThisProcess)
    return found


@pytest.fixture
def store(tmp_path) -> TrialStore:
    return TrialStore(
        tmp_path / "store", lambda trial: {"training": "a", "exact": "b"}[trial.kind], {"python": "3"}
    )


@pytest.fixture
def experiment() -> Callable[..., Experiment]:
    """An exact experiment whose trials take milliseconds, with some fields changed."""

    def make(**changes):
        fields = {
            "id": "tian2021-example", "section": "1", "title": "t", "claim": "c",
            "function": integral,
            "arms": (Arm("zero", {"c": "zero"}), Arm("free", {"c": "free"})),
            "rule": Always("free", "drift", high=1e-8),
        }  # fmt: skip
        return Experiment(**(fields | changes))

    return make


@pytest.fixture
def reproduce(stopgrad, monkeypatch, tmp_path) -> Callable[..., tuple[int, str, str]]:
    """`stopgrad reproduce` in an empty folder: exit status, output, errors."""
    monkeypatch.chdir(tmp_path)
    return partial(stopgrad, "reproduce")
