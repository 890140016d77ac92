"""`make demo`: train and adapt on real images, see what collapses, and compare on held-out images.

    python -m stopgrad.lab.demo [--data FOLDER] [--out runs/demo]

The rows of the table are raw pixels, the untrained encoder, DirectPred, SimSiam without a predictor (which
collapses), supervised training if there are labels, and `adapt`. Only supervised training sees labels.
The adapted run then classifies a folder of digits from a few labels.
Each core works on one run at a time.
"""

import argparse
import itertools
import math
import multiprocessing
import os
import shutil
import signal
import sys
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from stopgrad._utils.shell import escape_unprintable, quote
from stopgrad.errors import UsageError

DIGITS, ADAPT = "digits", "adapt"
ARMS = {
    "directpred": "DirectPred",
    "simsiam-np": "SimSiam without predictor",
    "supervised": "supervised",
    ADAPT: ADAPT,
}
ACCURACIES = {"knn": "kNN", "linear_probe": "linear probe", "linear_probe_20": "20 labels"}
SECONDS = 120
"""Time limit of each training on a folder. It is doubled if no run fits into it."""
OF_FOLDER, OF_DIGITS = 400, 1000
"""Numbers of images for `adapt`. With a time limit, its result would depend on how busy the machine is."""
FOR_DIGITS = ({"weights": "hf:timm/resnet18.a1_in1k", "size": 96}, {"weights": "patches", "size": 32})
"""The quicker two of the default sources, at small sizes."""
Row = dict[str, Any]


def main() -> None:
    """Run all arms, add the two controls, print the table and the reports' paths."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--data", type=Path, help="folder of your images; by default bundled digits")
    parser.add_argument("--out", type=Path, help="folder of the runs; by default one in runs/")
    given = parser.parse_args()
    try:
        _demo(given.data, given.out)
    except (UsageError, OSError) as error:
        parser.exit(2, f"stopgrad: {' '.join(str(error).split())}\n")


def _demo(images: Path | None, out: Path | None) -> None:
    if images is not None and not (images := images.expanduser().resolve()).is_dir():
        raise UsageError(f"{images}: no such folder")
    out, data = _free_folder(images, out), f"{DIGITS}:" if images is None else str(images)
    print(f"Learning from {images or '4096 handwritten digits at random pose'} ...", file=sys.stderr)
    # one thread per run: at this size, a second run in parallel helps more than a second thread
    os.environ["OMP_NUM_THREADS"] = "1"
    with _processes(min(len(ARMS), os.cpu_count() or 1)) as pool:
        train, test, labelled = pool.submit(_counts, images).result()
        arms = [arm for arm in ARMS if labelled or arm != "supervised"]
        limits = [None if images is None or arm == ADAPT else SECONDS for arm in arms]
        results = dict(zip(arms, pool.map(partial(_run, data, out), arms, limits), strict=True))
    rows = {
        "raw pixels": raw_pixels() if images is None else results["directpred"]["raw_pixels"],
        "untrained encoder": results["directpred"]["untrained"],
        **{_name(out / arm, train, test): result for arm, result in results.items()},
    }
    _print_table(rows, test, labelled)
    for note in (*results[ADAPT]["adapted"]["notes"], *(results[ADAPT]["read"] or {}).get("notes", ())):
        print(note)
    print("", *results[ADAPT]["to_classes"], "", sep="\n")
    if not labelled:
        print("Accuracy needs a subfolder for each class. Compare the nearest neighbours in the reports.")
    for arm in ("directpred", ADAPT):
        print(f"report  {out / arm / 'report.html'}")


def _free_folder(images: Path | None, out: Path | None) -> Path:
    """Return the folder for the runs. Only a demo on digits deletes anything: the runs of an earlier one."""
    if out is None and images is not None:
        names = (f"demo-{images.name}-{number}" for number in itertools.count(1))
        return next(Path("runs", name) for name in names if not os.path.lexists(Path("runs", name)))
    out = out or Path("runs/demo")
    taken = [out / arm for arm in ARMS if (out / arm).exists() and any((out / arm).iterdir())]
    for folder in taken:
        if images is not None or not _is_of_digits(folder):
            raise UsageError(f"{folder}: exists already; move it, or choose another --out")
    for folder in taken:
        shutil.rmtree(folder)
    return out


def _is_of_digits(folder: Path) -> bool:
    from stopgrad.stored.run import Run, RunFolder

    settings = Run(folder).settings if RunFolder(folder).is_run() else {}
    return (settings.get("method"), settings.get("data", {}).get("name")) == (folder.name, DIGITS)


def raw_pixels() -> dict[str, Any]:
    """Return the same measures for the raw pixels of the digits, the weakest control."""
    import torch

    from stopgrad import diagnostics
    from stopgrad.config.schema import EvaluationSettings
    from stopgrad.data.sources import DataSettings, load_dataset
    from stopgrad.evaluation.probes import Probed, figures_of

    dataset, own = load_dataset(DataSettings()), EvaluationSettings()
    fit, val, test = (
        torch.stack([part[i] for i in range(len(part))]).flatten(1).float() / 255
        for part in (dataset.probe, dataset.val, dataset.test)
    )
    return {
        **figures_of([Probed.of((fit, val, test), dataset, own)], dataset, own, "cpu")[0],
        "std": float(diagnostics.embedding_std(test)),
        "effective_rank": float(diagnostics.effective_rank(test)),
    }


@contextmanager
def _processes(count: int) -> Iterator[ProcessPoolExecutor]:
    """Yield a pool of ``count`` processes. On an error they are killed, and waiting trainings do not start.

    From then on SIGTERM acts like Ctrl-C: both end the program without a traceback.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ProcessPoolExecutor(count) as pool:
        try:
            yield pool
        except BaseException as error:
            for child in multiprocessing.active_children():
                child.kill()
            if isinstance(error, KeyboardInterrupt):
                sys.exit(128 + signal.SIGINT)
            raise


