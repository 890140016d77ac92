"""Ways that train a network on a whole folder in the same time, from the labels of one `stopgrad label`.

`whole_folder --trained` runs them. A way that has its row in WORK/trained.json is not run again.

- finetune: the real commands `stopgrad finetune` and `classify`. Its time includes the teacher and the
  report, and it withholds the random labels. It has a head start: the run that was adapted while labelling.
- timm: plain fine-tuning of the whole ResNet-18 at 112 pixels.
- fixmatch: FixMatch (Sohn et al. 2020) on two stages of ResNet-18 at 64 pixels, since it needs many steps.

The rivals learn all labels, and their time is that of the steps alone. They use AdamW with a cosine decay,
and flip and turn whole images, which suits cells and aerial images. A moving average of their weights is
scored, on the images of --sample.
"""

import argparse
import csv
import json
import math
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path

import numpy as np
import psutil
import timm
import torch
from PIL import Image
from torch import Tensor, nn
from torch.nn.functional import cross_entropy
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn
from torchvision.transforms import v2

from benchmarks import harness
from benchmarks.adapt.page import Row, accuracies, class_of, labelling, memory_of
from benchmarks.adapt.rivals import RESNET
from stopgrad._utils.files import write_text
from stopgrad.runs.memory import freed_memory_kept

WAYS = ("finetune", "timm", "fixmatch")
BATCH = 32
LABELLED, THRESHOLD = 16, 0.95
"""FixMatch's labelled images beside each batch of others, and the confidence from which a guess counts."""
TAU = 0.98
"""How much of the moving average each step keeps. The paper's 0.999 needs many more steps."""


def rows_of(table: Path) -> list[Row]:
    with table.open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))


def stopgrad(work: Path, *words: object) -> tuple[Row, float, float]:
    """Run a command. Return its result, its seconds, and its largest memory in GB."""
    command = [sys.executable, "-m", "stopgrad", *map(str, words), "--json", "--quiet"]
    began, memory, result = time.monotonic(), 0, work / "result.json"
    with result.open("wb") as file, psutil.Popen(command, cwd=work, stdout=file) as process:
        while process.poll() is None:
            try:
                memory = max(memory, sum(map(memory_of, [process, *process.children(recursive=True)])))
                process.wait(3)
            except (psutil.NoSuchProcess, psutil.TimeoutExpired, subprocess.TimeoutExpired):
                continue
    if not result.stat().st_size:
        sys.exit(f"stopgrad {words[0]} has failed")
    return json.loads(result.read_bytes()), time.monotonic() - began, memory / 1e9


def finetuned(work: Path, seconds: float, seed: int, sample: list[Path]) -> Row:
    run, table, model = f"tuned-{seed}", work / f"tuned-{seed}.csv", work / f"tuned-{seed}.onnx"
    flags = "--labels", "labels.csv", "--time", f"{seconds:.0f}s", "--seed", seed, "--out", run
    summary, training, memory = stopgrad(work, "finetune", "run", *flags)
    printed, classifying, more = stopgrad(work, "classify", run, "--out", table.name)
    stopgrad(work, "classify", run, "--out", table.name, "--onnx", model.name)
    rows, names = [row for row in rows_of(table) if not row["label"]], {file.name for file in sample}
    return accuracies([class_of(row["id"]) for row in rows], [row["class"] for row in rows]) | {
        "on the sample": np.mean([row["class"] == class_of(row["id"]) for row in rows if row["id"] in names]),
        "seconds": training,
        "delivered": summary["finetuned"]["delivered"],
        "comparison": summary["finetuned"]["comparison"],
        "printed": printed["accuracy"],
        "mean confidence": np.mean([float(row["confidence"]) for row in rows]),
        "seconds of classify": classifying,
        "GB of memory": max(memory, more),
        "MB of the ONNX file": model.stat().st_size / 1e6,
    }


