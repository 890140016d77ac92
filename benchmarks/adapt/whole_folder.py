"""From a folder to its classes: the real command, beside frozen networks with logistic regression.

FOLDER has a subfolder for each class. The images are copied into one folder, and `stopgrad label` is started
on it. The true labels answer through the page's routes, and then press the button for classes.csv. The frozen
networks get as many labels: of random images, or of those nearest to the centres of k-means.

Accuracy is that of the images without a label. T is the time of frozen DINOv2 with random labels. The
command's time includes its start and the pauses for answers. The frozen networks' time includes neither.
"""

import csv
import json
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

import numpy as np
import psutil
import timm
import torch
from PIL import Image
from sklearn.cluster import KMeans
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import accuracy_score, balanced_accuracy_score
from sklearn.preprocessing import scale

from benchmarks import harness
from benchmarks.adapt.rivals import DINO, RESNET
from stopgrad.data.sources.decoding.decode import SUFFIXES

Encode = Callable[[list[Image.Image]], torch.Tensor]
Row = dict[str, Any]
DRAWS = 5


def flattened(folder: Path, flat: Path, limit: int | None) -> list[Path]:
    """Copy random images into one folder, as CLASS--NAME."""
    files = [file for file in sorted(folder.glob("[!.]*/[!.]*")) if file.suffix.lower() in SUFFIXES]
    random.Random(0).shuffle(files)
    flat.mkdir(parents=True)
    return [Path(shutil.copy(file, flat / f"{file.parent.name}--{file.name}")) for file in files[:limit]]


def class_of(name: str) -> str:
    return name.partition("--")[0]


def accuracies(truth: Any, predicted: Any) -> Row:
    return {
        "accuracy": accuracy_score(truth, predicted),
        "balanced": balanced_accuracy_score(truth, predicted),
    }


def dino() -> Encode:
    from transformers import AutoImageProcessor, AutoModel

    network, prepare = AutoModel.from_pretrained(DINO).eval(), AutoImageProcessor.from_pretrained(DINO)
    return lambda images: network(**prepare(images, return_tensors="pt")).pooler_output


def resnet() -> Encode:
    network = timm.create_model(f"hf_hub:{RESNET}", pretrained=True, num_classes=0).eval()
    prepare = timm.data.create_transform(**timm.data.resolve_model_data_config(network))
    network.to(memory_format=torch.channels_last)
    return lambda images: network(torch.stack([prepare(image) for image in images]))


@torch.no_grad()
def embedded(encode: Encode, files: list[Path]) -> np.ndarray:
    batches = (
        [Image.open(file).convert("RGB") for file in files[i : i + 8]] for i in range(0, len(files), 8)
    )
    return torch.cat([encode(batch).clone() for batch in batches]).numpy()


def frozen(name: str, encode: Encode, files: list[Path], labels: int) -> Iterator[tuple[str, Row]]:
    """Yield the mean of `DRAWS` for each way to choose labels."""
    began, truth = time.monotonic(), np.array([class_of(file.name) for file in files])
    vectors = scale(embedded(encode, files).astype(float))
    embedding = time.monotonic() - began
    ways = {
        "random": lambda seed: np.random.default_rng(seed).permutation(len(files))[:labels],
        "k-means": lambda seed: KMeans(labels, random_state=seed).fit_transform(vectors).argmin(0),
    }
    for way, choose in ways.items():
        draws = []
        for seed in range(DRAWS):
            began = time.monotonic()
            asked = np.isin(np.arange(len(files)), choose(seed))
            model = LogisticRegression(max_iter=1000).fit(vectors[asked], truth[asked])
            scores = accuracies(truth[~asked], model.predict(vectors[~asked]))
            draws.append(scores | {"seconds": embedding + time.monotonic() - began})
        yield f"frozen {name}, {way} labels", {key: np.mean([one[key] for one in draws]) for key in draws[0]}


class Page:
    """A client of the labelling page. It notes the most memory that it sees the command use."""

    def __init__(self, process: psutil.Popen) -> None:
        if not (line := process.stdout.readline()):
            sys.exit("stopgrad label has ended without a page")
        self.process, self.address, self.memory = process, json.loads(line)["address"], 0
        self.headers, self.opener = {"content-type": "application/json"}, build_opener(ProxyHandler({}))
        self.headers["x-table"] = self.ask("summary")["table"]

    def ask(self, route: str, body: object = None) -> Any:
        """Get a route, or post a body to it."""
        content = None if body is None else json.dumps(body).encode()
        with self.opener.open(Request(f"{self.address}/api/label/{route}", content, self.headers)) as reply:
            return json.load(reply) if reply.headers.get_content_subtype() == "json" else reply.read()

    def state_after(self, seconds: float) -> Row:
        """Wait, and return the progress; exit if the background work has failed."""
        time.sleep(seconds)
        with suppress(psutil.NoSuchProcess):
            family = [self.process, *self.process.children(recursive=True)]
            self.memory = max(self.memory, sum(one.memory_info().rss for one in family))
        if (state := self.ask("progress"))["failure"]:
            sys.exit(state["failure"])
        return state


