"""Labelling a folder: which images to offer, and what the answers amount to. Rows are those of the folder."""

import itertools
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from stopgrad import jobs
from stopgrad._utils.progress import phase
from stopgrad._utils.shell import quote
from stopgrad.classifiers import choice, trust
from stopgrad.classifiers._joined_groups import MOST_JOINED, are_most_joined
from stopgrad.classifiers.labels import CONFIRMED, RANDOM, RESERVED, Ints
from stopgrad.classifiers.sample import RandomSample
from stopgrad.data.describe import crop_notes
from stopgrad.data.finding.data_names import folder_of
from stopgrad.data.sources import listed_once
from stopgrad.errors import UsageError
from stopgrad.jobs import earlier
from stopgrad.jobs.classifying._own_tables import OwnTables, labels_name
from stopgrad.jobs.images import EmbeddedImages, ImageSource
from stopgrad.jobs.inputs import Inputs
from stopgrad.jobs.labelling import _preview as preview
from stopgrad.jobs.labelling._cascade import preview_of
from stopgrad.jobs.labelling._first_look import MOST, FirstLook
from stopgrad.jobs.labelling._improvement import Improvement, finetuned, replace_run
from stopgrad.jobs.labelling._new_run import NewRun
from stopgrad.jobs.labelling._pool import FIRST, Pool, Supply, Task, drawable
from stopgrad.labels.objects.arrays import LabelsLike
from stopgrad.labels.record.known import KnownLabels
from stopgrad.labels.record.record import Record
from stopgrad.stored.run import Run

_NOT_REPEATED = {"name", "dir", "labels", "rules", "opened"}
"""The data settings of a run that the command for a new run leaves out, or gives in another way."""


class Member(NamedTuple):
    """An image of a class, its label if any, how a new one counts, and a class that seems likelier."""

    row: int
    label: str
    asked: str
    instead: str | None = None


