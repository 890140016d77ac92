"""The classes that the run's encoder gives to a sample of its images, without the withheld labels.

Shapes: N images of the folder, P of the sample, K classes.
"""

import time
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from stopgrad._utils.progress import phase
from stopgrad.classifiers.classifier import fit_classes
from stopgrad.classifiers.labels import Ints
from stopgrad.classifiers.model import lead
from stopgrad.embedding.on_demand import FullVectors
from stopgrad.errors import UsageError
from stopgrad.jobs.finetuning.course import Course
from stopgrad.jobs.fitting import stretched_of
from stopgrad.jobs.images import Collection

FEWEST, MOST = 400, 3000
"""Bounds of the number of random images without a label that the teacher sees."""
AT_ONCE = 100
"""Number of images between two looks at the clock."""
MOST_LABELS, MOST_TESTED = 3000, 500
"""Largest numbers of taught and of withheld labels that the teacher embeds."""
SHARPNESS = 4.0
"""Log-odds between the two best classes of an image with the usual lead."""


class Opinions(NamedTuple):
    """The teacher's ``probabilities`` (P, K) for the sorted ``rows`` (P,), and its ``confidence`` (P,)."""

    rows: Ints
    probabilities: Tensor
    confidence: Tensor


def ask(course: Course, until: float | None) -> Opinions:
    """Fit the run's classifier and apply it. The sample stops growing at the `time.monotonic` ``until``.

    The run is not changed: vectors that it lacks stay in memory.
    """
    source, known = course.own.source, course.for_teacher
    vectors = FullVectors(source.loaded, source.images.part, into=())
    vectors.recognise()
    by_lot = np.argsort(known.lots, kind="stable")
    is_free = ~course.own.known.labels.known & ~course.own.test
    held, free = by_lot[course.own.held[by_lot]], by_lot[is_free[by_lot]][:MOST]
    needed = np.concatenate([_some_labels(known.labels.index, by_lot), held[:MOST_TESTED], free[:FEWEST]])
    read = [vectors.complete(np.sort(needed), "Embedding images for the teacher")]
    for start in range(FEWEST, len(free), AT_ONCE):
        rows = np.sort(free[start : start + AT_ONCE])
        if until is not None and time.monotonic() > until and not vectors.known[rows].all():
            break
        read.append(vectors.complete(rows, "Embedding images for the teacher"))
    rows = np.sort(np.concatenate(read))
    sample = known.take(rows)
    if sample.labels.classes != known.labels.classes:
        lacking = next(name for name in known.labels.classes if name not in sample.labels.classes)
        raise UsageError(
            f"finetune: no labelled image of the class '{lacking}' can be read; label another one"
        )
    collection = Collection(source, [source.images.name(row) for row in rows], vectors.of(rows), rows, {})
    with phase("Asking the teacher", kept=False):
        stretched = stretched_of(collection, sample)
        fit = fit_classes(collection.space, sample.labels, ~sample.learned, sample.groups, stretched)
    scores = fit.model.scores(collection.vectors)
    leads = lead(scores)
    # a teacher that no label has tested is given no credit for doubting itself
    confidence = fit.confidence(leads) if fit.is_calibrated else torch.ones(len(rows))
    return Opinions(rows, (SHARPNESS * scores / leads.median().clamp(min=1e-6)).softmax(1), confidence)


def _some_labels(index: Ints, by_lot: Ints) -> Ints:
    """Return at most about `MOST_LABELS` labelled rows, with the first of each class among them."""
    labelled = by_lot[index[by_lot] >= 0]
    return np.union1d(labelled[:MOST_LABELS], labelled[np.unique(index[labelled], return_index=True)[1]])
