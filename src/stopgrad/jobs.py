"""The main tasks of the package as Python functions. The command line calls the same functions."""

import logging
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any

from stopgrad.adaptation import pipeline as adaptation
from stopgrad.adaptation import refit as refitting
from stopgrad.adaptation.request import Names, settings_for, sources_of
from stopgrad.config import flags
from stopgrad.config.auto import Precision
from stopgrad.config.inspection import inspect
from stopgrad.config.parse import merge
from stopgrad.config.resolve import resolve
from stopgrad.config.schema import RunSettings
from stopgrad.data.sources import (
    DataSettings,
    listed_once,
    load_all,
    load_dataset,
)
from stopgrad.data.sources.decoding.failures import FileForbidden
from stopgrad.data.sources.finding.data_names import data_name, folder_of
from stopgrad.embedding import pipeline as embedding
from stopgrad.embedding.images import Images, PartName
from stopgrad.errors import MissingExtra, ReadFailure, UsageError, local_output, names_checked
from stopgrad.evaluation.probes import probe_with_copies
from stopgrad.evaluation.vectors import check_suffix
from stopgrad.exports import Format, PretrainedEncoder, Transform, export_encoder, read_encoder, sample_files
from stopgrad.networks.adapted import ADAPTED
from stopgrad.progress import display, phase
from stopgrad.report.answer import student_command
from stopgrad.report.notebook import PlanSummary, Summary
from stopgrad.resize import Fit
from stopgrad.run import Run, RunFolder
from stopgrad.runs.images import run_data, what_was_read, with_changes
from stopgrad.runs.loading import Layer, LoadedRun, load_run
from stopgrad.runs.processes import connect, restartable, started_by_torchrun
from stopgrad.runs.seen_labels import without_few_labels, without_seen
from stopgrad.runs.time_limit import seconds_of
from stopgrad.shell import WINDOWS
from stopgrad.stored.exports import export_files
from stopgrad.training import pretrain as training
from stopgrad.training.given import given_settings

log = logging.getLogger(__name__)

Data = str | Path | Mapping[str, Any] | None


