"""Labelling a collection: which images to offer, saving the answers, and what they amount to."""

import itertools
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from stopgrad import jobs
from stopgrad.answers import trust
from stopgrad.answers.classifier import fit_classes
from stopgrad.answers.labels import RANDOM, RESERVED, Entry, Labels
from stopgrad.collection.images import Collection, Source
from stopgrad.data.sources.finding.data_names import folder_of
from stopgrad.record.known import Known
from stopgrad.record.record import Record


class Labelling:
    """A collection with the record of its labels."""

    def __init__(self, collection: Collection, record: Record) -> None:
        self.collection, self.record = collection, record
        self.lots = self.known().lots

    @classmethod
    def open(cls, run: str | Path, data: jobs.Data, labels: str | Path | None, device: str) -> "Labelling":
        """Embed the images. A table in a bucket or in another form is only read; the run's is written."""
        source, record = Source.labelled(run, data, labels, device, writing=True)
        return cls(source.embedded(), record)

    def known(self) -> Known:
        """Return what the record says now about the collection's images."""
        return self.record.read().take(self.collection.rows)

    def labels(self) -> Labels:
        """Return the labels as they are now."""
        return self.known().labels

    def notes(self, labels: Labels) -> list[str]:
        """Return what a user should know about the labels."""
        notes = list(self.record.read().notes)
        if (self.lots < RESERVED).sum() < trust.FEWEST and not labels.known.all():
            notes.append("this folder is too small to draw the random images for an accuracy")
        return notes

    def assess(self, labels: Labels) -> dict[str, Any]:
        """Return `trust.assess`, without a classifier as long as there is no accuracy to tell."""
        measurable = len(labels.classes) > 1 and labels.labelled_as(RANDOM).sum() >= trust.FEWEST
        collection, known = self.collection, self.known()
        if not measurable:
            return trust.assess(labels, None, ~known.learned)
        fit = fit_classes(collection.space, labels, groups=known.groups)
        return trust.assess(labels, fit.left_out, ~known.learned, fit.by_groups)

    def save(self, changes: Mapping[int, Entry], before: Mapping[int, str]) -> dict[int, Entry]:
        """Save a person's answers, see `Record.save`. Return them with the classes' usual spelling."""
        rows = {row: int(self.collection.rows[row]) for row in changes}
        entries = {rows[row]: entry for row, entry in changes.items()}
        saved = self.record.save(entries, {rows[row]: before.get(row, "") for row in changes})
        return {row: saved[rows[row]] for row in changes}

    @property
    def can_refit(self) -> bool:
        """Whether these are the images of a run of `adapt`."""
        source = self.collection.source
        return source.own and source.loaded.learner is None and folder_of(source.settings) is not None

    def refitted(self) -> "Labelling":
        """Solve the head again in a new run, and continue with that. It never sees the random sample."""
        source = self.collection.source
        out, data = (
            _next_run(source.loaded.folder.path),
            {"name": source.settings.name, "dir": source.settings.dir},
        )
        table = next((str(table) for table in reversed(self.record.tables) if table.exists()), "none")
        jobs.refit(source.run, table, out, data, device=source.loaded.embedder.device.type)
        collection = source.with_run(out).embedded()
        return Labelling(collection, self.record.with_run(collection.source.loaded))


def _next_run(run: Path) -> Path:
    """Return a free folder beside a run: NAME-refit1, NAME-refit2, ..."""
    run = run.resolve() if run.name in ("", "..") else run
    names = (f"{run.name.partition('-refit')[0]}-refit{number}" for number in itertools.count(1))
    return next(path for name in names if not (path := run.with_name(name)).exists())
