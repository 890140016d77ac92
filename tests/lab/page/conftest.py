from collections.abc import Callable

import pytest

from stopgrad.lab.ledger import control
from stopgrad.lab.ledger.schema import Experiment
from stopgrad.lab.ledger.spec import Result

from .made_up import NUMBERS


@pytest.fixture
def fill(store) -> Callable[..., None]:
    """Puts the made-up trials of experiments into a store, with some numbers changed or left out."""

    def put(*experiments: Experiment, numbers=NUMBERS, without=(), store=store):
        for experiment in experiments:
            for arm, trials in experiment.trials().items():
                for seed, trial in trials.items():
                    if (arm, seed) not in without:
                        store.put(trial, Result(numbers[arm, seed]), 90.0)
            for seed, trial in control.trials(experiment).items():
                store.put(trial, Result({"linear_probe": 0.5 + seed / 100, "knn": 0.6}), 1.0)

    return put
