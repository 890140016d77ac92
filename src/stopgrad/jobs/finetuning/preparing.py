"""Load the images of a fine-tuning, and write the files that its run has before the training.

Shapes: N images of a folder, K classes.
"""

import time
from pathlib import Path
from typing import Any

import numpy as np
import torch

from stopgrad._utils.progress import phase
from stopgrad.classifiers.labels import Mask
from stopgrad.config.schema import RunSettings
from stopgrad.data.sources import load_dataset
from stopgrad.jobs.finetuning.course import Course, Folder
from stopgrad.jobs.finetuning.teacher import Opinions
from stopgrad.jobs.finetuning.window import Loaded, squares
from stopgrad.labels.record.places import Places
from stopgrad.runs.images import store_splits
from stopgrad.runs.seen_labels import keep_inherited, lessons_of, to_inherit
from stopgrad.stored.run import Run, RunFolder
from stopgrad.training.finetuning.material import Material

MEMORY = 2**29
"""Bytes for the shrunk images. A larger folder is sampled: a short training could not see all of it."""
MARGIN = 1.25
"""Side of the shrunk images, as a multiple of that of the views."""
FEWEST_LOADED = 2000
"""Number of images of a folder that are loaded however short the time is."""
CHECKED, FEWEST_CHECKED = 300, 20
"""Most images without a label on which network and teacher are compared, and the fewest of any kind."""


def side_of(settings: RunSettings) -> int:
    """Return the side in pixels at which images are loaded."""
    return round(MARGIN * settings.view_size)


def most_images(settings: RunSettings) -> int:
    """Return how many images fit into `MEMORY`."""
    return MEMORY // (settings.data.count * side_of(settings) ** 2)


