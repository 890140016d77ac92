"""The main tasks of the package as Python functions. The command line calls the same functions.

Those that make a run are here. Those that use one are in ``vectors.py`` and ``encoders.py``.
"""

import logging
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from torch import nn

from stopgrad.adaptation import pipeline as adaptation
from stopgrad.adaptation import refit as refitting
from stopgrad.adaptation.request import Names, settings_for, sources_of
from stopgrad.config import flags
from stopgrad.config.inspection import inspect
from stopgrad.config.parse import merge
from stopgrad.config.resolve import resolve
from stopgrad.config.schema import RunSettings
from stopgrad.data.sources import (
    listed_once,
)
from stopgrad.data.sources.tiles.scan import scans_limited
from stopgrad.embedding.images import PartName
from stopgrad.errors import MissingExtra, UsageError, local_output
from stopgrad.jobs.arguments import Data, Temporary, changes_of, data_settings, job
from stopgrad.jobs.encoders import export, load_encoder
from stopgrad.jobs.vectors import all_images as all_images
from stopgrad.jobs.vectors import embed, probe
from stopgrad.networks._given import MODULE
from stopgrad.progress import display, phase
from stopgrad.record.in_memory import LabelsLike
from stopgrad.report.notebook import PlanSummary, Summary
from stopgrad.resize import Fit
from stopgrad.run import Run, RunFolder
from stopgrad.runs.loading import Layer, load_run
from stopgrad.runs.processes import restartable
from stopgrad.runs.time_limit import seconds_of
from stopgrad.shell import WINDOWS
from stopgrad.training import pretrain as training
from stopgrad.training.given import given_settings

__all__ = [
    "Data",
    "Layer",
    "PartName",
    "adapt",
    "embed",
    "export",
    "load_encoder",
    "pretrain",
    "probe",
    "refit",
]

log = logging.getLogger(__name__)


@job(labels=True)
def adapt(
    data: Data = None,
    out: str | Path | None = None,
    *,
    labels: Any = None,
    tile: int | None = None,
    batch: str | int | None = None,
    time: str | float | None = None,
    weights: Names = None,
    model: Names = None,
    ignore: str | Sequence[str] | None = None,
    seed: int | None = None,
    data_dir: str | Path | None = None,
    device: flags.Device | None = None,
    config: str | Path | None = None,
    resume: bool = False,
    plan: bool = False,
    quiet: bool = False,
    **settings: Any,
) -> dict[str, Any]:
    """Fit pretrained networks to images by solving for a linear head; evaluate, export, and report.

    Labels are not needed. If there are any, those of the training images choose and improve the head.

    Args:
        data: a folder of images, images in Python (see `Images`), the name of a data set, or a mapping with
            the fields of `DataSettings`.
        out: run folder; by default a new one in ``runs/``.
        labels: a table of file names and labels, and perhaps splits and groups. It may leave images out.
            Give a file, a DataFrame or a mapping; for images in Python also one label for each.
        tile: cut large scenes into tiles of this many pixels, and use these as the images.
        batch: the column, or the level of subfolders from 1 on, that names labs or plates to compare.
        time: time limit for everything but downloads: "90s", "5m" or a number of seconds. Image sizes and the
            numbers of images and views are chosen to fit. A resumed run keeps them.
        weights: one or several sources of features, the main one first: weights as for `pretrain`, or
            "patches". By default DINOv2-small and ResNet-18 from Hugging Face, and the patch features.
        model: the networks of those weights that do not name theirs, in their order.
        ignore: what does not matter in the images: any of "rotation", "flip", "colour", "tint", "brightness",
            "blur" and "scale", or "none". By default, rotation and flip are guessed from the images.
        seed: random seed of the views.
        data_dir: folder with the archive or the shards of a named data set.
        device: "auto", "cpu", "cuda" or "mps".
        config: YAML file of settings, such as an adapted run's ``config.yaml``; other arguments override it.
        resume: whether to continue the stopped run in ``out``, or start one if there is none.
        plan: whether to only return what would be downloaded and done, and how long it would take.
        quiet: whether to hide the progress.
        settings: any other field of `AdaptSettings`, such as ``fast=True``, ``fit="pad"`` or ``width=64``.

    Returns:
        The summary, as written to ``summary.json``, or the plan.

    Raises:
        UsageError: for bad input; the message is one line.
        PeerLost: if another process of the run has ended; the run can be resumed.

    Examples:
        >>> summary = sg.adapt("photos", "runs/first", time="5m")  # doctest: +SKIP
        >>> summary["knn"]  # the accuracy, if the subfolders are classes  # doctest: +SKIP
    """
    if str(model).startswith(MODULE):
        raise UsageError("adapt: model takes names of networks; train your own module with sg.pretrain")
    changes = changes_of({**locals(), "weights": None, "model": None}, settings)
    if batch is not None:
        changes["data"] = {**changes.get("data", {}), "batch": batch}
    if sources := sources_of(weights, model):
        changes["sources"] = sources
    local_output(out)
    resume, seconds = _resumes(resume, out), None if time is None else seconds_of(time)
    file, place = (None if path is None else Path(path) for path in (config, out))
    given = settings_for(changes, file, None if plan and not resume else place, resume)
    with display(not quiet), listed_once(), scans_limited(seconds, plan):
        if plan:
            return PlanSummary(adaptation.plan(given, seconds))
        folder = RunFolder(place or _new_folder(given.data.name, given.method, given.seed))
        temporary = isinstance(out, Temporary)
        summary = adaptation.run(given, folder, seconds, temporary)
        if summary and not temporary:
            with phase("Writing the report"):
                _write_report(folder)
    return Summary(summary)


