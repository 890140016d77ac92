"""The steps of the recipe one-core-0.5: what each method takes, and how near the core's limit that is.

    python -m benchmarks.training.one_core CIFAR --write

All sides take turns of some steps, and the CPU time of all their threads is measured. A step includes the
views, the optimiser and the diagnostics. Its operations are those of convolutions and matrix products, as
PyTorch counts them. The limit is the speed of a large matrix product in the same turns.
"""

import time
from collections import deque
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import torch
from torch.utils.flop_counter import FlopCounterMode

from benchmarks.harness import in_turns, machine, markdown, options, save, spread
from stopgrad.config.resolve import resolve
from stopgrad.lab.ledger.comparison import FIRST_RECIPE, METHODS, REFERENCES
from stopgrad.lab.ledger.training import Training
from stopgrad.training.muon import Muon

TURNS, IMAGES_OF_A_TURN = 5, 1024
SIDE, PRODUCTS = 1024, 20
"""The limit is measured with so many products of square matrices of this side."""
CHANGES: dict[str, dict[str, Any]] = {
    **{method: {"method": method} for method in (*METHODS, *REFERENCES)},
    "byol, compiled": {"method": "byol", "compile": "default"},
    "byol, batches of 64": {"method": "byol", "batch_size": 64},
    "byol, batches of 256": {"method": "byol", "batch_size": 256},
    "byol, views of 32 pixels": {"method": "byol", "views": "moderate"},
}


def start(folder: Path, changes: dict[str, Any]) -> Training:
    data = {"name": "folder", "dir": str(folder), "limit": 4096}
    common = {"recipe": FIRST_RECIPE, "data": data, "device": "cpu", "precision": "fp32", "threads": 1}
    return Training.start(resolve(common | changes))


def take_turn(training: Training) -> None:
    deque(training.trainer.steps(IMAGES_OF_A_TURN // training.settings.batch_size), maxlen=0)


def operations_of_an_image(training: Training) -> float:
    """Count the operations of a step. The counter sees one thread only, so the step is taken here."""
    session = training.session
    batches = session.batches()
    batch = next(batches.epoch(0))
    batches.close()
    views = [session.embedder.normalise(view) for view in batch.views]
    labels = torch.zeros(len(views[0]), dtype=torch.int64)
    optimizer = Muon(training.learner.parameters(), session.settings.optimizer.lr)
    with FlopCounterMode(display=False) as counter:
        training.learner(views, labels).loss.backward()
        optimizer.step()
    optimizer.zero_grad()
    return counter.get_total_flops() / len(labels)


def main() -> None:
    parser = options(__doc__)
    parser.add_argument("folder", type=Path, help="a subfolder of images for each class")
    args = parser.parse_args()
    torch.set_num_threads(1)
    trainings = {name: start(args.folder, changes) for name, changes in CHANGES.items()}
    matrix = torch.randn(SIDE, SIDE)
    sides = {name: partial(take_turn, training) for name, training in trainings.items()}
    sides["limit"] = lambda: deque((matrix @ matrix for _ in range(PRODUCTS)), maxlen=0)
    # the first turn compiles and warms up
    seconds = {name: own[1:] for name, own in in_turns(sides, 1 + TURNS, time.process_time).items()}
    limit = PRODUCTS * 2 * SIDE**3 / median(seconds["limit"])
    lines = [
        ("step", "ms an image", "time against byol", "million operations an image", "share of the limit")
    ]
    for name, training in trainings.items():
        of_image = median(seconds[name]) / IMAGES_OF_A_TURN
        is_eager = training.settings.compile == "none"
        operations = operations_of_an_image(training if is_eager else trainings["byol"])
        ratios = spread([own / byol for own, byol in zip(seconds[name], seconds["byol"], strict=True)])
        share = f"{operations / of_image / limit:.0%}"
        lines.append((name, f"{1000 * of_image:.2f}", ratios, f"{operations / 1e6:.0f}", share))
    head = f"{machine('torch')}. A large matrix product does {limit / 1e9:.0f} billion operations a second."
    written = "Written by `python -m benchmarks.training.one_core CIFAR --write`."
    page = f"# The steps of the recipe one-core-0.5\n\n{written}\n\n{head}\n\n{markdown(lines)}"
    print(page)
    if args.write:
        save("one_core", page)


if __name__ == "__main__":
    main()
