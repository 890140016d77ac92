"""Labelling a collection: which images to offer, saving the answers, and what they amount to."""

import itertools
from collections.abc import Iterable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

from stopgrad import jobs
from stopgrad.answers import choice, trust
from stopgrad.answers.classifier import fit_classes
from stopgrad.answers.labels import CHOSEN, RANDOM, RESERVED, SKIPPED, Entry, Labels, lots_of
from stopgrad.collection.images import Collection, Source
from stopgrad.collection.label_file import COLUMNS, LabelFile, class_name, columns_of, names_scenes, record_of
from stopgrad.collection.tables import check_table, write_table
from stopgrad.data.sources.finding.data_names import folder_of
from stopgrad.data.sources.labels.label_kinds import are_measurements
from stopgrad.data.sources.labels.usual_names import counted, some
from stopgrad.data.sources.storage import place_of
from stopgrad.errors import UsageError, is_url, names_checked
from stopgrad.progress import display


class Labelling:
    """A collection with the labels in the table at ``path``, and others that are ``given``."""

    def __init__(self, collection: Collection, path: Path, given: Mapping[int, Entry]) -> None:
        self.collection, self.given, self.lots = collection, given, lots_of(collection.ids)
        self.file = LabelFile(path, folder_of(collection.source.settings) or Path(), collection.ids)
        self.file.read()

    @classmethod
    def open(cls, run: str | Path, data: jobs.Data, labels: str | Path | None, device: str) -> "Labelling":
        """Embed the images. A table in a bucket or in another form is only read; the run's is written."""
        table = None if labels in (None, "none") or is_url(labels) else Path(str(labels)).expanduser()
        is_new = table is not None and not (table.exists() and table.stat().st_size)
        if table is not None and (is_new or columns_of(table)):
            if is_new and table.suffix.lower() != ".csv":
                raise UsageError(f"--labels {table}: no such file; the name of a new one must end in .csv")
            source = Source.find(run, data, device)
            if not (source.settings.tile and names_scenes(table)):
                return cls(source.embedded(), table, {})
        collection = Source.find(run, data, device, labels=labels).embedded()
        source = collection.source
        if labels is None and (last := source.page_table) and last != source.default_table:
            return cls(collection, last, {})
        return cls(collection, source.default_table, collection.given)

    def labels(self) -> Labels:
        """Return the labels as they are now. Those of the table win."""
        own = self.file.read().entries
        kept = {row: entry for row, entry in own.items() if entry.label or row not in self.given}
        return Labels.of({**self.given, **kept}, len(self.lots))

    def notes(self, labels: Labels) -> list[str]:
        """Return what a user should know about the labels."""
        notes = self.file.read().notes
        unanswered = ~labels.known & np.isin(labels.asked, (SKIPPED, RANDOM)) & (self.lots < RESERVED)
        if count := int(unanswered.sum()):
            notes.append(f"{counted(count, 'random image')} got no label; the figures leave out such images")
        ids, now = self.collection.ids, labels.entries()
        if other := [ids[row] for row, entry in self.given.items() if now[row].label != entry.label]:
            notes.append(f"{self.file.path} overrules your other labels for {some(other)}")
        if (self.lots < RESERVED).sum() < trust.FEWEST and not labels.known.all():
            notes.append("this folder is too small to draw the random images for an accuracy")
        return notes

    def assess(self, labels: Labels) -> dict[str, Any]:
        """Return `trust.assess`, without a classifier as long as there is no accuracy to tell."""
        measurable = len(labels.classes) > 1 and labels.labelled_as(RANDOM).sum() >= trust.FEWEST
        collection = self.collection
        if not measurable:
            return trust.assess(labels, None, collection.unseen)
        fit = fit_classes(collection.space, labels, groups=collection.part.groups)
        return trust.assess(labels, fit.left_out, collection.unseen, fit.by_groups)

    def save(self, changes: Mapping[int, Entry], before: Mapping[int, str]) -> dict[int, Entry]:
        """Save a person's answers, see `LabelFile.write`. Return them with the classes' usual spelling."""
        classes, spelled = self.labels().classes, {}
        measured = not record_of(self.file.path).exists() and classes and are_measurements(classes, "label")
        if measured and not self.given:
            raise UsageError(f"Not saved: {self.file.path} holds measurements; add to it with --suggest.")
        for row, (label, asked) in changes.items():
            if asked == RANDOM and self.lots[row] >= RESERVED:
                raise UsageError(f"{self.collection.ids[row]} is not in the random sample")
            spelled[row] = Entry(label and class_name(label, classes), asked)
        self.file.write(spelled, before, self.given)
        self.collection.source.remember(self.file.path)
        return spelled

    @property
    def can_refit(self) -> bool:
        """Whether these are the images of a run of `adapt`."""
        source = self.collection.source
        return source.own and source.loaded.learner is None and folder_of(source.settings) is not None

    def refitted(self) -> "Labelling":
        """Solve the head again in a new run, and continue with that. It never sees the random sample."""
        source, labels = self.collection.source, self.labels()
        rows = np.flatnonzero(labels.known & (labels.asked != RANDOM))
        columns = {
            "id": [self.collection.ids[row] for row in rows],
            "label": [labels.classes[number] for number in labels.index[rows]],
        }
        out = _next_run(source.loaded.folder.path)
        with TemporaryDirectory() as folder:
            write_table(table := Path(folder) / "labels.csv", columns)
            data = {
                "name": source.settings.name,
                "dir": source.settings.dir,
                "image": "id",
                "label": "label",
                "label_kind": "classes",
            }
            jobs.refit(source.run, table, out, data, device=source.loaded.embedder.device.type)
        collection = source.with_run(out).embedded()
        collection.source.remember(self.file.path)
        return Labelling(collection, self.file.path, self.given)