def _counts(images: Path | None) -> tuple[int, int, bool]:
    """Return the numbers of training and of test images, and whether they have labels."""
    from stopgrad.data.sources import DataSettings, listed_once, load_dataset

    with listed_once():
        dataset = load_dataset(DataSettings(name=str(images or DIGITS)), in_memory=False)
    return len(dataset.train), len(dataset.test), dataset.classes is not None


def _run(data: str, out: Path, arm: str, seconds: float | None) -> Row:
    from stopgrad import jobs

    if arm == ADAPT:
        return _adapt(data, out / arm)
    try:
        return jobs.pretrain(data, arm, out / arm, time=seconds, quiet=arm != "directpred")
    except UsageError as error:
        if seconds is None or not str(error).startswith("--time "):
            raise
        print(f"{arm} needs more than {seconds:g} seconds here; trying twice as many", file=sys.stderr)
        return _run(data, out, arm, 2 * seconds)


def _adapt(data: str, run: Path) -> Row:
    """Return the summary of `adapt`, with the lines ``to_classes`` about the steps after it."""
    from stopgrad import jobs
    from stopgrad.lab._demo_classes import classify_digits
    from stopgrad.networks.hub import Unreachable

    adapt = partial(jobs.adapt, data, run, views=1, choose_by="rule")
    if data != f"{DIGITS}:":
        summary = adapt(images=OF_FOLDER)
        return {**summary, "to_classes": [f"From images to classes: stopgrad label {quote(str(run))}"]}
    try:
        summary = adapt(images=OF_DIGITS, sources=FOR_DIGITS, quiet=True)
    except Unreachable:
        summary = adapt(images=OF_DIGITS, sources=FOR_DIGITS[1:], quiet=True)
    return {**summary, "to_classes": classify_digits(run)}


def _name(folder: Path, train: int, test: int) -> str:
    """Return the name of a run's row. It says if the run had no pretrained network, or not all images."""
    from stopgrad.stored.run import Run

    run = Run(folder)
    lines, adapted = [ARMS[folder.name]], run.summary.get("adapted", {})
    if [source["weights"] for source in run.settings.get("sources", ())] == ["patches"]:
        lines.append("no pretrained network")
    if (used := run.settings.get("images") or run.settings["data"].get("limit") or train) < train:
        lines.append(f"saw {used:,} of {train:,} images")
    if 0 < adapted.get("labelled_images", 0) < min(used, train):
        lines.append(f"probes on {adapted['labelled_images']:,} labels")
    if adapted.get("test_images", test) < test:
        lines.append(f"tested on {adapted['test_images']:,}")
    return "\n  ".join(lines)


def _print_table(rows: dict[str, Row | None], test: int, labelled: bool) -> None:
    from rich.box import SIMPLE
    from rich.console import Console
    from rich.table import Table

    def cell(value: float | None, form: str) -> str:
        return "-" if value is None or math.isnan(value) else format(value, form).replace("%", " %")

    scores = ACCURACIES if labelled else {}
    table = Table(
        f"on {test:,} held-out images", *scores.values(), "std", "effective rank", "verdict", box=SIMPLE
    )
    for name, row in rows.items():
        if row:
            figures = [cell(row.get(key), ".1%") for key in scores]
            measures = [cell(row.get("std"), ".2f"), cell(row.get("effective_rank"), ".1f")]
            table.add_row(name, *figures, *measures, row.get("verdict", ""))
    Console(width=110).print(table)


if __name__ == "__main__":
    escape_unprintable()
    main()
