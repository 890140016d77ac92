"""What bfloat16 and the fast kernels gain in speed, and what they cost in accuracy.

Each FOLDER has a subfolder for each class. Two default runs are adapted to it without labels, and kept in
--work: one in float32, and one in bfloat16. The accuracy is that of 100 random labels, on the other images.

--speed instead times the first folder's encoder in turns with frozen DINOv2, in processor seconds and with
decoding. To imitate an older CPU for all libraries, set ONEDNN_MAX_CPU_ISA=AVX2, ATEN_CPU_CAPABILITY=avx2 and
MKL_ENABLE_INSTRUCTIONS=AVX2.
"""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

import numpy as np
import torch
from PIL import Image
from torch import Tensor

import stopgrad as sg
from benchmarks import harness
from benchmarks.adapt.rivals import DINO
from stopgrad.config.machine import frozen_precision
from stopgrad.evaluation.published import Published
from stopgrad.networks.adapted import set_precision
from stopgrad.runs.memory import freed_memory_kept

LABELS, DRAWS = 100, 20
TIMED, BATCH, ROUNDS = 24, 8, 3
CPU = torch.device("cpu")


def adapted(folder: Path, work: Path, precision: str) -> Path:
    run = work / f"{folder.name}-{precision}"
    if not (run / "summary.json").exists():
        unlabelled = {"name": str(folder), "layout": "flat"}
        sg.adapt(unlabelled, run, precision=precision, brief=True, resume=True, quiet=True)
    return run


def accuracy(folder: Path, work: Path) -> list[object]:
    exact, half = (adapted(folder, work, precision) for precision in ("fp32", "bf16"))
    full, rounded, moved = (
        sg.embed(run, work / f"{run.name}-{precision}.npz", part="all", precision=precision, quiet=True)
        for run, precision in ((exact, "fp32"), (half, "bf16"), (half, "fp32"))
    )
    truth, shares = np.array([Path(name).parent.name for name in full.ids]), []
    for seed in range(DRAWS):
        known, others = np.split(np.random.default_rng(seed).permutation(len(truth)), [LABELS])
        labels = np.full(len(truth), None)
        labels[known] = truth[known]
        first, second = (sg.Classifier().fit(one.vectors, labels) for one in (full, rounded))
        found = second.predict(rounded.vectors[others])
        right = first.predict(full.vectors[others]) == truth[others], found == truth[others]
        shares.append([*map(np.mean, right), np.mean(found == second.predict(moved.vectors[others]))])
    change = np.linalg.norm(rounded.vectors - moved.vectors, axis=1) / np.linalg.norm(moved.vectors, axis=1)
    percents = (f"{100 * share:.1f}" for share in (*np.mean(shares, axis=0), change.mean(), change.max()))
    return [folder.name, len(truth), *percents]


@torch.no_grad()
def speed(folder: Path, work: Path) -> list[list[object]]:
    from transformers import AutoImageProcessor, AutoModel

    files, run = sorted(folder.glob("*/*"))[:TIMED], adapted(folder, work, "bf16")
    network, prepare = AutoModel.from_pretrained(DINO).eval(), AutoImageProcessor.from_pretrained(DINO)
    frozen = Published.of(f"hf:{DINO}", None).frozen()

    def pixels(batch: list[Path]) -> Tensor:
        return prepare([Image.open(file).convert("RGB") for file in batch], return_tensors="pt").pixel_values

    def rival(precision: str) -> Callable[[list[Path]], object]:
        plain = frozen._replace(mean=(0.0,) * 3, std=(1.0,) * 3, precision=precision).on(CPU)
        return lambda batch: plain(pixels(batch))

    def ours(precision: str | None) -> Callable[[list[Path]], object]:
        set_precision(encoder := sg.load_encoder(run), precision)
        return lambda batch: encoder(torch.stack([encoder.transform(file) for file in batch]))

    def one_pass(side: Callable[[list[Path]], object]) -> None:
        for start in range(0, len(files), BATCH):
            side(files[start : start + BATCH])

    usual, precisions = "DINOv2 in transformers, fp32", dict.fromkeys(["fp32", frozen_precision("auto", CPU)])
    sides = {usual: lambda batch: network(pixels(batch)), "ours, PyTorch's usual kernels, fp32": ours(None)}
    for precision in precisions:
        sides |= {
            f"DINOv2, our kernels, {precision}": rival(precision),
            f"ours, {precision}": ours(precision),
        }
    with freed_memory_kept():
        passes = {name: partial(one_pass, side) for name, side in sides.items()}
        seconds = harness.in_turns(passes, ROUNDS, time.process_time)

    def against(other: str, name: str) -> str:
        return harness.spread(np.divide(seconds[other], seconds[name]).tolist())

    return [
        [name, f"{1000 * median(own) / len(files):.0f}", against(usual, name),
         against(f"DINOv2, our kernels, {name[-4:]}", name)]
        for name, own in seconds.items()
    ]  # fmt: skip


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("folders", nargs="+", type=Path, metavar="FOLDER")
    parser.add_argument("--work", type=Path, required=True, help="folder for the runs")
    parser.add_argument("--speed", action="store_true", help="measure the speed")
    given = parser.parse_args()
    if given.speed:
        name = f"precision_speed_{torch.backends.cpu.get_cpu_capability().lower()}"
        head = ["", "ms an image", "speed against transformers", "against DINOv2 with our kernels"]
        rows = speed(given.folders[0], given.work)
    else:
        name = "precision"
        head = ["", "images", "accuracy in fp32, %", "in bf16", "same class after a move to fp32, %"]
        head += ["mean change of a vector, %", "largest"]
        rows = [accuracy(folder, given.work) for folder in given.folders]
    machine = harness.machine("torch", "timm", "transformers")
    page = f"`{harness.typed(__spec__)}`\n\n{machine}\n\n{harness.markdown([head, *rows])}"
    print(page)
    if given.write:
        harness.save(name, page)


if __name__ == "__main__":
    main()
