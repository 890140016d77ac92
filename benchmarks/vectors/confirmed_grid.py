"""Time a confirmed grid of the view "Check": saving its 24 labels, and choosing the next grid.

The folder has tiny files, and the classes and confidences come from synthetic vectors. The page fits in the
background, so neither request uses the encoder. The pictures are not loaded.
"""

import time
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any
from unittest import mock

import numpy as np
import torch
from PIL import Image

from benchmarks.harness import hardware, options
from stopgrad.classifiers.labels import CONFIRMED, Entry
from stopgrad.data.sources import DataSettings
from stopgrad.jobs.labelling.checks import Forecast
from stopgrad.jobs.labelling.labelling import Labelling
from stopgrad.label_page.api import Change, LabelPage
from stopgrad.labels.record.record import Record

CLASSES, GRIDS = 8, 9


def folder_of(root: Path, count: int) -> Path:
    if not (folder := root / "photos").exists():
        folder.mkdir()
        Image.new("RGB", (8, 8)).save(first := folder / "0.bmp")
        start = first.read_bytes()[:-4]
        for number in range(count):
            (folder / f"{number}.bmp").write_bytes(start + number.to_bytes(4))
    return folder


def page_of(root: Path, images: int, labels: int) -> LabelPage:
    data = DataSettings(name=str(folder_of(root, images)), workers=0)
    record = Record(data, root / "run", labels=root / f"labels-{labels}.csv", writing=True)
    if not record.path.exists():
        record.save({row: Entry(f"class {row % CLASSES}", CONFIRMED) for row in range(labels)}, {})
    run: Any = SimpleNamespace(out=root / "run", settings=mock.Mock())
    with mock.patch.multiple(
        "stopgrad.jobs.labelling.labelling", FirstLook=mock.DEFAULT, Supply=mock.DEFAULT
    ):
        work = Labelling(mock.Mock(), record, run)
    work.pool = mock.Mock(rows=np.arange(images), unreadable={})
    vectors = 4 * torch.eye(CLASSES)[torch.arange(images) % CLASSES] + torch.randn(images, CLASSES)
    confidence, predicted = (4 * vectors).double().softmax(1).max(1)
    work.checker.forecast = Forecast(
        record.read().labels, work.pool.rows, predicted.numpy(), confidence.numpy()
    )
    work.checker.aim_at(99.9)
    return LabelPage(work)


def timed(page: LabelPage) -> tuple[float, float]:
    """Return the median seconds of the processor, and those that have passed."""
    grid, used, passed = page.check(), [], []
    for _ in range(GRIDS):
        assert grid["stage"] == "check"
        began = time.process_time(), time.perf_counter()
        page.labels([Change(**one | {"label": grid["name"]}) for one in grid["images"]])
        grid = page.check()
        used.append(time.process_time() - began[0])
        passed.append(time.perf_counter() - began[1])
    return median(used), median(passed)


def main() -> None:
    parser = options(__doc__)
    parser.add_argument("--images", type=int, default=100_000)
    parser.add_argument("--labels", type=int, nargs="+", default=[500, 20_000])
    arguments = parser.parse_args()
    torch.manual_seed(0)
    print(hardware())
    with TemporaryDirectory() as root:
        for labels in arguments.labels:
            used, passed = timed(page_of(Path(root), arguments.images, labels))
            print(
                f"{arguments.images:,} images, {labels:,} labels: {used:.2f} s of CPU, {passed:.2f} s in all"
            )


if __name__ == "__main__":
    main()
