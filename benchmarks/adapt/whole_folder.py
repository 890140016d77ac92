"""From a folder to its classes: the real command, beside frozen networks with logistic regression.

FOLDER has a subfolder for each class. The images are copied into one folder, and `stopgrad label` is started
on it. The true labels answer through the page's routes, and then press the button for classes.csv. The frozen
networks get as many labels: of random images, or of those nearest to the centres of k-means.

Accuracy is that of the images without a label. T is the time of frozen DINOv2 with random labels. The
command's time includes its start and the pauses for answers. The frozen networks' time includes neither.

With --sample, the frozen networks see only so many random images, and their time to embed is scaled to the
folder. Their rows are printed and saved in WORK/results.json before the command starts.

With --trained, the page's labels go to `stopgrad finetune` and to its rivals instead; see `trained`.
"""

import csv
import json
import random
import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import numpy as np
import timm
import torch
from PIL import Image
from sklearn.cluster import KMeans
from sklearn.linear_model import LogisticRegression
from sklearn.preprocessing import scale

from benchmarks import harness
from benchmarks.adapt import trained
from benchmarks.adapt.page import Page, Row, accuracies, class_of, labelling
from benchmarks.adapt.rivals import DINO, RESNET
from stopgrad._utils.files import write_text
from stopgrad.data.decoding.decode import SUFFIXES

Encode = Callable[[list[Image.Image]], torch.Tensor]
DRAWS = 5


def flattened(folder: Path, flat: Path, limit: int | None) -> list[Path]:
    """Copy random images into one folder, as CLASS--NAME."""
    files = [file for file in sorted(folder.glob("[!.]*/[!.]*")) if file.suffix.lower() in SUFFIXES]
    random.Random(0).shuffle(files)
    copies = [flat / f"{file.parent.name}--{file.name}" for file in files[:limit]]
    flat.mkdir(parents=True, exist_ok=True)
    for file, copy in zip(files, copies, strict=False):
        if not copy.exists():
            shutil.copy(file, copy)
    return copies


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


def frozen(
    name: str, encode: Encode, files: list[Path], labels: int, total: int
) -> Iterator[tuple[str, Row]]:
    """Yield the mean of `DRAWS` for each way to choose labels. The time is that for ``total`` images."""
    embedded(encode, files[:8])  # the slow first pass must not be scaled
    began, truth = time.monotonic(), np.array([class_of(file.name) for file in files])
    vectors = scale(embedded(encode, files).astype(float))
    embedding = (time.monotonic() - began) * total / len(files)
    sample = len(files) if len(files) < total else None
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
        means = {key: np.mean([one[key] for one in draws]) for key in draws[0]}
        yield f"frozen {name}, {way} labels", means | {"sample": sample}


def intervals(printed: Row, rows: list[Row], accuracy: float) -> list[Row]:
    """Return each printed estimate beside its true value. ``rows`` are all those of classes.csv."""
    shares = {one["name"]: one["share"] for one in printed["classes"]}
    sizes = Counter(class_of(row["id"]) for row in rows)
    found = [{"name": "accuracy", "printed": printed["accuracy"], "true": accuracy}]
    for name, size in sorted(sizes.items()):
        found.append({"name": f"share of {name}", "printed": shares.get(name), "true": size / len(rows)})
    return found


def slowest_summary(page: Page, answer: Row) -> float:
    """Return the seconds for the figures once all is computed. An answer is taken back and given again."""
    while page.state_after(1)["busy"]:
        pass
    page.ask("labels", [answer | {"label": "", "asked": "", "before": answer["label"]}])
    page.ask("labels", [answer])
    began = time.monotonic()
    page.ask("summary")
    return time.monotonic() - began


def ours(work: Path, labels: int, pause: float, flags: list[str], sample: set[str]) -> Row:
    began = time.monotonic()
    with labelling(work, flags) as page:
        answer = page.answer(labels, pause)
        page.ask("classify", {})
        while not (printed := page.state_after(1)["classified"]):
            pass
        seconds, steps = time.monotonic() - began, dict(page.steps)
        at_the_end = slowest_summary(page, answer)
    with (work / "classes.csv").open(encoding="utf-8-sig", newline="") as file:
        table = list(csv.DictReader(file))
    rows = [row for row in table if not row["label"]]
    right = [row["class"] == class_of(row["id"]) for row in rows if row["id"] in sample]
    files = {file.stat().st_ino: file.stat().st_size for file in (work / "run").rglob("*")}
    details = {
        "seconds to the first image": page.shown[0] - began,
        "seconds of an answer, 90th percentile": np.quantile(page.waits, 0.9),
        "seconds to update the figures, 90th percentile": np.quantile(page.summaries, 0.9),
        "the same, once, with all vectors": at_the_end,
        "% decided by the cheap encoder": 100 * np.mean([row.get("decided_by") == "cheap" for row in rows]),
        "mean confidence in %": 100 * np.mean([float(row["confidence"]) for row in rows]),
        "accuracy in % on the frozen networks' images": 100 * np.mean(right),
        "GB of memory, in all its processes": page.memory / 1e9,
        "MB of the run, with its vectors": sum(files.values()) / 1e6,
    }
    scores = accuracies([class_of(row["id"]) for row in rows], [row["class"] for row in rows])
    checked = intervals(printed, table, scores["accuracy"])
    return scores | {"seconds": seconds, "details": details, "steps": steps, "intervals": checked}


