"""Speed of `stopgrad embed`: on 12 MP JPEGs against a timm loop, and on small files against the bare network.

    python -m benchmarks.vectors.embed IMAGENETTE CIFAR --work FOLDER

The arguments are folders of JPEGs of 224 and of 32 pixels. The 12 MP files are enlarged from the first, with
noise as from a sensor. Files and runs are made once, in the folder of --work. The time of `embed` is that of
the whole call, with loading the run, checking the files and writing the parquet file.
"""

import os
import shutil
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import mean, median
from typing import Any
from unittest.mock import patch

import numpy as np
import pyarrow.parquet as pq
import timm
import torch
from PIL import Image
from torch.utils.data import DataLoader
from torchvision.datasets import ImageFolder

import stopgrad as sg
from benchmarks.harness import in_turns, machine, markdown, options, processors, save, spread

COUNTS = {"few": 24, "large": 64, "224": 256, "32": 6144}
BATCH = 32


def prepare(work: Path, photos: Path, small: Path) -> None:
    """Make the folders of `COUNTS`, and a run for each size of input."""
    random = np.random.default_rng(0)
    for name, count in COUNTS.items():
        if len(list(work.glob(f"{name}/all/*"))) == count:
            continue
        (work / name / "all").mkdir(parents=True, exist_ok=True)
        files = sorted((small if name == "32" else photos).rglob("*.[jJ][pP]*[gG]"))
        noise = random.normal(0, 6, (3000, 4000, 1)).astype(np.int16)
        for number, row in enumerate(np.resize(random.permutation(len(files)), count)):
            target = work / name / "all" / f"{number:05}.jpg"
            if name == "large":
                pixels = np.asarray(Image.open(files[row]).convert("RGB").resize((4000, 3000))) + noise
                Image.fromarray(pixels.clip(0, 255).astype(np.uint8)).save(target, quality=90)
            else:
                shutil.copy(files[row], target)
    networks: dict[int, dict[str, Any]] = {
        224: {"weights": "hf:timm/resnet18.a1_in1k"},
        64: {"weights": "hf:timm/resnet18.a1_in1k"},
        32: {"model": "convnet-s"},
    }
    for size, network in networks.items():
        if not (run := work / f"run-{size}").joinpath("summary.json").exists():
            sg.pretrain(
                work / "few", "simsiam", run, epochs=1, batch_size=8, lr=1e-9, view_size=size,
                resume=True, quiet=True, **network,
            )  # fmt: skip


def embed(run: Path, images: Path, fast: bool = False) -> torch.Tensor:
    """Embed a folder that stopgrad has never seen."""
    shutil.rmtree(run / "known-vectors", ignore_errors=True)
    with tempfile.TemporaryDirectory() as place, patch.dict(os.environ, XDG_CACHE_HOME=place):
        sg.embed(run, out := Path(place, "vectors.parquet"), images, device="cpu", fast=fast, quiet=True)
        column = pq.read_table(out)["vector"].combine_chunks()
        return torch.tensor(column.flatten().to_numpy()).view(len(column), -1)


@torch.no_grad()
def timm_loop(run: Path, images: Path) -> torch.Tensor:
    """Embed a folder with timm's model and transform, and a worker for each processor."""
    model = timm.create_model(f"local-dir:{run}/exported", pretrained=True).eval()
    transform = timm.data.create_transform(**timm.data.resolve_model_data_config(model))
    loader = DataLoader(ImageFolder(images, transform), BATCH, num_workers=processors())
    return torch.cat([model(batch) for batch, _ in loader])


@torch.no_grad()
def bare(encoder: torch.nn.Module, batch: torch.Tensor, count: int) -> None:
    """Run the network on ``count`` images that are ready in memory."""
    for _ in range(count // len(batch)):
        encoder(batch)


def main() -> None:
    """Measure and print the table."""
    parser = options(__doc__)
    parser.add_argument("folders", type=Path, nargs=2)
    parser.add_argument("--work", type=Path, required=True)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--cpu-time", action="store_true", help="count CPU seconds, for a busy machine")
    given = parser.parse_args()
    threads = torch.get_num_threads()
    prepare(work := given.work, *given.folders)
    torch.set_num_threads(threads)
    clock = (lambda: sum(os.times()[:4])) if given.cpu_time else time.perf_counter
    lines = [["files, network", "program", "images a second", "ratio"]]

    def compare(title: str, count: int, sides: dict[str, Callable[[], object]]) -> None:
        seconds = in_turns(sides, given.rounds, clock)
        for name, own in seconds.items():
            ratios = [a / b for a, b in zip(next(iter(seconds.values())), own, strict=True)]
            lines.append([title, name, f"{count / median(own):,.1f}", spread(ratios)])

    ways: dict[str, Any] = {
        "timm loop": timm_loop,
        "embed": embed,
        "embed --fast-decode": partial(embed, fast=True),
    }
    vectors: dict[tuple[int, str], torch.Tensor] = {}

    def on_large(size: int, name: str) -> None:
        vectors[size, name] = ways[name](work / f"run-{size}", work / "large")

    embed(work / "run-64", work / "few")  # imports
    megabytes = mean(file.stat().st_size for file in work.glob("large/all/*")) / 1e6
    for size in (224, 64):
        title = f"12 MP ({megabytes:.1f} MB), ResNet-18 at {size} px"
        compare(title, COUNTS["large"], {name: partial(on_large, size, name) for name in ways})
    for size, network, batch in ((224, "ResNet-18", BATCH), (32, "convnet-s", 256)):
        own, count = work / f"run-{size}", COUNTS[str(size)]
        forward = partial(bare, sg.load_encoder(own), torch.rand(batch, 3, size, size))
        forward(batch)
        compare(
            f"{size} px, {network}", count,
            {"bare network": partial(forward, count), "embed": partial(embed, own, work / str(size))},
        )  # fmt: skip
    page = f"# Speed of embed\n\n{machine('torch', 'timm', 'pillow')}\n\n{markdown(lines)}\n"
    page += f"{'CPU' if given.cpu_time else 'Wall'} time, median (least..most) of {given.rounds} rounds.\n"
    for size, name in (key for key in vectors if key[1] != "timm loop"):
        cosines = torch.cosine_similarity(vectors[size, name], vectors[size, "timm loop"]).tolist()
        page += f"Cosine of `{name}` with the timm loop at {size} px: {spread(cosines, '.4f')}.\n"
    print(page)
    if given.write:
        save("embed", page)


if __name__ == "__main__":
    main()