@job(labels=True)
def pretrain(
    data: Data = None,
    method: str | None = None,
    out: str | Path | None = None,
    *,
    labels: Any = None,
    tile: int | None = None,
    model: str | nn.Module | None = None,
    weights: str | Path | None = None,
    ignore: str | Sequence[str] | None = None,
    fit: Fit | None = None,
    epochs: int | None = None,
    time: str | float | None = None,
    batch_size: int | None = None,
    lr: float | None = None,
    seed: int | None = None,
    data_dir: str | Path | None = None,
    download: bool | None = None,
    device: flags.Device | None = None,
    precision: flags.Precision | None = None,
    compile: flags.Compile | None = None,
    recipe: str | None = None,
    on_collapse: flags.OnCollapse | None = None,
    stop_when_flat: bool | None = None,
    config: str | Path | None = None,
    resume: bool = False,
    preflight: bool = False,
    plan: bool = False,
    quiet: bool = False,
    **settings: Any,
) -> dict[str, Any]:
    """Pretrain an encoder, evaluate it, export it, and write the report.

    The arguments are the flags of `stopgrad pretrain`. Settings that you leave out are chosen to suit the
    images.

    Args:
        data: the images, as for `adapt`; "digits" by default.
        method: a name from the catalogue (`stopgrad methods`); by default the best one for these images.
        out: run folder; by default a new one in ``runs/``, named after data, method and seed.
        labels: a table of labels, as for `adapt`. They are used for evaluation only.
        tile: the size of tiles, as for `adapt`.
        model: the encoder: "resnet-s", "resnet-p", "resnet-w", "resnet-m", "resnet18", "resnet50",
            "convnet-s", or "timm/NAME". The default, "auto", suits the images and the device. Or your own
            module from images (B, C, S, S) to vectors (B, D). A copy of it is trained.
        weights: initial weights of the encoder: "pretrained" for timm's pretrained weights, the folder of a
            run, or a file or folder of weights from elsewhere. Random by default.
        ignore: what does not matter in the images, as for `adapt`. It is added to the usual views.
        fit: how images become square, in the training and later: "crop", "pad" or "squeeze".
        epochs: number of passes over all images.
        time: time limit for everything, including evaluation and report: "90s", "20m", "2h" or a number of
            seconds. The number of epochs is chosen to fit, and changes if the machine becomes slower or
            faster. A resumed run keeps its number of epochs.
        batch_size: images per training step.
        lr: the learning rate, used exactly as given.
        seed: random seed; another number gives another run.
        data_dir: folder with the archive or the shards of a named data set.
        download: whether to download that archive if it is missing.
        device: "auto", "cpu", "cuda" or "mps".
        precision: "auto", "fp32", "bf16" or "fp16".
        compile: mode of `torch.compile`: "none", "default", "reduce-overhead" or "max-autotune".
        recipe: the defaults to use: "auto", "paper", or the name of a recipe, such as "digits-smoke".
        on_collapse: what to do when the training fails: "warn", "stop" or "rescue".
        stop_when_flat: whether to end the training early once the encoder stops improving.
        config: YAML file of settings, such as another run's ``config.yaml``; the other arguments override it.
        resume: whether to continue the run in ``out`` from its last checkpoint, or start one if there is
            none. Jobs that torchrun may restart or that SLURM has requeued always resume.
        preflight: whether to check the model on the first batch before training. A fault stops the run;
            warnings are logged.
        plan: whether to only return what would be done and how long it would take.
        quiet: whether to hide the progress.
        settings: any other setting, nested: ``predictor={"eps": 0.2}``. `stopgrad settings` lists them all.

    Returns:
        The summary, as written to ``summary.json``, or the plan. Jupyter shows both as text.

    Raises:
        UsageError: for bad input; the message is one line.
        Interrupted: if SIGINT or SIGTERM stopped the run; the run is saved first.
        PeerLost: if another process of the run has ended; the last checkpoint is kept.

    Examples:
        >>> summary = sg.pretrain("digits", "byol", "runs/byol", epochs=1)  # doctest: +SKIP
        >>> summary["verdict"]  # doctest: +SKIP
    """
    changes = changes_of({**locals(), "fit": None}, settings)
    if str(model).startswith(MODULE):  # no recipe replaces its first layer
        changes = merge({"encoder": {"first_layer": "random", "stem": "auto"}}, changes)
    if fit is not None:
        changes = merge({"encoder": {"resize": {"fit": fit}}}, changes)
    local_output(out)
    resume = _resumes(resume, out)
    seconds = None if time is None else seconds_of(time)
    if seconds is not None and "epochs" in changes:
        raise UsageError(
            "--time and --epochs: remove one of them, because --time chooses the number of epochs"
        )
    given = given_settings(changes, config, Path(out) if out is not None and resume else None)

    def again(more: Mapping[str, Any]) -> RunSettings:
        return resolve(merge(given, more), facts)

    with display(not quiet), listed_once(), scans_limited(seconds, plan):
        with phase("Looking at the images", kept=False):
            facts = inspect(given)
        complete = resolve(given, facts)
        if seconds is not None and complete.recipe == "auto":  # the slowest probe would shorten the training
            given = merge({"evaluation": {"raw": False}}, given)
            complete = resolve(given, facts)
        if plan:
            return PlanSummary(training.plan(complete, seconds, again).to_dict())
        folder = RunFolder(
            Path(out) if out is not None else _new_folder(complete.data.name, complete.method, complete.seed)
        )
        summary = training.run(
            complete,
            folder.path,
            resume=resume,
            show_progress=not quiet,
            check=preflight,
            seconds=seconds,
            again=again,
        )
        if summary:
            with phase("Writing the report"):
                _write_report(folder)
    return Summary(summary)


