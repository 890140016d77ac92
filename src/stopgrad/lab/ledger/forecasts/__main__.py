"""Runs the missing trials, and prints how often the theory's forecast of a collapse was right."""

import argparse
import sys
import time
from collections.abc import Sequence
from itertools import product
from pathlib import Path

import torch

from stopgrad._utils.shell import escape_unprintable
from stopgrad.errors import UsageError
from stopgrad.lab.ledger.forecasts import normalised
from stopgrad.lab.ledger.forecasts.design import CHANGES, DRAWS, STORE, tally_of, trial_of
from stopgrad.lab.ledger.scale import named
from stopgrad.lab.ledger.schema import Result, Trial
from stopgrad.lab.ledger.store import THREADS, TrialStore
from stopgrad.lab.ledger.trials import run_trial


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    parser = argparse.ArgumentParser(prog="stopgrad.lab.ledger.forecasts", description=__doc__)
    parser.add_argument("--data-dir", type=Path, required=True, help="a subfolder of images for each class")
    parser.add_argument("--store", type=Path, default=STORE, help="folder of finished trials")
    given = parser.parse_args(arguments)
    try:
        images, store = (
            named("features", given.data_dir).found(own_splits=False).images,
            TrialStore(given.store),
        )
        if store.images_of_features not in (None, images):
            raise UsageError(f"--store: '{given.store}' has trials on other images; name another folder")
        for model, family in product(CHANGES, DRAWS):
            result = _result(trial_of(model, family, images, given.data_dir), store)
            print(f"{model} model, {family} methods: forecast {tally_of(result)}", flush=True)
        for size in normalised.SEEDS:
            tally = tally_of(_result(normalised.trial_of(size, images, given.data_dir), store), "normalised")
            print(f"equations of the normalised loss, batches of {size}: forecast {tally}", flush=True)
    except UsageError as error:
        print(error, file=sys.stderr)
        return 2
    return 0


def _result(trial: Trial, store: TrialStore) -> Result:
    """Return the stored result of a trial. If there is none, run the trial and store it."""
    if stored := store.get(trial):
        return stored.result
    start = time.perf_counter()
    result = run_trial(trial)
    store.put(trial, result, time.perf_counter() - start)
    return result


if __name__ == "__main__":
    escape_unprintable()
    torch.set_num_threads(THREADS)
    sys.exit(main())
