"""Processor time of repeated commands in a new process, relative to `import torch`.

Each RUN is an adapted run whose images have a subfolder for each class. It gets 100 random labels, so give a
copy. The vectors that the commands need are saved before the measurement. --other names the folder src of
another checkout, which then takes turns with this one.
"""

import os
import random
import subprocess
import sys
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import numpy as np

from benchmarks import harness
from stopgrad.runs.loading import load_run

LABELS, TORCH = 100, "import torch"
COMMANDS = ("classify", "search", "duplicates", "mistyped")


def spent() -> float:
    times = os.times()
    return times.children_user + times.children_system


def call(words: list[object], source: Path, status: int = 0) -> None:
    environment = os.environ | {"PYTHONPATH": str(source)}
    ended = subprocess.run(
        [sys.executable, *map(str, words)], env=environment, capture_output=True, check=False
    )
    assert ended.returncode == status, ended.stderr.decode()


def measured(run: Path, names: list[str], sources: list[Path], rounds: int, work: Path) -> list[list[object]]:
    folder = Path(load_run(run, lazily=True).settings.data.name)  # where the images are now
    files = sorted(folder.glob("*/*"))
    labelled = random.Random(0).sample(files, LABELS)
    rows = "".join(f"{file.relative_to(folder).as_posix()},{file.parent.name}\n" for file in labelled)
    (table := work / "labels.csv").write_text(f"id,label\n{rows}", encoding="utf-8")
    words: dict[str, list[object]] = {
        "classify": ["classify", run, "--labels", table, "--out", work / "classes.csv"],
        "search": ["search", run, files[0]],
        "duplicates": ["duplicates", run],
        "mistyped": ["classify", work / "none", "--out", work / "classes.csv"],
    }
    sides = {TORCH: partial(call, ["-c", TORCH], sources[0])}
    for name in names:
        for source in sources:
            status = 2 if name == "mistyped" else 0
            sides[f"{name} {source}"] = partial(call, ["-m", "stopgrad", *words[name]], source, status)
    for name in {"search" if name == "duplicates" else name for name in names} - {"mistyped"}:
        call(["-m", "stopgrad", *words[name]], sources[0])
    seconds = harness.in_turns(sides, rounds, spent)

    def cells(side: str) -> list[str]:
        ratios = np.divide(seconds[side], seconds[TORCH]).tolist()
        return [f"{median(seconds[side]):.1f}", harness.spread(ratios, ".1f")]

    return [
        [folder.name, len(files), name, *(cell for source in sources for cell in cells(f"{name} {source}"))]
        for name in names
    ]


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("runs", nargs="+", type=Path, metavar="RUN")
    parser.add_argument("--only", nargs="+", choices=COMMANDS, default=list(COMMANDS))
    parser.add_argument("--other", type=Path, help="the folder src of another checkout")
    parser.add_argument("--rounds", type=int, default=3)
    given = parser.parse_args()
    sources = [harness.ROOT / "src", *filter(None, [given.other])]
    rows: list[list[object]] = [["", "images", "command", "seconds", f"relative to `{TORCH}`"]]
    rows[0] += ["the other: seconds", "relative"] if given.other else []
    for run in given.runs:
        with TemporaryDirectory() as work:
            rows += measured(run, given.only, sources, given.rounds, Path(work))
    page = (
        f"`{harness.typed(__spec__)}`\n\n{harness.machine('torch', 'faiss-cpu')}\n\n{harness.markdown(rows)}"
    )
    print(page)
    if given.write:
        harness.save("_".join(["commands", *(given.only if len(given.only) == 1 else [])]), page)


if __name__ == "__main__":
    main()