@names_checked()
def suggest(
    run: str | Path, count: int, out: str | Path, data: jobs.Data = None, *,
    labels: str | Path | None = None, random: int = 0, device: str = "auto", quiet: bool = False,
) -> dict[str, Any]:  # fmt: skip
    """Write the images to label next into a table, whose column ``label`` is for you to fill.

    Args:
        run: a run folder.
        count: number of images to choose.
        out: a .csv file. If it has labels already, they are used and kept, and the images are added below.
        data: a folder; by default the run's images.
        labels: a table of the labels so far.
        random: number of random images to add. From 20 on, `classify` gives the accuracy.
        device: "auto", "cpu", "cuda" or "mps".
        quiet: whether to hide the progress.

    Returns:
        The ids of the ``chosen`` and of the ``random`` images.
    """
    path = check_table(out, (".csv",))
    if min(count, random) < 0 or not count + random:
        raise UsageError("--suggest: ask for at least one image")
    if path.exists() and path.stat().st_size and not columns_of(path):
        raise UsageError(f"--out {path}: exists, and is no table with 'id' and 'label'; choose another name")
    if labels not in (None, "none") and Path(str(labels)) != path and not place_of(str(labels)).exists():
        raise UsageError(f"--labels {labels}: no such file")
    with display(not quiet):
        work = Labelling.open(run, data, labels, device)
        collection, known, notes = work.collection, work.labels(), work.file.read().notes
        if collection.source.settings.tile and names_scenes(path):
            raise UsageError(f"--out {path}: its rows name scenes, not tiles; choose another name")
        if labels is None and known.known.all():
            known = Labels.of({}, len(collection.ids))
            notes.append("every image has a label already; these were chosen as if none had")
        target = Labelling(collection, path, known.entries())
        known = target.labels()
        chosen = choice.choose(collection.space, known, work.lots, count).tolist()
    drawn = choice.draw(known, work.lots, random + count - len(chosen)).tolist()
    if len(chosen) + len(drawn) < count + random:
        notes.append(f"only {len(chosen)} chosen and {len(drawn)} random images are left")
    inside = target.file.read().entries
    if outside := sum(row not in inside for row in np.flatnonzero(known.known)):
        notes.append(
            f"{path} lacks your {counted(outside, 'earlier label')}; join the tables before you classify"
        )
    changes = _asking(chosen, CHOSEN) | _asking(drawn, RANDOM)
    if path.exists():
        unanswered = [row for row, one in target.file.read().entries.items() if one == Entry("", CHOSEN)]
        target.file.write(dict.fromkeys(unanswered, Entry()) | changes, {}, {})
    else:
        cells = [(collection.ids[row], *entry) for row, entry in changes.items()]
        write_table(path, {name: [row[at] for row in cells] for at, name in enumerate(COLUMNS)})
    about = collection.described()
    ids = {key: [collection.ids[row] for row in rows] for key, rows in ((CHOSEN, chosen), (RANDOM, drawn))}
    return {**about, "out": str(path), **ids, "notes": [*about["notes"], *notes]}


def _asking(rows: Iterable[int], asked: str) -> dict[int, Entry]:
    return dict.fromkeys(rows, Entry("", asked))


def _next_run(run: Path) -> Path:
    """Return a free folder beside a run: NAME-refit1, NAME-refit2, ..."""
    run = run.resolve() if run.name in ("", "..") else run
    names = (f"{run.name.partition('-refit')[0]}-refit{number}" for number in itertools.count(1))
    return next(path for name in names if not (path := run.with_name(name)).exists())
