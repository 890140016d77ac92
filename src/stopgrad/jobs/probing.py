"""`stopgrad probe`: measure the encoder of a run or of a checkpoint on labelled images."""

from dataclasses import asdict
from pathlib import Path
from typing import Any

import torch
from torch import nn

from stopgrad._utils.paths import local_input
from stopgrad._utils.results import Result
from stopgrad.config.machine import resolve_device
from stopgrad.config.schema import EvaluationSettings
from stopgrad.data.finding.data_names import folder_of
from stopgrad.data.sources import (
    IMAGENET_MEAN,
    IMAGENET_STD,
    Dataset,
    DataSettings,
    listed_once,
    load_dataset,
)
from stopgrad.errors import UsageError
from stopgrad.evaluation.probes import NOT_FEW, probe_with_copies
from stopgrad.jobs.inputs import Data, Inputs, changes_of, job, takes_samples, with_labels
from stopgrad.postmortem.checkpoints import load_foreign
from stopgrad.postmortem.measured import embedder_for
from stopgrad.runs.images import what_was_read, with_changes
from stopgrad.runs.seen_labels import inherited_images, without_seen
from stopgrad.stored.run import Run, RunFolder


class Accuracies(Result):
    """The result of `probe`: accuracies on the test images, from 0 to 1."""

    run: str
    data: str
    knn: float | None
    knn_balanced: float | None
    linear_probe: float | None
    linear_probe_balanced: float | None
    linear_probe_20: float | None


@job()
def probe(
    run: str | Path,
    data: Data = None,
    data_dir: str | Path | None = None,
    device: str = "auto",
    *,
    labels: Any = None,
    objects: str | Path | None = None,
    model: nn.Module | str | None = None,
    image_size: int | None = None,
) -> Accuracies:
    """Evaluate a run's encoder with kNN and linear probes, on the run's data or on another labelled set.

    ``data`` and ``labels`` are as for `adapt`. The run's own images keep their splits. Test images whose
    labels the encoder has seen are left out, and counted in ``seen``. The probes with few labels then use
    the vectors from before the head was fitted to labels.

    ``run`` may also be a checkpoint of another library. ``model`` is then the name of its architecture, and
    ``image_size`` the side of its images, as for `diagnose`.

    Raises:
        UsageError: if the run, the data or the labels are missing.

    Examples:
        >>> sg.probe("runs/first", "photos")["knn"]  # doctest: +SKIP
    """
    data = with_labels(data, labels, are_samples=takes_samples(run), dir=data_dir, objects=objects)
    if isinstance(model, str):
        return _of_checkpoint(run, model, data, image_size, device)
    if image_size is not None:
        raise UsageError("--image-size: only for a checkpoint, together with --model timm/NAME")
    if Path(run).is_file() and not any(RunFolder(place).is_run() for place in Path(run).parents[:2]):
        raise UsageError(f"{run}: belongs to no run; for another library's checkpoint, add --model timm/NAME")
    inputs = Inputs.open(run, data, device=device, model=model, precision=None, any_inputs=True)
    loaded = inputs.loaded
    with listed_once():
        settings = inputs.settings
        loaded.whereabouts.check_table(settings)
        dataset = _labelled(settings, loaded.settings.evaluation, in_memory=not loaded.takes_blocks)
    unseen = without_seen(loaded, settings, dataset)
    stored = Run(loaded.folder.path)
    matrix = None if stored.label_matrix is None else torch.from_numpy(stored.label_matrix)
    figures = probe_with_copies(loaded.encoder, loaded.embedder, unseen, loaded.settings.evaluation, matrix)
    if inherited_images(loaded, settings, dataset.partition, dataset.probe).any():
        figures |= NOT_FEW
    if stored.labelled_ids or len(unseen.test) < len(dataset.test):
        figures |= {"seen": len(dataset.test) - len(unseen.test), "test_images": len(unseen.test)}
    about = {"run": str(run), "data": settings.name, "step": loaded.step}
    read = what_was_read(dataset, loaded.embedder.resize.fit)
    return Accuracies(about | figures, read=read, skipped=[asdict(file) for file in dataset.skipped])


def _of_checkpoint(path: str | Path, model: str, data: Data, size: int | None, device: str) -> Accuracies:
    """Evaluate the encoder of another library's checkpoint, on images that are prepared as by `diagnose`."""
    local_input(path)
    if not Path(path).is_file():
        raise UsageError(f"model: is only for the checkpoint of another library, and {path} is no such file")
    asked = changes_of({"data": data}, {}).get("data", {})
    if not asked.keys() & {"name", "dir", "opened"}:
        raise UsageError("--model: needs --data, a folder of labelled images")
    where, foreign = torch.device(resolve_device(device)), load_foreign(Path(path), model, size)
    settings, own = with_changes(DataSettings(channels=foreign.encoder.channels), asked), EvaluationSettings()
    if folder_of(settings) is not None:
        settings = settings.but(mean=settings.mean or IMAGENET_MEAN, std=settings.std or IMAGENET_STD)
    with listed_once():
        dataset = _labelled(settings, own)
    embedder = embedder_for(foreign, dataset.mean, dataset.std, where)
    figures = probe_with_copies(foreign.encoder.to(where), embedder, dataset, own)
    about = {"run": str(path), "data": settings.name, "step": None, "read": what_was_read(dataset)}
    return Accuracies(about | figures, skipped=[asdict(file) for file in dataset.skipped])


def _labelled(settings: DataSettings, evaluation: EvaluationSettings, in_memory: bool = True) -> Dataset:
    """Load the images; `UsageError` if they have no labels. ``in_memory``, objects are only their windows."""
    dataset = load_dataset(settings, in_memory=in_memory).with_labelled(evaluation.labelled)
    if dataset.probe.labels is None or dataset.test.labels is None:
        read = what_was_read(dataset)
        why = f" ({'; '.join(read['notes'])})" if read and read["notes"] else ""
        raise UsageError(
            f"probe: {settings.name} has no labels{why}; sort its images into one folder per class, or add "
            "--labels FILE"
        )
    return dataset