def comparison(sides: dict[str, Row]) -> str:
    lines = [["", "seconds", "T", "accuracy", "balanced", "measured on"]]
    for name, side in sides.items():
        scores = [f"{100 * side[key]:.1f}" for key in ("accuracy", "balanced")]
        images = f"{side['sample']:,} random images; time scaled" if side.get("sample") else "all images"
        lines.append([name, *seconds_and_t(side["seconds"], sides), *scores, images])
    return harness.markdown(lines)


def seconds_and_t(seconds: float, sides: dict[str, Row]) -> list[str]:
    return [f"{seconds:.0f}", f"{seconds / sides['frozen DINOv2, random labels']['seconds']:.2f}"]


def interval_line(name: str, printed: Row | None, true: float) -> list[str]:
    if printed is None:
        return [name, "none", f"{100 * true:.1f}", ""]
    low, high = printed["low"], printed["high"]
    text = f"{100 * printed['value']:.1f} ({100 * low:.1f} to {100 * high:.1f})"
    return [name, text, f"{100 * true:.1f}", "yes" if low <= true <= high else "no"]


def tables(sides: dict[str, Row]) -> str:
    own = sides["stopgrad"]
    details = [[name, f"{value:.2f}"] for name, value in own["details"].items()]
    steps = [[name, *seconds_and_t(seconds, sides)] for name, seconds in own["steps"].items()]
    checked = [interval_line(**one) for one in own["intervals"]]
    parts = (
        [["stopgrad", ""], *details],
        [["step, as the page shows it", "seconds", "T"], *steps],
        [["in %", "printed", "true", "within the interval"], *checked],
    )
    return "\n".join([comparison(sides), *map(harness.markdown, parts)])


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("work", type=Path, help="a new folder for the copies and the run")
    parser.add_argument("--images", type=int, help="use only so many")
    parser.add_argument("--sample", type=int, help="run the frozen networks on only so many")
    parser.add_argument("--rivals", type=Path, help="take their rows from the results.json of an earlier try")
    parser.add_argument("--labels", type=int, default=100)
    parser.add_argument("--pause", type=float, default=3, help="seconds that a person takes for a label")
    parser.add_argument("--time", help="passed on to stopgrad label")
    parser.add_argument("--weights", help="likewise")
    parser.add_argument("--trained", nargs="+", choices=trained.WAYS, help="ways that train a network")
    parser.add_argument("--minutes", type=float, default=8, help="the time of each of these")
    parser.add_argument("--seeds", type=int, default=1, help="runs of finetune")
    given = parser.parse_args()
    if given.trained is None and (given.work / "run").exists():
        parser.error(f"{given.work} has a run; only --trained goes on with one")
    files = flattened(given.folder, given.work / "photos", given.images)
    sample = files[: given.sample]
    if len(sample) < 2 * given.labels:
        parser.error(f"{len(sample)} images in subfolders are too few for {given.labels} labels")
    flags = [f"--{name}={value}" for name in ("time", "weights") if (value := getattr(given, name))]
    if given.trained:
        return trained.compare(given, flags, sample)
    sides, task = {}, [given.folder.name, len(files), len(sample), given.labels]

    def keep() -> None:
        write_text(given.work / "results.json", json.dumps({"task": task, "sides": sides}))

    if given.rivals is None:
        for name, load in (("DINOv2", dino), ("ResNet-18", resnet)):  # first, so that no download is timed
            sides.update(frozen(name, load(), sample, given.labels, len(files)))
    elif (earlier := json.loads(given.rivals.read_bytes()))["task"] == task:
        sides = {name: side for name, side in earlier["sides"].items() if name != "stopgrad"}
    else:
        parser.error(f"{given.rivals} is for other images or another number of labels")
    keep()
    print(comparison(sides), flush=True)
    sides["stopgrad"] = ours(given.work, given.labels, given.pause, flags, {file.name for file in sample})
    keep()
    title = f"# {given.folder.name}: {len(files):,} images, {given.labels} labels"
    about = " ".join([f"{harness.machine('torch', 'timm')}. {given.pause:g} seconds a label.", *flags])
    if given.rivals is not None:
        about += " The frozen networks were timed in an earlier run."
    print(page := f"{title}\n\n{about}\n\n{tables(sides)}")
    if given.write:
        harness.save(f"whole_folder_{given.folder.name}", page, sides)


if __name__ == "__main__":
    main()