def load(
    course: Course, opinions: Opinions, settings: RunSettings, about: dict[str, Any], until: float | None
) -> Material:
    """Load as many images as fit the memory and the time ``until``. ``about`` is for the summary."""
    own, classes, most = course.own, course.for_teacher.labels.classes, most_images(settings)
    count = len(own.held)
    is_seen = np.isin(np.arange(count), opinions.rows)
    in_sample = np.isin(np.arange(count), opinions.rows[opinions.is_fair])
    checked = _checked(own, is_seen, in_sample)
    of_other = 0 if course.other is None else min(len(course.other.held), most // 2)
    halfway = until if until is None or course.other is None else (time.monotonic() + until) / 2
    rows, images, skipped = _loaded(own, in_sample | checked, is_seen, most - of_other, settings, halfway)
    probabilities, confidence = torch.zeros(count, len(classes)), torch.zeros(count)
    probabilities[opinions.rows], confidence[opinions.rows] = opinions.probabilities, opinions.confidence
    numbers = own.numbers(classes)
    # a withheld label of a class that is not taught is wrong for both, so it does not tell them apart
    is_fair = own.held & checked & ~own.known.learned & ~_copies_of_taught(own)
    columns = {
        "images": images,
        "labels": torch.from_numpy(np.where(own.taught & ~checked, numbers, -1)[rows]),
        "opinions": probabilities[rows],
        "confidence": confidence[rows],
        "checked": torch.from_numpy(checked[rows]),
        "withheld": torch.from_numpy(np.where(is_fair, numbers, -1)[rows]),
        "foreign": torch.zeros(len(rows), dtype=torch.bool),
    }
    ids = list(map(own.source.images.name, rows.tolist()))
    if (other := course.other) is not None:
        nowhere = np.zeros_like(other.held)
        rows, images, unreadable = _loaded(other, nowhere, nowhere, of_other, settings, until)
        more = {name: column.new_zeros(len(rows), *column.shape[1:]) for name, column in columns.items()}
        more["images"], more["foreign"] = images, torch.ones(len(rows), dtype=torch.bool)
        more["labels"] = torch.from_numpy(np.where(other.taught, other.numbers(classes), -1)[rows])
        more["withheld"] = torch.full((len(rows),), -1)
        columns = {name: torch.cat([column, more[name]]) for name, column in columns.items()}
        ids, skipped = [*ids, *map(other.source.images.name, rows.tolist())], skipped + unreadable
    counts = {
        "images": int((~columns["checked"] & ~columns["foreign"]).sum()),
        "other_images": int(columns["foreign"].sum()),
        "teacher_images": len(opinions.rows),
        "unreadable": skipped,
    }
    return Material(classes=list(classes), ids=ids, about={**about, **counts}, **columns)


def _checked(own: Folder, is_seen: Mask, is_fair: Mask) -> Mask:
    """Return the images (N,) on which network and teacher are compared: withheld ones, and random others."""
    checked, labels = own.held & is_seen, own.known.labels
    by_lot = np.argsort(own.known.lots, kind="stable")
    by_lot, wanted = by_lot[is_seen[by_lot]], min(CHECKED, len(checked) // 10)
    free = by_lot[~labels.known[by_lot]]
    wanted_free = min(wanted, len(free) // 4)  # most of the teacher's classes are for learning
    checked[free[is_fair[free]][:wanted_free]] = True
    # if nearly all images are taught, some of them must serve, but never the first of a class
    taught = by_lot[own.taught[by_lot]]
    spare = np.delete(taught, np.unique(labels.index[taught], return_index=True)[1])
    checked[spare[: max(0, min(wanted, FEWEST_CHECKED) - int(checked.sum()))]] = True
    return checked


def _copies_of_taught(own: Folder) -> Mask:
    """Return the labelled images (N,) that have the checksum of a taught one."""
    part, rows = own.source.images.part, np.flatnonzero(own.known.labels.known)
    checksums = np.zeros(len(part), np.int64)
    checksums[rows] = part.store.checksums(np.array([part.row(row) for row in rows.tolist()]), part.workers)
    return np.isin(checksums, checksums[own.taught]) & (checksums != 0)


def _loaded(
    folder: Folder, is_needed: Mask, is_seen: Mask, most: int, settings: RunSettings, until: float | None
) -> Loaded:
    """Load the needed images, then those that the teacher has seen, and then others by lot."""
    order = np.lexsort((folder.known.lots, ~is_seen, ~folder.taught, ~is_needed))
    needed, is_wanted = int(is_needed.sum()), is_needed | ~(folder.test | folder.held)
    rows = order[is_wanted[order]][: max(most, needed)]
    # in the folder's order within large blocks, or each tile would decode its whole scene
    first = max(needed, FEWEST_LOADED)
    rows = np.concatenate(list(map(np.sort, np.split(rows, range(first, len(rows), FEWEST_LOADED)))))

    def enough(tried: int) -> bool:
        return until is not None and tried >= first and time.monotonic() > until

    with phase("Loading images", len(rows)):
        return squares(folder.source.images.part, rows, side_of(settings), settings.encoder.resize, enough)


def begin_run(folder: RunFolder, course: Course, settings: RunSettings) -> RunSettings:
    """Write the run's labels and splits, and what it learns. Return the settings that read these labels."""
    folder.path.mkdir(parents=True, exist_ok=True)
    stored = course.late.save(folder.label_table)
    opened = course.own.source.settings.following(None).opened
    store_splits(folder, load_dataset(stored.but(opened=opened), in_memory=False), stored)
    lessons = [
        *lessons_of(Run(course.own.source.loaded.folder.path)),
        *to_inherit(folder, settings.model_dump(mode="json")),
        *(one.lesson() for one in (course.own, course.other) if one is not None and one.taught.any()),
    ]
    keep_inherited(folder, [lesson for at, lesson in enumerate(lessons) if lesson not in lessons[:at]])
    course.own.record.remember_in(Places(folder.path, suffix=""))
    table = str(RunFolder(Path(folder.path).resolve()).label_table)
    return settings.but(data=stored.but(labels=table, mean=settings.data.mean, std=settings.data.std))
