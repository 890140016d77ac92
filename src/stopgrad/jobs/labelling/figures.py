"""What the labels so far amount to: the accuracy, and the figures of each class."""

from typing import Any

from stopgrad.classifiers import trust
from stopgrad.classifiers._joined_groups import MOST_JOINED, are_most_joined
from stopgrad.classifiers.labels import RANDOM, RESERVED
from stopgrad.jobs.labelling._new_run import NewRun
from stopgrad.jobs.labelling._pool import drawable
from stopgrad.jobs.labelling.labelling import Labelling


def assess(work: Labelling) -> dict[str, Any]:
    """Return the accuracy and the classes as `classify` gives them, and ``notes``.

    There is no accuracy before the run is finished.
    """
    known, pool = work.record.read(), work.pool
    # a class may be renamed at any time, also between these two readings
    order = [*work.record.class_order(), *known.labels.classes]
    labels, lots, notes = known.labels, drawable(known, pool.unreadable), list(known.notes)
    if isinstance(work.encoder, NewRun) and labels.labelled_as(RANDOM).any():
        notes.append("the accuracy is measured once the encoder is adapted")
    left_out, by_groups, predicted = work.scored(known, pool)
    figures = trust.assess(
        labels, left_out, ~known.learned, by_groups, predicted=predicted, lots=lots, later=known.later
    )
    if by_groups is not None and are_most_joined(known.groups, by_groups.groups, labels.known):
        notes.append(MOST_JOINED)
    if (lots < RESERVED).sum() < trust.FEWEST and not labels.known.all() and not figures["accuracy"]:
        notes.append("this folder is too small to draw the random images for an accuracy")
    classes = sorted(work.checker.with_shares(figures["classes"]), key=lambda one: order.index(one["name"]))
    return {**figures, "classes": classes, "labelled": int(labels.known.sum()), "notes": notes}
