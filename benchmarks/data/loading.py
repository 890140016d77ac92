"""Processor time to index and load folders of JPEGs, against another version of the package.

    python -m benchmarks.data.loading OTHER/src FOLDER...

Each version has a process of its own, and they take turns. Every turn begins with an empty cache and uses one
thread. Images are shrunk to 64 pixels.
"""

import os
import subprocess
import sys
from pathlib import Path

from benchmarks.harness import ROOT, machine, markdown, options, save, spread

LOADER = """
import os, sys, tempfile, time
from stopgrad.data.sources import DataSettings, load_dataset
for folder in sys.stdin:
    with tempfile.TemporaryDirectory() as os.environ["XDG_CACHE_HOME"]:
        began = time.process_time()
        load_dataset(DataSettings(name=folder.strip(), image_size=64, workers=0))
        print(time.process_time() - began, flush=True)
"""


def loader(source: Path) -> subprocess.Popen:
    variables = os.environ | {"PYTHONPATH": str(source), "OMP_NUM_THREADS": "1"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    return subprocess.Popen([sys.executable, "-c", LOADER], env=variables, encoding="utf-8", **pipes)


def main() -> None:
    parser = options(__doc__)
    parser.add_argument("other", type=Path)
    parser.add_argument("folders", type=Path, nargs="+")
    parser.add_argument("--rounds", type=int, default=9)
    own = parser.parse_args()
    rows = [["folder", "other version, seconds", "this version", "ratio, median (min..max)"]]
    with loader(own.other) as other, loader(ROOT / "src") as this:
        for folder in own.folders:
            times: dict[subprocess.Popen, list[float]] = {other: [], this: []}
            for turn in range(own.rounds + 1):  # the first one warms up
                for process in (other, this) if turn % 2 else (this, other):
                    print(folder, file=process.stdin, flush=True)
                    times[process].append(float(process.stdout.readline()))
            before, now = times[other][1:], times[this][1:]
            ratios = [new / old for old, new in zip(before, now, strict=True)]
            rows.append(["/".join(folder.parts[-2:]), *(spread(one, ".2f") for one in (before, now, ratios))])
    about = f"Against {own.other.resolve().parent.name}. {machine()}"
    print(page := f"# Loading folders of JPEGs\n\n{about}\n\n{markdown(rows)}\n")
    if own.write:
        save("loading", page)


if __name__ == "__main__":
    main()
