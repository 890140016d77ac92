"""`stopgrad probe`: measure a run's encoder on labelled images."""

from dataclasses import asdict
from pathlib import Path
from typing import Any

import torch
from torch import nn

from stopgrad._utils.results import Result
from stopgrad.data.sources import listed_once, load_dataset
from stopgrad.errors import UsageError
from stopgrad.evaluation.probes import NOT_FEW, probe_with_copies
from stopgrad.jobs.inputs import Data, Inputs, job, with_labels
from stopgrad.runs.images import what_was_read
from stopgrad.runs.seen_labels import inherited_images, without_seen
from stopgrad.stored.run import Run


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
    model: nn.Module | None = None,
) -> Accuracies:
    """Evaluate a run's encoder with kNN and linear probes, on the run's data or on another labelled set.

    ``data`` and ``labels`` are as for `adapt`. The run's own images keep their splits. Test images whose
    labels the encoder has seen are left out, and counted in ``seen``. The probes with few labels then use
    the vectors from before the head was fitted to labels.

    Raises:
        UsageError: if the run, the data or the labels are missing.

    Examples:
        >>> sg.probe("runs/first", "photos")["knn"]  # doctest: +SKIP
    """
    data = with_labels(data, labels, dir=data_dir)
    inputs = Inputs.open(run, data, device=device, model=model, precision=None)
    loaded = inputs.loaded
    with listed_once():
        settings = inputs.settings
        loaded.whereabouts.check_table(settings)
        dataset = load_dataset(settings).with_labelled(loaded.settings.evaluation.labelled)
    read, skipped = what_was_read(dataset), [asdict(file) for file in dataset.skipped]
    if dataset.probe.labels is None or dataset.test.labels is None:
        why = f" ({'; '.join(read['notes'])})" if read and read["notes"] else ""
        raise UsageError(
            f"probe: {settings.name} has no labels{why}; sort its images into one folder per class, or add "
            "--labels FILE"
        )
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
    return Accuracies(about | figures, read=read, skipped=skipped)