@names_checked()
def adapt(
    data: str | Path | Mapping[str, Any] | None = None,
    out: str | Path | None = None,
    *,
    labels: str | Path | None = None,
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
    """Fit frozen networks to images by solving for a linear head; evaluate, export, and write the report.

    Labels are not needed. If there are any, those of the training images choose and improve the head.

    Args:
        data: a folder of images, the name of a data set, or a mapping with the fields of `DataSettings`.
        out: run folder; by default a new one in ``runs/``.
        labels: a table of file names and labels, and perhaps splits and groups. It may leave images out.
        time: time limit for everything but downloads: "90s", "5m" or a number of seconds. Image sizes and the
            numbers of images and views are chosen to fit. A resumed run keeps them.
        weights: one or several sources of features, the main one first: weights as for `pretrain`, or
            "patches". By default DINOv2-small and ResNet-18 from Hugging Face, and the patch features.
        model: the networks of those weights that do not name theirs, in their order.
        ignore: what does not matter in the images: any of "rotation", "flip", "colour", "brightness", "blur"
            and "scale", or "none". By default, rotation and flip are guessed from the images.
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
    """
    changes = _changes({**locals(), "weights": None, "model": None}, settings)
    if sources := sources_of(weights, model):
        changes["sources"] = sources
    local_output(out)
    resume, seconds = _resumes(resume, out), None if time is None else seconds_of(time)
    file, place = (None if path is None else Path(path) for path in (config, out))
    given = settings_for(changes, file, None if plan and not resume else place, resume)
    with display(not quiet), listed_once():
        if plan:
            return PlanSummary(adaptation.plan(given, seconds))
        folder = RunFolder(place or _new_folder(given.data.name, given.method, given.seed))
        if summary := adaptation.run(given, folder, seconds):
            with phase("Writing the report"):
                _write_report(folder)
    return Summary(summary)


@names_checked()
def pretrain(
    data: str | Path | Mapping[str, Any] | None = None,
    method: str | None = None,
    out: str | Path | None = None,
    *,
    labels: str | Path | None = None,
    model: str | None = None,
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
        data: a folder of images, the name of a data set, or a mapping with the fields of `DataSettings`;
            "digits" by default.
        method: a name from the catalogue (`stopgrad methods`); by default the best one for these images.
        out: run folder; by default a new one in ``runs/``, named after data, method and seed.
        labels: a table of labels, as for `adapt`. They are used for evaluation only.
        model: the encoder: "resnet-s", "resnet-p", "resnet-w", "resnet-m", "resnet18", "resnet50",
            "convnet-s", or "timm/NAME". The default, "auto", suits the images and the device.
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
    """
    changes = _changes({**locals(), "fit": None}, settings)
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

    with display(not quiet), listed_once():
        with phase("Looking at the images", kept=False):
            facts = inspect(given)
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


@names_checked()
def refit(
    run: str | Path,
    labels: str | Path,
    out: str | Path,
    data: Data = None,
    *,
    device: str = "auto",
    quiet: bool = False,
) -> dict[str, Any]:
    """Improve the head of an adapted run with labels, and write the result as a new run.

    Only labelled images of which the run has no vector are embedded. All labels are used, except those of a
    test part that the run has measured with, or that the table or the folder names.

    Args:
        run: a run of `adapt` or `refit`. It is not changed.
        labels: a table of labels, as for `adapt`. It replaces any that the run has used.
        out: folder of the new run.
        data: the folder of the images, or a mapping with fields of `DataSettings`; by default the run's.
        device: "auto", "cpu", "cuda" or "mps".
        quiet: whether to hide the progress.

    Returns:
        The new summary. Its ``["adapted"]["refit"]`` has the cross-validated kNN accuracies ``with_labels``
        and ``without_labels``, and counts the ``labels``, those ``held_out``, and the images ``embedded``.

    Raises:
        UsageError: for a run of `pretrain`, fewer than two classes, or if ``out`` is taken.
    """
    local_output(out)
    refitting.check(old := RunFolder.existing(Path(run)), Path(out))
    changes = _changes({"data": data, "labels": labels}, {}).get("data", {})
    place = {key: changes.pop(key) for key in ("name", "dir") if key in changes}
    with display(not quiet), listed_once():
        loaded = load_run(old.path, device, "fp32")
        with _data(loaded, place, None, None) as settings:
            summary = refitting.run(loaded, settings, changes, Path(out))
        with phase("Writing the report"):
            _write_report(RunFolder(Path(out)))
    return Summary(summary)


@names_checked()
def probe(
    run: str | Path,
    data: Data = None,
    data_dir: str | Path | None = None,
    device: str = "auto",
    *,
    labels: str | Path | None = None,
) -> dict[str, Any]:
    """Evaluate a run's encoder with kNN and linear probes, on the run's data or on another labelled set.

    ``data`` and ``labels`` are as for `adapt`. The run's own images keep their splits. Test images whose
    labels the encoder has seen are left out, and counted in ``seen``. It then gets no probes with few labels.

    Raises:
        UsageError: if the run, the data or the labels are missing.
    """
    loaded = load_run(Path(run), device)
    with listed_once(), _data(loaded, data, data_dir, labels) as settings:
        dataset = load_dataset(settings).with_labelled(loaded.settings.evaluation.labelled)
    read, skipped = what_was_read(dataset), [asdict(file) for file in dataset.skipped]
    if dataset.probe.labels is None or dataset.test.labels is None:
        why = f" ({'; '.join(read['notes'])})" if read and read["notes"] else ""
        raise UsageError(
            f"probe: {settings.name} has no labels{why}; sort its images into one folder per class, or add "
            "--labels FILE"
        )
    unseen = without_seen(loaded, settings, dataset)
    figures = probe_with_copies(loaded.encoder, loaded.embedder, unseen, loaded.settings.evaluation)
    if Run(loaded.folder.path).labelled_ids:
        figures = without_few_labels(figures)
        figures |= {"seen": len(dataset.test) - len(unseen.test), "test_images": len(unseen.test)}
    about = {"run": str(run), "data": settings.name, "step": loaded.step}
    return {
        **about,
        **figures,
        "read": what_was_read(dataset, loaded.embedder.resize.fit),
        "skipped": skipped,
    }


@names_checked()
def embed(
    run: str | Path,
    out: str | Path,
    data: Data = None,
    data_dir: str | Path | None = None,
    *,
    labels: str | Path | None = None,
    part: PartName = "test",
    layer: Layer = "h",
    device: str = "auto",
    precision: Precision = "fp32",
    quiet: bool = False,
    fast: bool = False,
    distributed: bool = False,
    thumbnails: bool = False,
) -> dict[str, Any]:
    """Write the vectors of images to ``out`` (.npz or .parquet), with the images' paths, labels and splits.

    A second call embeds only the images that are new or have changed, or that a stopped call did not reach.

    Args:
        run: a run folder, for the encoder that the run exported; or one of its checkpoints.
        out: file to write. After an error there is no partial file.
        data: a folder, whose images are all embedded, or the name of a data set; by default the run's data.
        data_dir: folder with the archive of a named data set.
        labels: a table of labels, as for `adapt`. Images without one get the label -1.
        part: which part of a named data set or of the run's data, or "all".
        layer: "h" for the encoder's features, "z" for the projections.
        device: "auto", "cpu", "cuda" or "mps".
        precision: "fp32", or "bf16", which is faster on some machines but keeps only about three digits.
        quiet: whether to hide the progress.
        fast: whether to decode large JPEGs at a smaller size, which changes their vectors a little.
        distributed: whether the processes of torchrun share the work. All must then make this call.
        thumbnails: whether a .parquet file gets a small JPEG of each image, in the column ``image``.

    Returns:
        The number of ``images``, how many vectors were ``reused``, their ``width``, and the ``skipped``
        files. ``backup`` names the earlier output if it was kept, because it had more or other images.
        Of processes that share the work, all but the first return an empty dictionary.

    Raises:
        UsageError: for a wrong suffix, a missing run, or a folder without readable images.
    """
    local_output(out)
    path = Path(out)
    check_suffix(path)
    if thumbnails and path.suffix.lower() != ".parquet":
        raise UsageError("--thumbnails: needs an --out that ends in .parquet")
    if path.is_dir():
        raise UsageError(f"--out {path}: is a directory; choose the name of a file")
    fabric = connect(device, precision) if distributed and started_by_torchrun() else None
    loaded = load_run(Path(run), device, precision, fabric)
    named = "name" in data if isinstance(data, Mapping) else data is not None
    with display(not quiet), listed_once(), _data(loaded, data, data_dir, labels) as settings:
        find = partial(Images.find, settings, named, part)
        counts = embedding.run(
            loaded, find, path, fabric, layer=layer, precision=precision, fast=fast, thumbnails=thumbnails
        )
    return counts and {"run": str(run), "out": str(path), "layer": layer, **counts}


@names_checked()
def export(
    run: str | Path,
    format: Format = "safetensors",
    out: str | Path | None = None,
    data: str | Path | None = None,
) -> dict[str, Any]:
    """Write a run's encoder in a format for other programs, and check the files by reading them back.

    Args:
        run: a run folder, for the encoder that the run chose at its end; or one of its checkpoints.
        format: "safetensors" for `load_encoder`, and for timm and transformers if timm has the architecture;
            "timm", the same files, or an error if timm lacks the architecture; "torch" (a torch.export
            program) or "onnx".
        out: folder to write to; by default ``exported`` in the run folder.
        data: a folder of images for which the export's example is written and checked; by default the run's.

    Raises:
        UsageError: if the format cannot hold the architecture, or the check fails.
    """
    local_output(out)
    loaded = load_run(Path(run), "cpu")
    if format == "timm" and loaded.encoder.settings.name.startswith(ADAPTED):
        command = student_command(Run(loaded.folder.path), str(loaded.folder.path))
        raise UsageError(
            "export format 'timm': timm cannot build an adapted encoder; choose safetensors, torch or onnx, "
            f"or teach it to a network of timm: {command}"
        )
    info = {
        "mean": loaded.facts.mean,
        "std": loaded.facts.std,
        "method": loaded.settings.method,
        "reading": loaded.reading,
    }
    folder = Path(out) if out is not None else loaded.folder.exported
    written = export_encoder(loaded.encoder, folder, format, info, _example_files(loaded, data))
    return {
        "run": str(run),
        "format": format,
        "model": str(written.model),
        "description": str(written.description),
        "max_difference": written.max_difference,
        "notes": written.notes(),
    }


def _example_files(loaded: LoadedRun, data: str | Path | None) -> list[Path]:
    """Return some files of a folder. The run's own may be gone or forbidden, which is no error."""
    folder = folder_of(DataSettings(name=data_name(data)) if data else loaded.settings.data)
    try:
        if folder is None or not os.path.isdir(folder):
            raise UsageError(f"--data {data}: not a folder of images")
        with display(False), _data(loaded, data, None, None) as settings:
            return sample_files(load_all(settings).images)
    except UsageError as error:
        of_machine = isinstance(error, ReadFailure) and not isinstance(error, FileForbidden)
        if data is not None or of_machine:
            raise
        return []


@names_checked()
def load_encoder(path: str | Path) -> PretrainedEncoder:
    """Load a trained encoder, ready to use: in eval mode, on the CPU, with its ``transform``.

        encoder = sg.load_encoder("runs/mine")
        vectors = encoder(encoder.transform("photo.jpg")[None])

    Args:
        path: a run folder, for the encoder that the run exported; or the folder or weights file that
            `export` wrote as "safetensors" or "timm".

    Raises:
        UsageError: if ``path`` holds no encoder, or a damaged one.
    """
    path = Path(path)
    if path.is_file() or (path.is_dir() and any(file.is_file() for file in export_files(path))):
        return read_encoder(path)
    if not RunFolder(path).config.is_file():
        raise UsageError(
            f"{path}: no run and no exported encoder here; give the folder that you chose with --out"
        )
    loaded = load_run(path, "cpu")
    encoder, facts = loaded.encoder, loaded.facts
    transform = Transform(encoder.image_size, facts.mean, facts.std, encoder.settings.resize, loaded.reading)
    return PretrainedEncoder(encoder, transform)


def all_images(loaded: LoadedRun, data: Data) -> tuple[DataSettings, Images]:
    """Find all images of ``data``, read as the run's were. Also return the settings that were used."""
    with listed_once(), _data(loaded, data, None, None) as settings:
        return settings, Images.find(settings, named=True, part="all")


def _changes(named: dict[str, Any], settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the nested settings of a function's arguments: those with a short name, and all others."""
    whole = {"data": named.pop("data")} if isinstance(named["data"], Mapping) else {}
    changes = merge(merge(whole, flags.settings_of(named)), settings)
    if isinstance(data := changes.get("data"), Mapping) and isinstance(data.get("name"), str | Path):
        changes["data"] = {**data, "name": data_name(named.get("data") or data["name"], data.get("dir"))}
    return changes


def _resumes(asked: bool, out: str | Path | None) -> bool:
    """Whether a run is continued if there is one; `UsageError` if its folder is not named."""
    if out is None and (asked or restartable()):
        what = "--resume" if asked else "a job that may be restarted"
        raise UsageError(f"{what}: needs --out, the folder of the run to continue")
    return asked or restartable()


def _new_folder(data: str, method: str, seed: int) -> Path:
    stem = f"{Path(data).resolve().name}-{method}-{seed}"
    if WINDOWS:  # hf:NAME and patterns of shards have characters that it forbids
        stem = re.sub(r'[<>:"|?*]', "-", stem)
    names = [stem, *(f"{stem}-{i}" for i in range(2, 10_000))]
    return next(Path("runs") / name for name in names if not (Path("runs") / name).exists())


def _write_report(folder: RunFolder) -> None:
    from stopgrad.postmortem.eigenvalues import eigenvalues

    course = eigenvalues(Run(folder.path))
    try:
        from stopgrad.report import write_report

        write_report(folder.path, course)
    except MissingExtra as missing:
        log.warning("no report.html: %s", missing)


@contextmanager
def _data(
    loaded: LoadedRun, data: Data, data_dir: str | Path | None, labels: str | Path | None
) -> Iterator[DataSettings]:
    """Provide the settings of the run's data, or of other images, which are read as the run's were."""
    changes = _changes({"data": data, "data_dir": data_dir, "labels": labels}, {}).get("data", {})
    asked = own = loaded.settings.data
    if place := {key: changes.pop(key) for key in ("name", "dir") if key in changes}:
        asked = with_changes(DataSettings(name=own.name, workers=own.workers), place).read_as(loaded.reading)
    with run_data(loaded.folder, own, asked, changes) as settings:
        yield settings.fitted(loaded.embedder.resize.fit) if settings.image_size else settings
