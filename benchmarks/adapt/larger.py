"""The default encoder beside frozen DINOv2-base and DINOv2-small, scored as in `benchmarks.adapt.default`.

Each FOLDER has a subfolder for each class. The script draws some of its files, the same on every machine, and
copies them into --work. --write adds each set to the stored results, so further sets can follow at any time.
"""

import hashlib
import shutil
from pathlib import Path
from typing import Any

import numpy as np

from benchmarks import harness
from benchmarks.adapt.default import adapted, by_logistic, from_few, frozen, table

BASE = "facebook/dinov2-base"
COLUMNS = {
    "small": "DINOv2-small, logistic regression",
    "base": "DINOv2-base, logistic regression",
    "base ours": "DINOv2-base, our classifier",
    "default": "**the default**",
}


def drawn(folder: Path, into: Path, count: int) -> Path:
    """Copy the files whose names CLASS/FILE have the lowest hashes."""
    names = [file.relative_to(folder).as_posix() for file in folder.glob("*/*")]
    for name in sorted(names, key=lambda name: hashlib.sha256(name.encode()).digest())[:count]:
        if not (into / name).exists():
            (into / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(folder / name, into / name)
    return into


def measured(folder: Path, work: Path, count: int) -> dict[str, Any]:
    images = drawn(folder, work / f"{folder.name}-images", count)
    ids, vectors = adapted(images, work / folder.name)
    small = frozen(images, ids, work / f"{folder.name}-small.npy")
    base = frozen(images, ids, work / f"{folder.name}-base.npy", BASE)
    truth = np.array([Path(name).parent.name for name in ids])
    return {
        "small": from_few(small, truth, by_logistic),
        "base": from_few(base, truth, by_logistic),
        "base ours": from_few(base, truth),
        "default": from_few(vectors, truth),
        "machine": harness.machine("torch", "timm"),
    }


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("folders", nargs="+", type=Path, metavar="FOLDER")
    parser.add_argument("--work", type=Path, required=True, help="folder for images, runs and vectors")
    parser.add_argument("--images", type=int, default=300, help="of each set; 100 of them get a label")
    given, results = parser.parse_args(), harness.load("larger")
    for folder in given.folders:
        results[folder.name] = measured(folder, given.work, given.images)
        machines = dict.fromkeys(one["machine"] for one in results.values())
        command = f"`python -m {__spec__.name} FOLDER... --work WORK --images {given.images} --write`"
        print(page := "\n\n".join([command, *machines, table(results, COLUMNS)]), flush=True)
        if given.write:
            harness.save("larger", page, results)


if __name__ == "__main__":
    main()
