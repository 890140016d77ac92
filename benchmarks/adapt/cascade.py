"""The cascade of `classify` against `--exact`, and the CPU time of both encoders against frozen DINOv2.

RUN was adapted to a folder of files named CLASS--NAME, as `whole_folder` leaves it. It is copied, and the
cascade is used however small the folder is. Labels are those of random images, at least one of each class.
Scored are the images without a label that the run has not seen.
"""

import shutil
import time
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, mkdtemp

import numpy as np
import torch

import stopgrad as sg
from benchmarks import harness
from benchmarks.adapt.whole_folder import accuracies, class_of, dino, embedded
from stopgrad.collection import cascade
from stopgrad.collection.images import Source
from stopgrad.embedding.cheap import CheapHead, with_cheap_encoder
from stopgrad.embedding.on_demand import VectorCache

ROUNDS = 3


def speeds(source: Source, head: CheapHead, scratch: Path) -> str:
    """Time reading, decoding and the network; for our encoders, also saving the vectors."""
    part, frozen = source.images.part.take(torch.arange(256)), dino()
    files = [Path(part.files(row)[0]) for row in range(8)]

    def passes(loaded, count, fast):
        caches = [VectorCache(loaded, part, Path(mkdtemp(dir=scratch)), fast) for _ in range(ROUNDS)]
        return count, lambda: caches.pop().compute(np.arange(count))

    sides = {
        "frozen DINOv2": (8, lambda: embedded(frozen, files)),
        "full encoder": passes(source.loaded, 6, fast=False),
        "cheap encoder": passes(with_cheap_encoder(source.loaded, head), len(part), fast=True),
        "decoding alone": (len(part), lambda: [part.decode(row).shape for row in range(len(part))]),
    }
    seconds = harness.in_turns({name: work for name, (_, work) in sides.items()}, ROUNDS, time.process_time)
    each = {name: median(seconds[name]) / count for name, (count, _) in sides.items()}
    lines = [[name, f"{1000 * own:.1f}", f"{each['frozen DINOv2'] / own:.1f}"] for name, own in each.items()]
    return harness.markdown([["", "CPU ms an image", "relative speed"], *lines])


def compared(source: Source, head: CheapHead, count: int, draws: int) -> str:
    lines = [["draw", "", "accuracy", "balanced", "mean confidence", "% by the full encoder"]]
    for seed in range(draws):
        names = np.random.default_rng(seed).permutation(source.images.part.ids).tolist()
        one_of_each = {class_of(name): name for name in reversed(names)}.values()
        labels = {name: class_of(name) for name in (*names[:count], *one_of_each)}
        for way in ("cascade", "exact"):
            table = sg.classify(source.run, labels=labels, exact=way == "exact", quiet=True).table
            table = table[~table["id"].isin([*labels, *head.ids])]
            in_full = (table["decided_by"] == "full").mean() if "decided_by" in table else 1
            scores = accuracies(table["id"].map(class_of), table["class"]).values()
            figures = (*scores, table["confidence"].mean(), in_full)
            lines.append([seed, way, *(f"{100 * figure:.1f}" for figure in figures)])
    return harness.markdown(lines)


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("run", type=Path)
    parser.add_argument("--labels", type=int, default=100)
    parser.add_argument("--draws", type=int, default=3)
    given, cascade.LARGE = parser.parse_args(), 0
    with TemporaryDirectory() as scratch:
        source = Source.find(shutil.copytree(given.run, Path(scratch, "run")), None, "cpu")
        if (head := CheapHead.read(source.loaded.folder)) is None:
            parser.error("this run has no cheap head")
        tables = compared(source, head, given.labels, given.draws), speeds(source, head, Path(scratch))
    about = f"{len(source.images.part):,} images, {len(head.ids):,} for the head, {given.labels} labels"
    print(page := "\n".join([f"# {given.run.name}: {about}\n", harness.machine("torch") + "\n", *tables]))
    if given.write:
        harness.save(f"cascade_{given.run.name}", page)


if __name__ == "__main__":
    main()
