"""From vectors and labels to the table and the figures of `stopgrad classify`."""

from collections import Counter
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from stopgrad.answers import trust
from stopgrad.answers.classifier import fit_classes
from stopgrad.answers.model import Model
from stopgrad.answers.regression import fit_values
from stopgrad.collection.images import Collection
from stopgrad.progress import phase
from stopgrad.record.known import Known

UNFAMILIAR, DOUBTFUL = "unfamiliar", "doubtful label"
"""The values of the column ``flag``."""


class Answers(NamedTuple):
    """A model, the table that it gives, and the entries of the result. ``is_new``: it was fitted just now."""

    model: Model
    columns: dict[str, list[Any]]
    figures: dict[str, Any]
    is_new: bool = True


def fitted(collection: Collection, known: Known) -> Answers:
    """Fit a classifier, or a regression to measurements. ``known`` is about the collection's images."""
    return _classes(collection, known) if known.values is None else _values(collection, known, known.values)


def _classes(collection: Collection, known: Known) -> Answers:
    labels, unseen = known.labels, ~known.learned
    with phase("Classifying", kept=False):
        fit = fit_classes(collection.space, labels, unseen, known.groups)
        columns = _columns(fit.model, collection)
    for row in np.flatnonzero(labels.known):
        columns["class"][row] = columns["label"][row] = labels.classes[labels.index[row]]
        columns["confidence"][row] = round(1 - float(fit.against[row]), 4)
        columns["doubt"][row] = round(float(fit.doubt[row]), 4)
        doubtful = fit.doubtful[row]
        columns["flag"][row] = DOUBTFUL if doubtful else None
        columns["instead"][row] = labels.classes[fit.left_out[row]] if doubtful else None
    figures = trust.assess(labels, fit.left_out, unseen, fit.by_groups, lots=known.lots, later=known.later)
    sizes = Counter(columns["class"])
    figures["classes"] = [{**one, "images": sizes[one["name"]]} for one in figures["classes"]]
    return Answers(fit.model, columns, figures)


def _values(collection: Collection, known: Known, values: NDArray[np.float64]) -> Answers:
    model, error = fit_values(collection.space, values, known.groups)
    columns = _columns(model, collection)
    columns["label"] = [None if np.isnan(value) else value for value in values.tolist()]
    verdict = "There are too few labels to tell the error."
    if error is not None:
        verdict = (
            f"Each measured image, predicted from the others, is off by {error['mean_absolute']:.3g} on "
            f"average (R2 {error['r2']:.2f}). This holds for the rest only if they were picked at random."
        )
    return Answers(model, columns, {"error": error, "verdict": verdict})


def group_notes(known: Known, answers: Answers, has_scenes: bool) -> list[str]:
    """Say what groups and scenes mean for the figures."""
    figures, groups, notes = answers.figures, known.groups, []
    crossed = figures.get("cross_validated") or figures.get("error")
    if crossed and groups is not None:
        labelled = [label is not None for label in answers.columns["label"]]
        if (count := len(np.unique(groups.numpy()[labelled]))) > 1:
            notes.append(f"cross-validation holds out whole groups, of which {count:,} have labels")
        else:
            notes.append("all labels are in one group, so the figures say nothing about other groups")
    if has_scenes and (crossed or figures.get("accuracy")):
        notes.append("tiles of one scene are alike, so scenes without any label may fare worse")
    return notes


def applied(model: Model, collection: Collection) -> Answers:
    """Apply a saved model."""
    columns = _columns(model, collection)
    sizes = Counter(columns.get("class", ()))
    classes = [{"name": name, "labels": 0, "share": None, "images": sizes[name]} for name in model.classes]
    verdict = "Not measured on these images, since no labels of theirs were used."
    return Answers(model, columns, {"classes": classes or None, "verdict": verdict}, is_new=False)


def _columns(model: Model, collection: Collection) -> dict[str, list[Any]]:
    """Return the table as if no image had a label."""
    columns = {name: own.tolist() for name, own in model.predict(collection.vectors).items()}
    flags = [UNFAMILIAR if strange else None for strange in columns.pop("unfamiliar")]
    if model.classes:
        columns["class"] = [model.classes[number] for number in columns["class"]]
        columns["confidence"] = [round(value, 4) for value in columns["confidence"]]
    else:
        columns = {
            name: [float(f"{value:.7g}") if np.isfinite(value) else None for value in own]
            for name, own in columns.items()
        }
    empty = ("label", "doubt", "instead") if model.classes else ("label",)
    return {**columns, "flag": flags, **{name: [None] * len(flags) for name in empty}}
