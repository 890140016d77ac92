"""Accuracy on 8-bit images, and on the same images saved again as 12-bit TIFFs.

    python -m benchmarks.data.bit_depth FOLDER    # with train/CLASS and test/CLASS

Each value v becomes 16 v plus a random number below 16. Both copies have the same splits.
"""

import shutil
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory

import numpy as np
import tifffile
from PIL import Image

import stopgrad as sg
from benchmarks.harness import machine, markdown, options, save


def copies(source: Path, plain: Path, deep: Path) -> None:
    random = np.random.default_rng(0)
    for split in ("train", "test"):
        for number, file in enumerate(sorted((source / split).glob("*/*"))):
            name = Path("val" if split == "train" and number % 10 == 0 else split, *file.parts[-2:])
            for root in (plain, deep):
                (root / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, plain / name)
            values = np.asarray(Image.open(file).convert("RGB"), np.uint16) * 16
            # the name stays, because the order of the training depends on it; the content decides the format
            tifffile.imwrite(deep / name, values + random.integers(16, size=values.shape, dtype=np.uint16))


def main() -> None:
    parser = options(__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--epochs", type=int, default=5)
    parser.add_argument("--size", type=int, default=32)
    parser.add_argument("--seeds", type=int, default=3)
    own = parser.parse_args()
    rows = [["files", "kNN, mean (each seed)", "linear probe"]]
    with TemporaryDirectory() as scratch:
        roots = {name: Path(scratch, name) for name in ("8-bit", "12-bit")}
        copies(own.folder, *roots.values())
        for name, root in roots.items():
            given = {"epochs": own.epochs, "view_size": own.size, "evaluation": {"control": False}}
            given["recipe"] = "photographs"
            runs = [
                sg.pretrain(root, out=f"{root}-{i}", seed=i, quiet=True, **given) for i in range(own.seeds)
            ]
            scores = [[100 * run[key] for run in runs] for key in ("knn", "linear_probe")]
            rows.append(
                [name, *(f"{mean(one):.1f} ({', '.join(f'{x:.1f}' for x in one)})" for one in scores)]
            )
    about = f"{own.folder.name}, `pretrain` for {own.epochs} epochs at {own.size} pixels. {machine()}"
    print(page := f"# Accuracy at 8 and at 12 bits\n\n{about}\n\n{markdown(rows)}\n")
    if own.write:
        save("bit_depth", page)


if __name__ == "__main__":
    main()
