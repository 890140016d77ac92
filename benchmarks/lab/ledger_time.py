"""How long claims of the ledger take on photographs, from training steps measured on this machine.

    python -m benchmarks.lab.ledger_time tian2021-tbl3 zhang2022-tbl4 --data DIR

It uses a GPU if there is one, as the ledger does. Trainings of one paper with the same kinds of target and
predictor share a measurement. `--write` writes benchmarks/results/ledger_time_DEVICE.md.
"""

import time
from collections.abc import Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from statistics import median, quantiles
from typing import NamedTuple

import torch
from rich.progress import track

from benchmarks.harness import ROOT, markdown, options, save
from stopgrad.config.resolve import resolve
from stopgrad.config.schema import RunSettings
from stopgrad.lab.ledger.scale import named
from stopgrad.lab.ledger.schema import Experiment, Trial
from stopgrad.lab.ledger.store import DEFAULT, TrialStore
from stopgrad.lab.ledger.training import Training
from stopgrad.lab.papers import EXPERIMENTS

WARM_UP, STEPS = 4, 20


class Kind(NamedTuple):
    """What decides the time of a step."""

    paper: str
    target: str
    predictor: str


class Steps(NamedTuple):
    """The seconds of each measured step, and the number of steps in an epoch."""

    seconds: Sequence[float]
    per_epoch: int


def settings_of(trial: Trial) -> RunSettings:
    """Return the settings of a trial. A function that names no method is timed with ``byol-lp``."""
    given = trial.arguments
    if trial.function is not None:
        given = {"method": given.get("method", "byol-lp"), **given["changes"]}
    return resolve(given)


def trainings(claim: Experiment) -> list[tuple[Trial, Kind, RunSettings]]:
    found = [(trial, settings_of(trial)) for arm in claim.trials().values() for trial in arm.values()]
    return [(trial, Kind(claim.paper, s.target.kind, s.predictor.kind), s) for trial, s in found]


def measure(settings: RunSettings) -> Steps:
    trainer, ends = Training.start(settings).trainer, []
    for nodes in trainer.steps(WARM_UP + STEPS):
        nodes.loss.item()  # waits for a GPU
        ends.append(time.perf_counter())
    return Steps([end - start for start, end in pairwise(ends)][-STEPS:], len(trainer.batches))


def costs(claims: Sequence[Experiment], steps: Mapping[Kind, Steps], store: TrialStore) -> list[str]:
    """Return the number and minutes of all trainings and of the missing ones. A shared one counts once."""
    minutes, missing = {}, {}
    for trial, kind, settings in (training for claim in claims for training in trainings(claim)):
        minutes[trial.identity] = median(steps[kind].seconds) * steps[kind].per_epoch * settings.epochs / 60
        if store.get(trial) is None:
            missing[trial.identity] = minutes[trial.identity]
    return [cell for part in (minutes, missing) for cell in (str(len(part)), f"{sum(part.values()):.0f}")]


def report(claims: Sequence[Experiment], steps: Mapping[Kind, Steps], store: TrialStore, device: str) -> str:
    totals = [["claim", "trainings", "minutes", "missing trainings", "their minutes"]]
    totals += [[f"`{claim.id}`", *costs([claim], steps, store)] for claim in claims]
    totals += [["all, shared trainings once", *costs(claims, steps, store)]]
    measured = [[*Kind._fields, "steps in an epoch", "median step, ms", "quartiles"]]
    for kind, own in steps.items():
        low, middle, high = (f"{1000 * seconds:.0f}" for seconds in quantiles(own.seconds))
        measured.append([*kind, str(own.per_epoch), middle, f"{low} to {high}"])
    return (
        f"# The time of the claims on photographs\n\n`make ledger-time DATA=FOLDER` on {device}, with "
        f"{claims[0].images}.\n\nThe minutes are estimates: the number of steps times the median of {STEPS} "
        "measured steps. Reading the images and the evaluations take more time.\n\n"
        f"{markdown(totals)}\n{markdown(measured)}"
    )


def main() -> None:
    parser = options(__doc__)
    trained = [name for name, claim in EXPERIMENTS.items() if claim.trains]
    parser.add_argument("claims", nargs="+", choices=trained, metavar="ID", help="claims that train networks")
    parser.add_argument("--data", type=Path, required=True, help="a folder of classes")
    parser.add_argument("--store", type=Path, default=ROOT / DEFAULT, help="folder of finished trials")
    given = parser.parse_args()
    scale = named("photographs", given.data).found()
    claims = [EXPERIMENTS[name].at(scale) for name in given.claims]
    kinds = {kind: settings for claim in claims for _, kind, settings in trainings(claim)}
    steps = {kind: measure(kinds[kind]) for kind in track(kinds, description="Measuring steps")}
    gpu = torch.cuda.is_initialized()
    device = torch.cuda.get_device_name() if gpu else f"one core ({torch.backends.cpu.get_cpu_capability()})"
    print(page := report(claims, steps, TrialStore(given.store), device))
    if given.write:
        save(f"ledger_time_{'cuda' if gpu else 'cpu'}", page)


if __name__ == "__main__":
    main()
