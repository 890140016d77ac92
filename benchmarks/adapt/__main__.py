"""Three minutes of `stopgrad pretrain`, beside frozen networks and lightly.

    python -m benchmarks.adapt --data FOLDER --work WORK [--sets cells signs] [--sides pretrain dino]

FOLDER has a subfolder for each set, with train/CLASS/* and test/CLASS/*. Runs and vectors go into WORK. What
results/adapt.json has is not run again. The table of results/small_folders.md is written at the end;
without --data, nothing else is done.
"""

import argparse
from pathlib import Path

import torch

from benchmarks.adapt import ours, rivals, tables
from benchmarks.adapt.sets import Vectors, scores
from benchmarks.harness import ROOT, load, save
from stopgrad.runs.memory import freed_memory_kept


def measured(side: str, folder: Path, work: Path) -> dict[str, float]:
    make = {
        "dino": lambda: rivals.frozen_dino(folder),
        "resnet": lambda: rivals.frozen_resnet(folder),
        "lightly": lambda: rivals.lightly_byol(folder, 300),
    }.get(side, lambda: ours.pretrained(folder, work / side, *tables.RECIPES[side][1]))
    if not (file := work / f"{side}.pt").exists():
        torch.save(tuple(make()), file)
    return scores(Vectors(*torch.load(file)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path)
    parser.add_argument("--work", type=Path, default=ROOT / "runs/adapt-benchmark")
    parser.add_argument("--sets", nargs="+", default=tables.PRETRAINED)
    sides = [*tables.RECIPES, *tables.RIVALS]
    parser.add_argument("--sides", nargs="+", default=sides, choices=sides)
    given = parser.parse_args()
    for side in given.sides if given.data else ():
        for name in given.sets:
            if name not in load("adapt").get(side, {}):
                (given.work / name).mkdir(parents=True, exist_ok=True)
                with freed_memory_kept():
                    found = measured(side, given.data / name, given.work / name)
                results = load("adapt")
                results.setdefault(side, {})[name] = found
                save("adapt", data=results)
    tables.write(load("adapt"))


if __name__ == "__main__":
    main()
