"""The shares of the classes in each sample of a folder. The commands and the page all get them here."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import torch

from stopgrad.classifiers.calibration import probabilities
from stopgrad.classifiers.labels import Ints, Labels
from stopgrad.classifiers.sample import RandomSample, as_drawn_in
from stopgrad.classifiers.sample_shares import (
    SampleShares,
    Tested,
    counted_classes,
    numbered,
    of_counted,
    sample_shares,
    shares_without_labels,
    unknown_among,
)
from stopgrad.classifiers.trust import are_classes, in_new_samples
from stopgrad.errors import UsageError
from stopgrad.jobs.classifying._classification import Classification
from stopgrad.jobs.counts import ALL, Counts, Shares, count_parts
from stopgrad.jobs.fitting import UNFAMILIAR, Predictions
from stopgrad.labels.record.known import KnownLabels

UNASKED, CELLS = 20_000, 10_000_000
"""Most shares of one kind of sample, and most images times classes, unless the user asks for the shares."""


def add_shares(result: Classification, without: str | Sequence[str], however_many: bool) -> None:
    """Add the counts and the shares of the samples to the figures."""
    predictions, known = result.predictions, result.known
    classes, counts, shares = predictions.model.classes, Counts(), Shares()
    without = names_of(without)
    predictions.figures.update(counts=counts, shares=shares, without=without, new_samples=None)
    if not classes:
        if without:
            raise UsageError("--without: is for classes, but these are measurements")
        return
    for way, parts in {ALL: [""] * len(result.embedded.ids), **result.samples}.items():
        names, samples = numbered(parts)
        if way != ALL:
            counts[way] = count_parts(parts, predictions.columns["class"], classes)
        if however_many or without or len(classes) <= min(UNASKED / len(names), CELLS / len(samples)):
            labels, found = estimated(predictions, known, names, samples, without)
            shares[way] = found.named(labels, samples, names)
        if known is not None and way in ("scene", "subfolder") and not predictions.figures["new_samples"]:
            predictions.figures["new_samples"] = _in_new_samples(predictions, known, samples, way)


def names_of(classes: str | Sequence[str]) -> list[str]:
    """Return the names of one class or of several. In Python, they may be given as numbers."""
    return [str(name) for name in np.atleast_1d(np.array(classes, object))]


def _in_new_samples(
    predictions: Predictions, known: KnownLabels, samples: Ints, way: str
) -> dict[str, Any] | None:
    figures, labels = predictions.figures, known.labels
    if not (figures["accuracy"] or figures["cross_validated"]):
        return None
    if predictions.held is None or are_classes(labels, samples):
        return None
    if (tested := Tested.apart(predictions.held, labels, samples)) is None:
        return None
    apart = np.full(len(samples), -1)
    apart[tested.rows] = tested.scores.argmax(1)
    found = in_new_samples(labels, apart, samples, RandomSample.of(labels, known.lots, known.later), figures)
    return found and {**found, "by": way}


def estimated(
    predictions: Predictions, known: KnownLabels | None, names: Sequence[str], samples: Ints,
    without: Sequence[str],
) -> tuple[Labels, SampleShares]:  # fmt: skip
    """Return the labels as they count for the `numbered` samples, and the shares in these."""
    model, columns = predictions.model, predictions.columns
    counted, unknown = counted_classes(model.classes, without), unknown_among(names)
    no_labels = replace(Labels.of({}, len(samples)), classes=tuple(model.classes))
    labels = as_drawn_in(samples, known.labels, known.lots) if known else no_labels
    assert predictions.scores is not None
    scores, unfamiliar = (
        predictions.scores.numpy(),
        np.array([flag == UNFAMILIAR for flag in columns["flag"]]),
    )
    of_folder = [one["share"] for one in predictions.figures["classes"]]
    if len(names) == 1 and all(of_folder):  # from the random sample or the audit, as in the table of classes
        ends = ([[share[end] for share in of_folder]] for end in ("value", "low", "high"))
        found = of_counted(SampleShares(*map(np.array, ends)), counted)
    elif predictions.held is not None:
        found = sample_shares(labels, predictions.held, scores, unfamiliar, samples, counted, unknown)
    else:
        chances = probabilities(predictions.scores, torch.tensor(columns["confidence"])).numpy()
        found = shares_without_labels(model, scores, chances, unfamiliar, samples, counted, unknown)
    # an audit may keep another class in the table than the scores give
    return labels, found.only_with(np.bincount(samples, [name not in without for name in columns["class"]]))
