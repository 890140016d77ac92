"""Make a better run from the labels so far."""

import itertools
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from stopgrad import jobs
from stopgrad.data.finding.data_names import folder_of
from stopgrad.jobs.images import ImageSource
from stopgrad.jobs.labelling._improvement import Improvement, finetuned
from stopgrad.jobs.labelling.labelling import Labelling
from stopgrad.labels.objects.arrays import LabelsLike


def improvement_of(work: Labelling) -> Improvement | None:
    """Return how the labels can improve the encoder; None unless these are the images of a finished run."""
    source = work.encoder
    if not isinstance(source, ImageSource) or not source.own or folder_of(source.settings) is None:
        return None
    return Improvement.of(source.loaded.learner is None, len(work.record.ids), work.inputs.has_objects)


def can_refit(work: Labelling) -> bool:
    """Return whether these are the images of a finished run of `adapt`."""
    return (steps := improvement_of(work)) is not None and steps.refits


def refitted(work: Labelling) -> Labelling:
    """Solve the head again in a new run, and continue with that. It never sees the random sample."""
    source = work.source
    out = next_run(source.loaded.folder.path, "refit")
    table, data = _for_new_run(work)
    jobs.refit(source.run, table, out, data, device=source.loaded.embedder.device.type, quiet=True)
    return work.with_run(out)


def finetuning(work: Labelling) -> tuple[Path, Callable[[], tuple[bool, str]]]:
    """Return a free folder, and a call of `finetuned` that writes it. Another process can make it."""
    out, (table, data) = next_run(work.folder, "finetuned"), _for_new_run(work)
    return out, partial(finetuned, work.folder, table, out, data, work.source.loaded.embedder.device.type)


def _for_new_run(work: Labelling) -> tuple[LabelsLike, dict[str, Any]]:
    """Return the labels and the images, as arguments of the command that makes a new run."""
    given = "none" if work.inputs.labels is None else work.inputs.labels
    table = next((str(table) for table in reversed(work.record.tables) if table.exists()), given)
    given_settings = {name: value for name, value in work.inputs.data.items() if name != "labels"}
    return table, {**given_settings, "name": work.source.settings.name, "dir": work.source.settings.dir}


def next_run(run: Path, kind: str) -> Path:
    """Return a free folder beside a run: for the kind "refit" NAME-refit1, NAME-refit2, ..."""
    run = run.resolve() if run.name in ("", "..") else run
    first = run.name.partition("-refit")[0].partition("-finetuned")[0]
    names = (f"{first}-{kind}{number}" for number in itertools.count(1))
    return next(path for name in names if not (path := run.with_name(name)).exists())
