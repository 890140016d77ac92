"""What the folder of a finished fine-tuning holds: the small network, or its teacher if that is better.

In the second case the new run is a copy of the teacher's, and the small network is a run inside it. So every
command that is given the new run uses the better of the two.
"""

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from stopgrad._utils.files import to_json, write_text
from stopgrad.errors import UsageError
from stopgrad.labels.record.places import Places
from stopgrad.runs.whereabouts import links_for_copy
from stopgrad.stored.run import Run, RunFolder

LABELS = "finetune-labels.jsonl"
"""The copy of labels that came from Python, or from a table that is not written."""


def deliver(folder: RunFolder, teacher: Path) -> dict[str, Any]:
    """Finish a run that has its summary, and return the summary of what it holds then."""
    summary: dict[str, Any] = dict(Run(folder.path).summary)
    if summary["finetuned"]["delivered"] == "teacher" and folder.material.exists():
        summary = _put_teacher_first(folder, RunFolder(teacher), summary)
    for run in (folder, RunFolder(folder.small_run)):
        run.material.unlink(missing_ok=True)
    return summary


def _put_teacher_first(folder: RunFolder, teacher: RunFolder, small: dict[str, Any]) -> dict[str, Any]:
    place = folder.path.resolve()
    staged = RunFolder(place.with_name(f".{place.name}-teacher"))
    if staged.small_run.exists():
        raise UsageError(f"{staged.path}: holds an earlier fine-tuning; move it away, and add --resume")
    shutil.rmtree(staged.path, ignore_errors=True)
    _copy_encoder(teacher, staged)
    table, inner = Places(place, suffix="").last, RunFolder(folder.small_run)
    if links := links_for_copy(teacher, place):
        staged.places.write_bytes(links)
    inner_links = links_for_copy(folder, inner.path)
    summary = {**Run(teacher.path).summary, "run": str(folder.path), "finetuned": small["finetuned"]}
    write_text(staged.summary, to_json(summary, indent=2) + "\n")
    place.rename(staged.small_run)
    try:
        staged.path.rename(place)
    except BaseException:
        staged.small_run.rename(place)
        raise
    if inner_links:
        write_text(inner.places, inner_links.decode())
    write_text(inner.summary, to_json({**small, "run": str(inner.path)}, indent=2) + "\n")
    if inner.teacher_run.exists():  # the run that was made for a folder of images, perhaps with labels by now
        inner.teacher_run.rename(folder.teacher_run)
    _pass_labels_on(table, inner, folder)
    return summary


def _pass_labels_on(table: Path | None, small: RunFolder, new: RunFolder) -> None:
    """Make the labels of the fine-tuning the default of the teacher's copy, which may have older ones."""
    if table is None:
        table = Path(shutil.copy2(small.label_table, new.path / LABELS))
    else:
        if table.parent == new.path.resolve():  # it has moved with the small network
            table = small.path / table.name
        Places(small.path, suffix="").remember(table, copied=True)
    Places(new.path, suffix="").remember(table)


def _copy_encoder(old: RunFolder, new: RunFolder) -> None:
    """Copy a run without its tables and classifiers. Weights never change, so they are linked."""
    new.path.mkdir()
    names = (
        "config", "metrics", "splits", "rescues", "start", "evaluation", "labelled", "given_labels",
        "inherited_labels", "label_table", "neighbours", "cheap_head", "sheet", "known_vectors",
        "cheap_vectors", "vectors",
    )  # fmt: skip
    for name in names:
        if (source := getattr(old, name)).exists():
            (shutil.copytree if source.is_dir() else shutil.copy2)(source, getattr(new, name))
    for source, target in ((old.checkpoint.parent, new.checkpoint.parent), (old.exported, new.exported)):
        if source.is_dir():
            shutil.copytree(source, target, copy_function=_link)


def _link(source: str, target: str) -> None:
    if source.endswith(".safetensors"):
        with suppress(OSError):
            return os.link(source, target)
    shutil.copy2(source, target)
    return None