@job()
def refit(
    run: str | Path,
    labels: LabelsLike,
    out: str | Path,
    data: Data = None,
    *,
    device: str = "auto",
    quiet: bool = False,
) -> dict[str, Any]:
    """Improve the head of an adapted run with labels, and write the result as a new run.

    Only labelled images of which the run has no vector are embedded. All labels are used, except those of the
    random sample, and of a test part that the run has measured with, or that the table or the folder
    names.

    Args:
        run: a run of `adapt` or `refit`. It is not changed.
        labels: a table, an array, a mapping or a DataFrame, as for `classify`. They replace the run's.
        out: folder of the new run.
        data: the folder of the images, or a mapping with fields of `DataSettings`; by default the run's.
        device: "auto", "cpu", "cuda" or "mps".
        quiet: whether to hide the progress.

    Returns:
        The new summary. Its ``["adapted"]["refit"]`` has the cross-validated kNN accuracies ``with_labels``
        and ``without_labels``, and counts the ``labels``, those ``held_out``, and the images ``embedded``.

    Raises:
        UsageError: for a run of `pretrain`, fewer than two classes, or if ``out`` is taken.

    Examples:
        >>> sg.refit("runs/first", "labels.csv", "runs/refitted")  # doctest: +SKIP
    """
    local_output(out)
    refitting.check(old := RunFolder.existing(Path(run)), Path(out))
    with display(not quiet), listed_once():
        loaded = load_run(old.path, device, "fp32")
        with data_settings(loaded, data, None, None) as settings:
            summary = refitting.run(loaded, settings, labels, Path(out))
        with phase("Writing the report"):
            _write_report(RunFolder(Path(out)))
    return Summary(summary)


def _resumes(asked: bool, out: str | Path | None) -> bool:
    """Whether a run is continued if there is one; `UsageError` if its folder is not named."""
    if out is None and (asked or restartable()):
        what = "--resume" if asked else "a job that may be restarted"
        raise UsageError(f"{what}: needs --out, the folder of the run to continue")
    return asked or restartable()


def _new_folder(data: str, method: str, seed: int) -> Path:
    return next(path for path in run_names(data, method, seed) if not path.exists())


def run_names(data: str, method: str, seed: int) -> list[Path]:
    """Return the folders that a run without ``out`` may get, the first choice first."""
    stem = f"{Path(data).resolve().name}-{method}-{seed}"
    if WINDOWS:  # hf:NAME and patterns of shards have characters that it forbids
        stem = re.sub(r'[<>:"|?*]', "-", stem)
    names = [stem, *(f"{stem}-{i}" for i in range(2, 10_000))]
    return [Path("runs") / name for name in names]


def _write_report(folder: RunFolder) -> None:
    from stopgrad.postmortem.eigenvalues import eigenvalues

    course = eigenvalues(Run(folder.path))
    try:
        from stopgrad.report import write_report

        write_report(folder.path, course)
    except MissingExtra as missing:
        log.warning("no report.html: %s", missing)
