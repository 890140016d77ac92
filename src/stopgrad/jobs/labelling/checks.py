"""`stopgrad label --accuracy`: ask for the images that bring a table to an accuracy, and that show it."""

import numpy as np

from stopgrad.classifiers.audit import Audit
from stopgrad.classifiers.checking import AUDIT, Checking, TableFigures, has_enough
from stopgrad.classifiers.labels import AUDITED, CHOSEN
from stopgrad.errors import UsageError
from stopgrad.jobs.images import ImageSource
from stopgrad.jobs.inference import inference_for
from stopgrad.labels.record.known import KnownLabels
from stopgrad.labels.record.record import Record


def can_check(known: KnownLabels) -> bool:
    """Whether the labels are enough to find likely errors; `UsageError` for measurements."""
    if known.values is not None:
        raise UsageError("--accuracy: is for classes, but these labels are measurements")
    return has_enough(known.labels)


def next_checks(
    source: ImageSource, record: Record, audit: Audit, count: int
) -> tuple[dict[str, list[int]], TableFigures]:
    """Classify all images, and continue the table's audit. Return the rows to ask for, and the figures."""
    known, audit.table = record.read(), (record.audit() or audit).table
    embedded, predictions = inference_for(source).fit(known)
    labels, columns = known.take(embedded.rows).labels, predictions.columns
    numbers = {name: number for number, name in enumerate(labels.classes)}
    predicted, readable = np.array([numbers[name] for name in columns["class"]]), audit.take(embedded.rows)
    checking = Checking.of(labels, predicted, np.array(columns["confidence"]), readable)
    rows, figures = checking.ask(count, readable)
    positions = np.full(len(record.ids), -1)
    positions[embedded.rows] = np.arange(len(embedded.rows))
    record.save_audit(readable.take(positions))
    return {AUDITED if figures["stage"] == AUDIT else CHOSEN: embedded.rows[rows].tolist()}, figures