class Labelling:
    """The ``record`` of the labels, and the ``pool`` of vectors, which is replaced as the ``supply`` grows.

    Until a run is finished, ``encoder`` is that `NewRun`.
    """

    def __init__(self, inputs: Inputs, record: Record, encoder: ImageSource | NewRun) -> None:
        self.inputs, self.record, self.encoder = inputs, record, encoder
        record.read()  # a wrong table is reported before any long work
        if isinstance(encoder, ImageSource):
            self.supply = Supply.of(encoder)
        else:
            first = FirstLook(record.images.part, encoder.settings.sources, encoder.settings.device)
            self.supply = Supply(first, most=MOST)
        self.supply.fill(FIRST)
        self.pool = self.supply.pool()
        self._preview: preview.Preview | None = None

    @classmethod
    def open(cls, inputs: Inputs, classifier: str | Path | None = None) -> "Labelling":
        """Begin with a run. A table in a bucket or in another form is only read; the run's is written."""
        source, record = ImageSource.labelled(inputs, writing=True)
        earlier.begin(source, record, classifier)
        return cls(source.inputs, record, source)

    @classmethod
    def of_new_run(cls, new: NewRun, labels: LabelsLike) -> "Labelling":
        """Begin with the images of a run, whether or not it is finished."""
        inputs = Inputs.open(new.out, None, labels, new.settings.device)
        if new.is_finished:
            new.begin()
            return cls.open(inputs)
        with phase("Finding the images", kept=False), listed_once():
            record = Record(new.settings.data, new.out, labels=labels, writing=True)
        work = cls(inputs, record, new)
        new.begin()
        return work

    def reopened(self) -> "Labelling":
        """Find the images again, and use the run if it has been finished meanwhile."""
        if isinstance(self.encoder, NewRun):
            return self.of_new_run(self.encoder, self.table)
        return self.open(replace(self.inputs.with_run(self.inputs.run), labels=self.table))

    def with_run(self, run: Path) -> "Labelling":
        """Go on with the same images and table, and the encoder of a run that was made from this one."""
        source = replace(self.source, inputs=self.inputs.with_run(run))
        work = Labelling(source.inputs, self.record.with_run(source.loaded), source)
        replace_run(self.folder, run)
        return work

    @property
    def source(self) -> ImageSource:
        """The run with the images; `UsageError` if it is not finished."""
        if not isinstance(self.encoder, ImageSource):
            raise UsageError("This needs the encoder, which is still being adapted.")
        return self.encoder

    @property
    def folder(self) -> Path:
        """The folder of the run."""
        return self.encoder.loaded.folder.path if isinstance(self.encoder, ImageSource) else self.encoder.out

    @property
    def is_complete(self) -> bool:
        """Whether the run is finished, and all images are in the pool."""
        return isinstance(self.encoder, ImageSource) and self.pool.is_complete

    @property
    def table(self) -> LabelsLike:
        """The argument ``labels`` with which another command gets the same labels."""
        return self.record.path if self.record.path.exists() else self.inputs.labels

    def described(self) -> dict[str, Any]:
        """Return what the results of all commands say about the images."""
        counts = self.supply.described(self.record.images)
        if isinstance(self.encoder, ImageSource):
            counts["notes"] += crop_notes(self.record.images.oblong, self.encoder.loaded.embedder.resize.fit)
        counts["notes"] = [*self.warnings(), *counts["notes"]]
        return {"run": str(self.inputs.run), "data": self.record.settings.name, **counts}

    def warnings(self) -> list[str]:
        """Return `ImageSource.warnings`. For a folder, they give the command that goes on with a new run."""
        if not isinstance(source := self.encoder, ImageSource):
            return []
        if not (general := source.warnings()) or not isinstance(folder := folder_of(source.settings), Path):
            return general
        data = source.settings.model_dump(mode="json", exclude_defaults=True, exclude=_NOT_REPEATED)
        command = self._command("label", folder, data, _next_run(self.folder, "again"))
        return source.warnings(f"adapt again and keep your labels: {command}")

    def collection(self, pool: Pool) -> EmbeddedImages:
        """Return the images of a complete pool with one kind of vectors, so that copies have equal ones."""
        ids = [self.record.ids[row] for row in pool.rows]
        vectors = pool.vectors if pool.cheap is None else pool.cheap.vectors
        return EmbeddedImages(self.source, ids, vectors, pool.rows, {})

    def offers(self, only_random: bool = False) -> list[choice.Offer]:
        """Return a few images to label. Chosen ones come from the pool, random ones from the whole folder."""
        known, pool = self.record.read(), self.pool
        inside = known.take(pool.rows)
        chosen = [] if only_random else choice.chosen_round(pool.space, inside.labels, inside.lots)
        chosen = [offer._replace(row=int(pool.rows[offer.row])) for offer in chosen]
        return choice.with_random(chosen, known.labels, drawable(known, pool.unreadable))

    def of_class(self, name: str, refused: Sequence[int], count: int) -> Ints:
        """Do `choice.of_class` in the pool."""
        pool = self.pool
        inside, places = self.record.read().take(pool.rows), np.flatnonzero(np.isin(pool.rows, refused))
        return pool.rows[
            choice.of_class(pool.space, inside.labels, inside.lots, name, places.tolist(), count)
        ]

    def members(self, name: str, predicted: bool) -> list[Member]:
        """Return the images that are labelled or else ``predicted`` as a class, likely errors first."""
        known, pool = self.record.read(), self.pool
        labels, can_fit = known.labels, preview.can_fit(pool.rows, known)
        if name not in labels.classes or (predicted and not can_fit):
            return []
        number = labels.classes.index(name)
        if predicted:
            classes, leads = preview.predictions(pool, known)
            rows = np.flatnonzero(~labels.known & (classes == number))
            return [Member(row, "", CONFIRMED) for row in rows[np.argsort(leads[rows])].tolist()]
        rows = np.flatnonzero(labels.index == number)
        members = [Member(row, name, str(labels.asked[row])) for row in rows.tolist()]
        if not can_fit:
            return members
        matrix = Run(self.folder).label_matrix if known.learned.any() else None
        doubt, instead = preview.doubts(pool, known, matrix)
        # Hints would bring the labels that test the classifier closer to it, and so raise its accuracy.
        is_test = RandomSample.of(labels, known.lots, known.later).labelled
        doubt[is_test] = instead[is_test] = -1
        names = (*labels.classes, None)
        members.sort(key=lambda member: -doubt[member.row])
        return [member._replace(instead=names[instead[member.row]]) for member in members]

    def assess(self) -> dict[str, Any]:
        """Return `trust.assess`, and ``notes``. Only the run's own encoder gives an accuracy."""
        known, pool = self.record.read(), self.pool
        labels, lots, notes = known.labels, drawable(known, pool.unreadable), list(known.notes)
        if isinstance(self.encoder, NewRun) and labels.labelled_as(RANDOM).any():
            notes.append("the accuracy is measured once the encoder is adapted")
        left_out, by_groups, predicted = self._scored(known, pool)
        figures = trust.assess(
            labels, left_out, ~known.learned, by_groups, predicted=predicted, lots=lots, later=known.later
        )
        if by_groups is not None and are_most_joined(known.groups, by_groups.groups, labels.known):
            notes.append(MOST_JOINED)
        if (lots < RESERVED).sum() < trust.FEWEST and not labels.known.all() and not figures["accuracy"]:
            notes.append("this folder is too small to draw the random images for an accuracy")
        order = self.record.in_order(labels.classes)
        figures["classes"].sort(key=lambda one: order.index(one["name"]))
        return {**figures, "labelled": int(labels.known.sum()), "notes": notes}

    def out_for(self, wanted: Path) -> Path:
        """Return a name for the table of classes under which it replaces no other."""
        record = self.record
        tables = OwnTables(self.folder, record.settings, record.own, record.images.part, labels_name(record))
        return tables.name_for(wanted)

    def command(self, out: Path) -> str:
        """Return the command that classifies these images with these labels."""
        return self._command("classify", self.inputs.run, self.inputs.data, out)

    def _command(self, verb: str, place: Path, data: Mapping[str, Any], out: Path) -> str:
        words: list[object] = ["stopgrad", verb, place]
        table = self.table if self.record.read().labels.known.any() else self.record.path
        for name, value in data.items():
            if name in ("name", "tile"):
                words += ["--data" if name == "name" else "--tile", value]
            elif name != "opened":
                words += ["--set", f"data.{name}={json.dumps(value, default=str, ensure_ascii=False)}"]
        if isinstance(table, str | Path):
            words += ["--labels", table]
        return " ".join(quote(str(word)) for word in (*words, "--out", out))

    @property
    def improvement(self) -> Improvement | None:
        """How the labels can improve the encoder; None unless these are the images of a finished run."""
        source = self.encoder
        if not isinstance(source, ImageSource) or not source.own or folder_of(source.settings) is None:
            return None
        return Improvement.of(source.loaded.learner is None, len(self.record.ids), self.inputs.has_objects)

    @property
    def can_refit(self) -> bool:
        """Whether these are the images of a finished run of `adapt`."""
        return self.improvement is not None and self.improvement.refits

    def refitted(self) -> "Labelling":
        """Solve the head again in a new run, and continue with that. It never sees the random sample."""
        source = self.source
        out = _next_run(source.loaded.folder.path, "refit")
        table, data = self._for_new_run()
        jobs.refit(source.run, table, out, data, device=source.loaded.embedder.device.type, quiet=True)
        return self.with_run(out)

    def finetuning(self) -> tuple[Path, Callable[[], tuple[bool, str]]]:
        """Return a free folder, and a call of `finetuned` that writes it. Another process can make it."""
        out, (table, data) = _next_run(self.folder, "finetuned"), self._for_new_run()
        return out, partial(finetuned, self.folder, table, out, data, self.source.loaded.embedder.device.type)

    def _for_new_run(self) -> tuple[LabelsLike, dict[str, Any]]:
        """Return the labels and the images, as arguments of the command that makes a new run."""
        given = "none" if self.inputs.labels is None else self.inputs.labels
        table = next((str(table) for table in reversed(self.record.tables) if table.exists()), given)
        given_settings = {name: value for name, value in self.inputs.data.items() if name != "labels"}
        return table, {**given_settings, "name": self.source.settings.name, "dir": self.source.settings.dir}

    def next_task(self, known: KnownLabels) -> Task | None:
        """Return what to compute first. Last come the full vectors that the accuracy depends on."""
        task, pool = self.supply.next_task(known), self.pool
        if task is None and self._can_score(known, pool):
            return self.supply.in_full(self._preview_for(known, pool).uncertain)
        return task

    def _scored(self, known: KnownLabels, pool: Pool) -> preview.Scored:
        return self._preview_for(known, pool).scored if self._can_score(known, pool) else preview.Scored()

    def _can_score(self, known: KnownLabels, pool: Pool) -> bool:
        has_sample = RandomSample.of(known.labels, known.lots, known.later).size >= trust.FEWEST
        return isinstance(self.encoder, ImageSource) and has_sample and preview.can_fit(pool.rows, known)

    def _preview_for(self, known: KnownLabels, pool: Pool) -> preview.Preview:
        last = self._preview  # another thread may replace it
        if last is None or last.known is not known or last.pool is not pool:
            last = self._preview = preview_of(pool, known)
        return last


def _next_run(run: Path, kind: str) -> Path:
    """Return a free folder beside a run: for the kind "refit" NAME-refit1, NAME-refit2, ..."""
    run = run.resolve() if run.name in ("", "..") else run
    first = run.name.partition("-refit")[0].partition("-finetuned")[0]
    names = (f"{first}-{kind}{number}" for number in itertools.count(1))
    return next(path for name in names if not (path := run.with_name(name)).exists())
