"""Time and memory to index a folder and one with ten times the files, with labels and splits.

    python -m benchmarks.data.index [--files 50000]

The files are links to small JPEGs in 100 classes. Each measurement is a new process without workers. The
smaller folder is measured before and after the larger one, because a machine's speed drifts.
"""

import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import numpy as np
from PIL import Image

from benchmarks.harness import command, machine, markdown, options, save

CLASSES = 100


def write(root, files):
    with (root.parent / "labels.csv").open("w", encoding="utf-8") as table:
        table.write("file,label,patient\n")
        for number in range(CLASSES):
            (folder := root / f"class{number}").mkdir(parents=True)
            Image.new("RGB", (32, 32)).save(original := root.parent / f"{number}.jpg")
            for i in range(number, files, CLASSES):
                os.link(original, folder / f"image_{i:07}.jpg")
                table.write(f"image_{i:07}.jpg,{number},p{i // 10}\n")


def measure(root, labels):
    from stopgrad.data.sources import DataSettings, survey

    began = time.process_time()
    found = survey(DataSettings(name=root, labels=labels, workers=0))
    seconds = time.process_time() - began
    assert len(found.classes) == CLASSES
    unit = 1 if sys.platform == "darwin" else 1024
    print(json.dumps([seconds, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / 1e6]))


def of_size(files):
    with tempfile.TemporaryDirectory() as place:
        write(root := Path(place, "images"), files)
        cases = {"first time": "none", "cached": "none", "cached, with a table": f"{place}/labels.csv"}
        env = os.environ | {"XDG_CACHE_HOME": place}
        return {
            name: json.loads(
                subprocess.check_output(command(__spec__, "--measure", str(root), labels), env=env)
            )
            for name, labels in cases.items()
        }


def main():
    parser = options(__doc__)
    parser.add_argument("--files", type=int, default=50_000, help="number of files of the smaller folder")
    parser.add_argument("--measure", nargs=2, metavar=("FOLDER", "TABLE"), help="one measurement")
    arguments = parser.parse_args()
    if arguments.measure:
        measure(*arguments.measure)
        return
    sizes = arguments.files, 10 * arguments.files
    before, large, after = map(of_size, (*sizes, sizes[0]))
    small = {name: np.mean([before[name], after[name]], axis=0) for name in large}
    rows = [["index", *(f"CPU s, {files:,} files" for files in sizes), "ratio", "peak MB of each"]]
    for name in small:
        (short, low), (long, high) = small[name], large[name]
        rows.append([name, f"{short:.2f}", f"{long:.1f}", f"{long / short:.1f}", f"{low:.0f}, {high:.0f}"])
    print(page := f"# Indexing a folder\n\n{machine()}\n\n{markdown(rows)}\n")
    if arguments.write:
        save("index", page)


if __name__ == "__main__":
    main()