class Views:
    """The views of the rivals, from files that are decoded once."""

    def __init__(self, size: int) -> None:
        turn = v2.RandomChoice([partial(torch.rot90, k=k, dims=(1, 2)) for k in range(4)])
        crop = v2.RandomResizedCrop(size, scale=(0.7, 1))
        self.plain, self.weak = v2.Resize(size), v2.Compose([crop, v2.RandomHorizontalFlip(), turn])
        self.jittered = v2.Compose([self.weak, v2.ColorJitter(0.2, 0.2, 0.2, 0.05)])
        self.strong = v2.Compose([self.weak, v2.RandAugment(), v2.RandomErasing(1, (0.02, 0.25), value=127)])
        self.read = cache(partial(self._read, side=size * 5 // 4))

    def batch(self, view: Callable[[Tensor], Tensor], files: list[Path]) -> Tensor:
        """Return a view of each file, normalised for the network."""
        images = torch.stack([view(self.read(file)) for file in files]) / 255
        return ((images - 0.45) / 0.225).contiguous(memory_format=torch.channels_last)

    @staticmethod
    def _read(file: Path, side: int) -> Tensor:
        with Image.open(file) as image:
            image.draft("RGB", (side, side))
            return v2.functional.pil_to_tensor(image.convert("RGB").resize((side, side)))


def steps(network: nn.Module, rate: float, seconds: float) -> Iterator[Callable[[Tensor], None]]:
    """Yield a function that takes a step on a loss, until the time is over."""
    optimiser = torch.optim.AdamW(network.parameters(), rate, weight_decay=0.05, fused=True)

    def step(loss: Tensor) -> None:
        optimiser.zero_grad()
        loss.backward()
        optimiser.step()

    began = time.monotonic()
    while (done := (time.monotonic() - began) / seconds) < 1:
        optimiser.param_groups[0]["lr"] = rate * min(0.01 + done / 0.08, (1 + math.cos(math.pi * done)) / 2)
        yield step


def rival(way: str, work: Path, seconds: float, sample: list[Path]) -> Row:
    torch.manual_seed(0)
    labels = {work / "photos" / row["id"]: row["label"] for row in rows_of(work / "labels.csv")}
    labelled, others = list(labels), sorted(set((work / "photos").iterdir()) - set(labels))
    classes = sorted(set(labels.values()))
    network = timm.create_model(f"hf_hub:{RESNET}", pretrained=True, num_classes=len(classes))
    if way == "fixmatch":
        network.layer3, network.layer4, network.fc = (
            nn.Identity(),
            nn.Identity(),
            nn.Linear(128, len(classes)),
        )
    network.to(memory_format=torch.channels_last)
    views = Views(112 if way == "timm" else 64)

    def some(files: list[Path], count: int) -> list[Path]:
        return [files[at] for at in torch.randint(len(files), (count,))]

    def truth(files: list[Path]) -> Tensor:
        return torch.tensor([classes.index(labels[file]) for file in files])

    def plain_loss() -> Tensor:
        files = some(labelled, BATCH)
        return cross_entropy(network(views.batch(views.jittered, files)), truth(files), label_smoothing=0.1)

    def fixmatch_loss() -> Tensor:
        files, unlabelled = some(labelled, LABELLED), some(others, BATCH)
        with torch.no_grad():
            confidence, guesses = network(views.batch(views.weak, unlabelled)).softmax(1).max(1)
        scores = network(torch.cat([views.batch(views.weak, files), views.batch(views.strong, unlabelled)]))
        of_guesses = cross_entropy(scores[LABELLED:], guesses, reduction="none") * (confidence >= THRESHOLD)
        return cross_entropy(scores[:LABELLED], truth(files)) + of_guesses.mean()

    loss, rate = (plain_loss, 1e-3) if way == "timm" else (fixmatch_loss, 3e-3)
    scored, count = [file for file in sample if file not in labels], 0
    average = AveragedModel(network, multi_avg_fn=get_ema_multi_avg_fn(TAU), use_buffers=True).eval()
    for file in labelled if way == "timm" else [*labelled, *others]:
        views.read(file)
    with freed_memory_kept():
        for step in steps(network, rate, seconds):
            step(loss())
            average.update_parameters(network)
            count += 1
        with torch.no_grad():
            batches = (
                views.batch(views.plain, scored[at : at + BATCH]) for at in range(0, len(scored), BATCH)
            )
            predicted = torch.cat([average(batch).argmax(1) for batch in batches])
    scores = accuracies([class_of(file.name) for file in scored], [classes[at] for at in predicted])
    return scores | {"on the sample": scores["accuracy"], "seconds": seconds, "steps": count}


def table_of(sides: dict[str, Row]) -> str:
    shares = ("accuracy", "balanced", "on the sample", "mean confidence")
    others = ("seconds", "seconds of classify", "GB of memory", "MB of the ONNX file")
    lines = [["", "processors", *shares, *others, "delivered"]]
    for name, side in sides.items():
        figures = [f"{100 * side[key]:.1f}" if key in side else "" for key in shares]
        figures += [f"{side[key]:.1f}" if key in side else "" for key in others]
        lines.append([name, side["processors"], *figures, side.get("delivered", "")])
    return harness.markdown(lines)


def compare(given: argparse.Namespace, flags: list[str], sample: list[Path]) -> None:
    """Label the folder unless that is done, and run the ways that are missing."""
    work, seconds = given.work, 60 * given.minutes
    if not (work / "labels.csv").exists():
        with labelling(work, flags) as page:
            page.answer(given.labels, given.pause)
            while page.state_after(1)["task"] == "Adapting the encoder":
                pass
    if (count := len(rows_of(work / "labels.csv"))) != given.labels:
        sys.exit(f"{work / 'labels.csv'} has {count} labels, not {given.labels}")
    runs = {way: partial(rival, way, work, seconds, sample) for way in given.trained if way != "finetune"}
    for seed in range(given.seeds) if "finetune" in given.trained else ():
        runs[f"finetune, seed {seed}"] = partial(finetuned, work, seconds, seed, sample)
    stored = work / "trained.json"
    sides = json.loads(stored.read_bytes()) if stored.exists() else {}
    for name, run in runs.items():
        if name not in sides:
            sides[name] = run() | {"processors": harness.processors()}
            write_text(stored, json.dumps(sides))
    title = f"# {given.folder.name}: training with {given.labels} labels from the page"
    print(
        page := f"{title}\n\n{harness.machine('torch', 'timm')}.\n\n{table_of(dict(sorted(sides.items())))}"
    )
    if given.write:
        harness.save(f"whole_folder_trained_{given.folder.name}", page, sides)
