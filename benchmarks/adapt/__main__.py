"""`stopgrad adapt` beside frozen networks, whitening, `pretrain` and a training with lightly.

    python -m benchmarks.adapt --data FOLDER --work WORK [--sets cells signs] [--sides adapt dino]

FOLDER has a subfolder for each set, with train/CLASS/* and test/CLASS/*. docs/measurements/adapt.md says how
they are drawn. Runs and vectors go into WORK. What stands in results/adapt.json is not run again. The tables
of that page and of accuracy.md are written at the end; without --data, nothing else is done.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from benchmarks.adapt import more_time, ours, rivals, tables
from benchmarks.adapt.sets import Vectors, scores
from benchmarks.harness import ROOT, load, save
from stopgrad.runs.memory import freed_memory_kept

USUAL = ("adapt", "dino", "resnet", "pretrain")
RUNS = {
    "adapt": ("--time", "5m"),
    "seed-1": ("--time", "5m", "--seed", 1),
    "seed-2": ("--time", "5m", "--seed", 2),
    "longer": ("--time", "20m"),
    "patches": ("--weights", "patches"),
}


def measured(side: str, folder: Path, work: Path) -> Iterator[tuple[str, Any]]:
    if side in RUNS:
        yield "run", ours.adapted(folder, work / side, *RUNS[side])
        yield from (
            (name, scores(found) | more) for name, found, more in ours.heads(work / side, side == "adapt")
        )
    elif side == "variants":
        yield from ((name, scores(found)) for name, found in more_time.variants(folder))
    elif side == "memory":  # run it alone, on a set with at least 20,000 training images
        for count in (2000, 20_000):
            flags = (
                "--weights",
                f"hf:{rivals.RESNET}",
                "--set",
                f"images={count}",
                "--set",
                f"data.limit={count}",
            )
            yield str(count), ours.command("adapt", "--data", folder, "--out", work / str(count), *flags)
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
    sides = sorted({*USUAL, *RUNS, *tables.RECIPES, "lightly", "variants", "memory"})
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