@contextmanager
def labelling(work: Path, flags: list[str]) -> Iterator[Page]:
    words = [
        "label",
        "photos",
        "--out",
        "run",
        "--labels",
        "labels.csv",
        "--port",
        "0",
        "--no-browser",
        "--json",
    ]
    command = [sys.executable, "-m", "stopgrad", *words, *flags]
    with psutil.Popen(command, cwd=work, stdout=subprocess.PIPE) as process:
        try:
            yield Page(process)
        finally:
            process.terminate()


def ours(work: Path, labels: int, pause: float, flags: list[str]) -> Row:
    began, shown, waits = time.monotonic(), [], []
    with labelling(work, flags) as page:

        def timed(route: str, body: object = None) -> Any:
            asked = time.monotonic()
            reply = page.ask(route, body)
            waits.append(time.monotonic() - asked)
            return reply

        while len(shown) < labels:
            for offer in timed("next")[: labels - len(shown)]:
                page.ask(f"image?{urlencode({'id': offer['id']})}")
                shown.append(time.monotonic() - began)
                page.state_after(pause)
                timed("labels", [offer | {"label": class_of(offer["id"])}])
            timed("summary")
        page.ask("classify", {})
        while not page.state_after(1)["classified"]:
            pass
        seconds = time.monotonic() - began
    with (work / "classes.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = [row for row in csv.DictReader(file) if not row["label"]]
    files = {file.stat().st_ino: file.stat().st_size for file in (work / "run").rglob("*")}
    details = {
        "seconds to the first image": shown[0],
        "seconds of an answer, 90th percentile": np.quantile(waits, 0.9),
        "% decided by the cheap encoder": 100 * np.mean([row.get("decided_by") == "cheap" for row in rows]),
        "mean confidence in %": 100 * np.mean([float(row["confidence"]) for row in rows]),
        "GB of memory": page.memory / 1e9,
        "MB of the run, with its vectors": sum(files.values()) / 1e6,
    }
    scores = accuracies([class_of(row["id"]) for row in rows], [row["class"] for row in rows])
    return scores | {"seconds": seconds, "details": details}


def tables(sides: dict[str, Row]) -> str:
    unit = sides["frozen DINOv2, random labels"]["seconds"]
    lines = [["", "seconds", "T", "accuracy", "balanced"]]
    for name, side in sides.items():
        scores = [f"{100 * side[key]:.1f}" for key in ("accuracy", "balanced")]
        lines.append([name, f"{side['seconds']:.0f}", f"{side['seconds'] / unit:.2f}", *scores])
    details = [[name, f"{value:.2f}"] for name, value in sides["stopgrad"]["details"].items()]
    return f"{harness.markdown(lines)}\n{harness.markdown([['stopgrad', ''], *details])}"


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("work", type=Path, help="a new folder for the copies and the run")
    parser.add_argument("--images", type=int, help="use only so many")
    parser.add_argument("--labels", type=int, default=100)
    parser.add_argument("--pause", type=float, default=3, help="seconds that a person takes for a label")
    parser.add_argument("--time", help="passed on to stopgrad label")
    parser.add_argument("--weights", help="likewise")
    given = parser.parse_args()
    files = flattened(given.folder, given.work / "photos", given.images)
    if len(files) < 2 * given.labels:
        parser.error(f"{len(files)} images in subfolders are too few for {given.labels} labels")
    sides = {}
    for name, load in (("DINOv2", dino), ("ResNet-18", resnet)):  # first, so that no download is timed
        sides.update(frozen(name, load(), files, given.labels))
    flags = [f"--{name}={value}" for name in ("time", "weights") if (value := getattr(given, name))]
    sides["stopgrad"] = ours(given.work, given.labels, given.pause, flags)
    title = f"# {given.folder.name}: {len(files):,} images, {given.labels} labels"
    about = " ".join([f"{harness.machine('torch', 'timm')}. {given.pause:g} seconds a label.", *flags])
    print(page := f"{title}\n\n{about}\n\n{tables(sides)}")
    if given.write:
        harness.save(f"whole_folder_{given.folder.name}", page, sides)


if __name__ == "__main__":
    main()
