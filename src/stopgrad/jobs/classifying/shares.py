"""The shares of the classes in each subfolder, scene, group and batch of a folder."""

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
    Share,
    Tested,
    counted_classes,
    sample_shares,
    shares_without_labels,
)
from stopgrad.classifiers.trust import are_classes, in_new_samples
from stopgrad.errors import UsageError
from stopgrad.jobs.counts import ALL, Shares, samples_of
from stopgrad.jobs.fitting import UNFAMILIAR, Predictions
from stopgrad.jobs.images import EmbeddedImages
from stopgrad.labels.record.known import KnownLabels

UNASKED, CELLS = 20_000, 10_000_000
"""Most shares of one kind of sample, and most images times classes, unless the user asks for the shares."""


def add_shares(
    embedded: EmbeddedImages, predictions: Predictions, known: KnownLabels | None,
    without: str | Sequence[str], however_many: bool,
) -> None:  # fmt: skip
    """Add the shares to the figures. A saved classifier has nothing ``known``."""
    classes, shares = predictions.model.classes, Shares()
    without = [without] if isinstance(without, str) else list(without)
    predictions.figures.update(shares=shares, without=without, new_samples=None)
    if not classes:
        if without:
            raise UsageError("--without: is for classes, but these are measurements")
        return
    no_labels = replace(Labels.of({}, len(embedded.ids)), classes=tuple(classes))
    ways = samples_of(embedded, known.group_names if known else None, predictions.columns.get("batch"))
    for way, parts in {ALL: [""] * len(embedded.ids), **ways}.items():
        names, samples = np.unique(parts, return_inverse=True)
        if however_many or without or len(classes) <= min(UNASKED / len(names), CELLS / len(samples)):
            labels = as_drawn_in(samples, known.labels, known.lots) if known else no_labels
            found = estimated(predictions, labels, samples, without)
            shares[way] = found.named(labels, samples, names.tolist())
        if known is not None and way != ALL and not predictions.figures["new_samples"]:
            predictions.figures["new_samples"] = _in_new_samples(predictions, known, samples, way)
    for one in [] if without or ALL not in shares else predictions.figures["classes"]:
        if share := one["share"]:  # from the folder's random sample, as in the table of classes
            shares[ALL][""]["classes"][one["name"]] = Share(
                share=share["value"], low=share["low"], high=share["high"]
            )


def _in_new_samples(
    predictions: Predictions, known: KnownLabels, samples: Ints, way: str
) -> dict[str, Any] | None:
    figures, labels = predictions.figures, known.labels
    if way in ("group", "batch") or not (figures["accuracy"] or figures["cross_validated"]):
        return None  # these have figures of their own
    if predictions.held is None or are_classes(labels, samples):
        return None
    if (tested := Tested.apart(predictions.held, labels, samples)) is None:
        return None
    apart = np.full(len(samples), -1)
    apart[tested.rows] = tested.scores.argmax(1)
    found = in_new_samples(labels, apart, samples, RandomSample.of(labels, known.lots, known.later), figures)
    return found and {**found, "by": way}


def estimated(
    predictions: Predictions, labels: Labels, samples: Ints, without: str | Sequence[str]
) -> SampleShares:
    """Return the shares in the ``samples`` (N,)."""
    counted, scores = counted_classes(labels.classes, without), predictions.scores
    assert scores is not None
    unfamiliar = np.array([flag == UNFAMILIAR for flag in predictions.columns["flag"]])
    if predictions.held is not None:
        return sample_shares(labels, predictions.held, scores.numpy(), unfamiliar, samples, counted)
    chances = probabilities(scores, torch.tensor(predictions.columns["confidence"]))
    return shares_without_labels(
        predictions.model, scores.numpy(), chances.numpy(), unfamiliar, samples, counted
    )
