"""The shares in each sample as the page shows them, and the random images that narrow their intervals.

A request only reads the last `SharesEstimate`. The next one is made in the background.
"""

from typing import NamedTuple

import numpy as np

from stopgrad.classifiers.choice import ROUND, Offer
from stopgrad.classifiers.labels import DIRECTED, Labels
from stopgrad.classifiers.sample_shares import SampleFigures
from stopgrad.jobs.images import ImageSource
from stopgrad.jobs.labelling.directed import next_directed
from stopgrad.labels.record.record import Record

AHEAD, ANSWERS = 200, 24
"""Number of images that an estimate draws, and of answers after which the next one is due."""


class Question(NamedTuple):
    """What a sample is, by default the `main_way`, and the classes that are left out of the denominator."""

    by: str | None = None
    without: tuple[str, ...] = ()


class SharesEstimate(NamedTuple):
    """The shares of the ``samples`` with these ``labels``, and the ``rows`` to ask for next."""

    labels: Labels
    by: str
    samples: dict[str, SampleFigures]
    rows: list[int]

    @classmethod
    def of(cls, question: Question, source: ImageSource, record: Record) -> "SharesEstimate":
        """Classify all images."""
        labels = record.read().labels
        rows, shares = next_directed(source, record, AHEAD, *question)
        return cls(labels, *shares.popitem(), rows)

    def changes(self, labels: Labels) -> int:
        """Return how many images have been answered or corrected since; all if a class has come or gone."""
        if set(labels.classes) != set(self.labels.classes):
            return len(labels.index) + ANSWERS
        now = np.array([*map(labels.classes.index, self.labels.classes), -1])[self.labels.index]
        return int(((now != labels.index) | (labels.open != self.labels.open)).sum())


class Sampler:
    """Keeps the estimates for a ``record``.

    Attributes:
        due: the question that should be answered next.
        estimates: the last one for each question.
    """

    def __init__(self, record: Record) -> None:
        self._record = record
        self.due: Question | None = None
        self.estimates: dict[Question, SharesEstimate] = {}

    def estimate(self, question: Question, changes: int = 1) -> SharesEstimate | None:
        """Return the last estimate, if any. After so many ``changes`` of the labels, a new one is `due`."""
        labels, last = self._record.read().labels, self.estimates.get(question)
        if len(labels.classes) < 2:
            return None
        if last is None or last.changes(labels) >= changes:
            self.due = question
        return last

    def offers(self, question: Question) -> list[Offer]:
        """Return a few images of the samples with the widest intervals. They have no suggestion."""
        last, is_open = self.estimate(question, ANSWERS), self._record.read().labels.open
        return [Offer(row, DIRECTED) for row in last.rows if is_open[row]][:ROUND] if last else []
