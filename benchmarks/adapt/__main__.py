"""`stopgrad adapt` beside the frozen network, on whole sets and on tasks that are derived from them.

    python -m benchmarks.adapt --data FOLDER --work WORK [--sets cells signs] [--sides heads tasks]

FOLDER has a subfolder for each set, with train/CLASS/* and test/CLASS/*. docs/measurements/adapt.md says how
they are drawn. Runs and features go into WORK. What results/adapt.json has is not run again. The tables
of that page and of accuracy.md are written at the end; without --data, nothing else is done.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from benchmarks.adapt import faster, heads, ours, rivals, tables, tasks
from benchmarks.adapt.cached import cached
from benchmarks.adapt.sets import Vectors, scores
from benchmarks.harness import ROOT, load, save
from stopgrad.runs.memory import freed_memory_kept

USUAL = ("heads", "tasks")
RUNS = {"run": ("--time", "5m"), "run-fast": ("--time", "5m", "--fast")}


def measured(side: str, folder: Path, work: Path) -> Iterator[tuple[str, Any]]:
    if side in RUNS:
        yield from ours.adapted(folder, work / side, *RUNS[side]).items()
    elif side == "faster":
        yield from faster.compared(folder, work / "run-fast", work / "student")
    elif side == "heads":
        yield from heads.scored(cached(folder, work))
    elif side == "tasks":
        names = list(tables.SETS)
        number = names.index(folder.name)
        other = names[(number + 3) % len(tables.CHARTED)]
        both = cached(folder, work), cached(folder.with_name(other), work.with_name(other))
        yield from ((name, tasks.judged(task)) for name, task in tasks.derived(*both, seed=number))
    else:
        make = {
            "dino": lambda: rivals.frozen_dino(folder),
            "resnet": lambda: rivals.frozen_resnet(folder),
            "lightly": lambda: rivals.lightly_byol(folder, 300),
        }.get(side, lambda: ours.pretrained(folder, work / side, *tables.RECIPES[side][1]))
        if not (file := work / f"{side}.pt").exists():
            torch.save(tuple(make()), file)
        yield from scores(Vectors(*torch.load(file))).items()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path)
    parser.add_argument("--work", type=Path, default=ROOT / "runs/adapt-benchmark")
    parser.add_argument("--sets", nargs="+", default=list(tables.SETS))
    sides = sorted({*USUAL, *RUNS, *tables.RECIPES, *tables.RIVALS, "faster"})
    parser.add_argument("--sides", nargs="+", default=USUAL, choices=sides)
    parser.add_argument("--draw", action="store_true", help="also draw the chart of the README")
    given = parser.parse_args()
    for side in given.sides if given.data else ():
        for name in given.sets:
            if name not in load("adapt").get(side, {}):
                (given.work / name).mkdir(parents=True, exist_ok=True)
                with freed_memory_kept():
                    found = dict(measured(side, given.data / name, given.work / name))
                results = load("adapt")
                results.setdefault(side, {})[name] = found
                save("adapt", data=results)
    tables.write(load("adapt"))
    if given.draw:
        tables.draw(load("adapt"))


if __name__ == "__main__":
    main()
