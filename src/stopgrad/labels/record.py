"""The labels of a folder from all their sources. Rows are those of all its images; no vector is needed."""

import copy
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from threading import RLock
from typing import Any

import numpy as np

from stopgrad._utils.locks import file_lock
from stopgrad.classifiers.audit import Audit
from stopgrad.classifiers.labels import (
    CHOSEN,
    CONFIRMED,
    DIRECTED,
    RANDOM,
    Earlier,
    Entry,
    Mask,
)
from stopgrad.data.files.storage import Place, exists, place_of, resolved
from stopgrad.data.finding.data_names import folder_of
from stopgrad.data.labels.folders.folder_tables import without_label_rasters
from stopgrad.data.labels.in_memory.arrays import LabelsLike, is_in_memory
from stopgrad.data.labels.interpreter import same
from stopgrad.data.labels.tracking.choices import Choices
from stopgrad.data.labels.tracking.content import Contents
from stopgrad.data.labels.tracking.history import LOTS, History
from stopgrad.data.labels.tracking.lines import Line, class_name
from stopgrad.data.labels.tracking.table import Said, Scope, Table
from stopgrad.data.settings import NONE
from stopgrad.data.sources import DataSettings
from stopgrad.data.sources.in_memory import names_in_memory, without_own_labels
from stopgrad.errors import UsageError
from stopgrad.labels import sharing
from stopgrad.labels.answers import Answering, means_unsure
from stopgrad.labels.audit_file import AuditFiles
from stopgrad.labels.copied_audit import follow_audit
from stopgrad.labels.copying import take_over
from stopgrad.labels.defaults import Defaults, is_copy
from stopgrad.labels.folder import Folder
from stopgrad.labels.groups import add_groups_of_run
from stopgrad.labels.joining import (
    about_open_questions,
    current,
    entries_of,
    known_from,
    merged,
)
from stopgrad.labels.known import KnownLabels
from stopgrad.labels.layers import Finder, Layers
from stopgrad.labels.lots import keep_draw, read_draw
from stopgrad.labels.places import Places, are_own
from stopgrad.labels.refusals import Refusals
from stopgrad.runs.loading import LoadedRun
from stopgrad.runs.seen_labels import Learned
from stopgrad.runs.whereabouts import keep_objects
from stopgrad.stored.run import RunFolder


class Record:
    """Finds the images of ``settings``, and reads and writes their labels. Any thread may use it.

    Args:
        settings: the images. Their ``labels`` are the run's table.
        run: the folder of the run, which need not exist yet.
        own: whether the images are the run's.
        labels: by default the table that was last used, or else the run's labels.
        writing: whether labels will be saved. The table may then be a new one.
        loaded: the run, if it exists.
        changed: the settings that the user has named.
    """

    def __init__(
        self, settings: DataSettings, run: Path, own: bool = True, labels: LabelsLike = None,
        writing: bool = False, loaded: LoadedRun | None = None, changed: Collection[str] = (),
    ) -> None:  # fmt: skip
        self._places, self._loaded = Places.of(run, settings, own), loaded
        restored = sharing.restore(self._places)
        defaults = Defaults.of(loaded, settings, changed, self._places, labels, writing)
        settings, no_table = defaults.settings, isinstance(labels, str) and labels == NONE
        if (root := folder_of(settings)) is not None and settings.tile:
            for table in (settings.labels, None if is_in_memory(labels) else labels, self._places.added_to):
                settings = without_label_rasters(settings, None if table is None else str(table), root)
        self.settings = settings.but(labels=NONE) if no_table and root else settings
        replaces_own = names_in_memory(settings) and settings.labels is None and is_in_memory(labels)
        without_own = without_own_labels(self.settings, labels) if replaces_own else self.settings
        has_table = not no_table and any(one is not None for one in (labels, defaults.last, defaults.given))
        self.folder = Folder.find(without_own, has_table)
        self.images, self.own = self.folder.images, own
        self._contents = Contents(self.images.part, root or Path(), RunFolder(run).splits)
        if (objects := self._contents.objects) is not None:
            objects.earlier.look_in(run)
        self.ids, self.row_of = self._contents.ids, self._contents.row_of
        self._refusals = Refusals(self._contents)
        workers = 0 if writing else self.images.part.workers  # a server must not fork
        self.audit_files = AuditFiles(self.images.part, workers)
        scope = Scope(self._contents, RunFolder(run), own, self.images.classes or (), writing)
        self.finder = Finder(self.folder, scope, self._places, defaults)
        self._layers = self._find(labels)
        self._layers.notes += [*restored, *defaults.notes]
        self._continued = self._sources()
        sharing.back_up(self._places)
        add_groups_of_run(self.finder, self._layers)
        self._of_run = self.finder.said_by_the_run(self._layers)
        self._borrowed: Path | None = None
        self._borrowed = follow_audit(self.top, self.audit, self._places.folders, self.audit_files)
        self._draw, self._draw_is_saved = read_draw(self._layers.tables, self._contents), False
        if own:
            keep_draw(self._draw, self._layers.tables, self._contents)
        self._learned = self._learned_by(loaded)
        self._earlier: Earlier | None = None
        self._earlier_choices = Choices()
        self._inherit_choices()
        self._earlier_order: Sequence[str] = ()
        self._whatever_classes = False
        self._threads = RLock()
        if writing:
            self.remember_objects()
        self._keep_outlines()
        self._last: tuple[list[Said], KnownLabels] | None = None

    @classmethod
    def of_run(
        cls, loaded: LoadedRun, settings: DataSettings, labels: LabelsLike = None, writing: bool = False,
        changed: Collection[str] = (),
    ) -> "Record":  # fmt: skip
        """Open the record for a finished run."""
        return cls(settings, loaded.folder.path, are_own(loaded, settings), labels, writing, loaded, changed)

    @property
    def path(self) -> Path:
        """The table that is written."""
        return Path(str(self._layers.tables[-1].place))

    @property
    def tables(self) -> list[Place]:
        """The tables whose labels hold."""
        return [table.place for table in self._layers.tables]

    @property
    def top(self) -> Table | None:
        """The table that overrules all others, if there is any."""
        return next(reversed(self._layers.tables), None)

    def read(self) -> KnownLabels:
        """Return what is known now; `UsageError` names a line that is wrong."""
        with self._threads:
            said = [table.read() for table in (*self._layers.for_groups, *self._layers.tables)]
            refused = self._refusals.read(table.folder for table in self._layers.tables if table.tracked)
            if self._last is None or self._last[0] != said or self._last[1].refused != refused:
                known = known_from(self.finder, self._layers, self._of_run, self._draw, self._learned)
                known = replace(known, refused=refused)
                self._last = said, known.added_to(self._earlier, self._whatever_classes)
            return self._last[1]

    def add_to(
        self, earlier: Earlier, choices: Choices, order: Sequence[str], whatever_classes: bool = False
    ) -> None:
        """Let the labels add to those of other images; by default not if all classes differ.

        Their ``choices`` and the ``order`` of their classes hold until the table has its own.
        """
        self._earlier_choices, self._earlier_order = choices.for_other_images(), order
        self._earlier, self._whatever_classes, self._last = earlier, whatever_classes, None

    def compare_with(self, name: str | Path) -> None:
        """Add the table of another person. Its labels are not used, but those that differ are listed."""
        if not exists(place := place_of(name)):
            raise UsageError(f"--labels {name}: no such file")
        self._layers.compared.append(table := self.finder.table(place, tracked=False))
        self._layers.notes += table.read().notes
        self._last = None

    def add_note(self, note: str) -> None:
        """Add to the notes of what is known."""
        self._layers.notes.append(note)
        self._last = None

    def test_part(self) -> Mask:
        """Return the images that a table puts into the test part, or else their subfolder."""
        is_test = self.folder.test_part()
        copied = [table.read() for table in self._layers.for_groups if not table.is_of_run]
        for said in (*copied, *self._said()):
            for row, line in said.lines.items():
                if line.split:
                    is_test[row] = line.split == "test"
        return is_test

    def to_ask_again(self) -> list[int]:
        """Return the unanswered objects that lie where labelled ones were split or merged.

        They are asked without a suggestion, so those that are kept for the random sample may be too.
        """
        lost = [line.key for said in self._said() for line in said.placed.missing if line.label]
        if (objects := self._contents.objects) is None or not lost:
            return []
        known, names = self.read(), map(objects.name, objects.overlapping(lost))
        rows = np.array([self.row_of[name] for name in names if name in self.row_of], np.int64)
        again: list[int] = rows[known.labels.open[rows]].tolist()
        return again

    def rows_without_file(self) -> int:
        """Return how many rows of the tables are about none of the images."""
        return sum(said.without_file for said in self._said())

    def save(
        self, changes: Mapping[int, Entry], before: Mapping[int, str], order: list[str] | None = None,
        exactly: bool = False,
    ) -> dict[int, Entry]:  # fmt: skip
        """Save a person's answers, all or none. Return them with the classes' usual spelling.

        Args:
            changes: new entries by row. An empty one takes an answer back.
            before: the labels that the person saw; none for rows that are left out.
            order: a new `class_order`.
            exactly: whether the entries were in the table before, and are written as they are.

        Raises:
            Conflict: if an image has another label by now.
        """
        with self._changing() as (said, lines):
            if any(line.value is not None for line in said.lines.values()):
                raise UsageError(f"Not saved: {self.path} holds measurements; add to it with --suggest.")
            # a class whose labels all change may get another spelling
            others = [line.label for row, line in lines.items() if line.label and row not in changes]
            classes = dict.fromkeys(others + ([] if self._earlier is None else self._earlier.names.tolist()))
            answering = Answering(self.ids, lines, classes, self._draw, self.settings)
            spelled, history = answering.entries(changes, before, exactly), said.history
            if history.choices:
                old = {row: line.label for row, line in lines.items()}
                new = old | {row: entry.label for row, entry in spelled.items()}
                history.choices = history.choices.followed(old, new)
            history.class_order = history.class_order if order is None else order
            history.class_order = history.ordered(
                [*classes, *(entry.label for entry in spelled.values())], self._earlier_order
            )
            self._write(said, spelled, confirm=True)
        return spelled

    def refuse(self, classes: Iterable[tuple[int, str]], holds: bool = True) -> None:
        """Save that some rows do not have a class, or take that back."""
        with self._changing() as (said, _):
            table, changes = self._layers.tables[-1], dict[int, set[str]]()
            before = self._refusals.read([table.folder])
            for row, name in classes:
                own = changes.setdefault(row, set(before.get(row, ())))
                own.add(name) if holds else own.discard(name)
            if self.path.exists():
                table.leave_as_it_is()
            else:  # later commands find the hidden folder by its table
                self._write(said, {})
            self._refusals.change(table.folder, changes)

    def rows_now(self, names: Collection[str]) -> dict[str, int]:
        """Do `Contents.rows_now`."""
        with self._threads:
            return self._contents.rows_now(names)

    def rename(self, old: str, new: str) -> dict[int, Entry]:
        """Give a class another name, which may be that of a second class. Return the new entries."""
        with self._threads:
            labels = self.read().labels
            if labels.earlier is not None and old in labels.earlier.names:
                raise UsageError(f"'{old}' is a class of the earlier labels, and keeps its name.")
            rows = [row for row, entry in labels.entries().items() if entry.label == old]
            if not old or not rows or not new.strip():
                raise UsageError("A class needs a name." if rows else f"There is no class '{old}'.")
            order, others = self.class_order(), [name for name in labels.classes if name != old]
            if (name := new if new == old else class_name(new, others)) not in others:  # it keeps its key
                order = [name if one == old else old if one == name else one for one in order]
            if name not in labels.classes and means_unsure(name, others, self.settings):
                raise UsageError(f"A table would read '{name}' as unsure; choose another name.")
            return self.save(dict.fromkeys(rows, Entry(name)), dict.fromkeys(rows, old), order)

    def present_order(self) -> list[str]:
        """Return the `class_order`, without saving it."""
        history = self.top.read().history if self.top else History()
        return history.ordered(self.read().labels.classes, self._earlier_order)

    def class_order(self) -> list[str]:
        """Return the classes in the order of the page's keys. One without labels keeps its place."""
        with self._threads:
            order, table = self.present_order(), self._layers.tables[-1]
            if order != table.read().history.class_order and self.path.exists():
                with suppress(UsageError), table.changing() as said:  # else an edit could change the keys
                    said.history.class_order = order
                    said.history.save(table.folder)
            return order

    def ask(self, wanted: Mapping[int, str]) -> None:
        """Add empty lines for images, with how each was picked. They replace earlier unanswered choices."""
        with self._changing() as (said, lines):
            if said.restored:  # writing would put them back
                raise UsageError(
                    f"{self.path} lacks the page's last answers, as an older copy would; keep or drop them "
                    "in stopgrad label, or give --out a new name"
                )
            unanswered = [
                row for row, line in said.lines.items() if not line.label and line.asked in (CHOSEN, DIRECTED)
            ]
            changes = dict.fromkeys(unanswered, Entry())
            for row, asked in wanted.items():
                now = lines.get(row, Line("", ""))  # a label may have been typed in the meantime
                if not now.label or (now.asked, asked) == (CONFIRMED, RANDOM):
                    changes[row] = Entry("", asked)
            self._write(said, changes)

    def audit(self) -> Audit | None:
        """Return the audit of the last table that has one."""
        folders = filter(None, [self._borrowed, *(table.folder for table in reversed(self._layers.tables))])
        return next(filter(None, map(self.audit_files.read, folders)), None)

    def save_audit(self, audit: Audit) -> None:
        """Keep an audit with the table that is written."""
        with self._changing():
            self.audit_files.save(audit, self._layers.tables[-1].folder)
            self._layers.tables[-1].leave_as_it_is()
            self._borrowed = None

    def drawing(self) -> AbstractContextManager[bool]:
        """Return a `file_lock` for reading, continuing and saving the audit. Two at once would draw two."""
        return file_lock(self._layers.tables[-1].folder / "audit.lock")

    def choices(self, all_made: bool = False) -> Choices:
        """Return the user's for the shares, or else the earlier classifier's, as far as they apply now."""
        with self._threads:
            made = next(
                filter(None, (said.choices for said in reversed(self._said()))), self._earlier_choices
            )
            return made if all_made else made.among(self.read().labels.classes)

    def choose(self, **changes: Any) -> None:
        """Change some of the `choices`, and keep them with the table."""
        made = self.choices(all_made=True)
        with self._changing() as (said, _):
            said.history.choices = replace(said.history.choices or made, **changes)
            if self.path.exists():
                said.history.save(self._layers.tables[-1].folder)
            else:  # the history of a missing table is dropped
                self._write(said, {})

    def disputed(self) -> dict[int, Entry]:
        """Return the page's answer for the rows that an editor has changed too. `save` brings it back."""
        with self._threads:
            return entries_of(self._said()[-1].disputed) if self.tables else {}

    def keep_edits(self, rows: Iterable[int]) -> None:
        """Accept what the table has in these rows, if they are `disputed`."""
        with self._changing() as (said, _):
            self._layers.tables[-1].settle(said, said.disputed.keys() & set(rows))

    def restored(self) -> dict[int, Entry] | None:
        """Return `Said.restored` of the last table. Any `save` writes these answers into the file again."""
        with self._threads:
            return self._said()[-1].restored

    def split(self) -> list[tuple[str, str]]:
        """Return the old and the new name of each class that was renamed while others used its old name."""
        with self._threads:
            renamed, classes = self._said()[-1].history.renamed, self.read().labels.classes
            return [(old, new) for old, new in renamed.items() if old in classes and new in classes]

    def keep_apart(self, old: str) -> None:
        """Accept that a `split` class is two."""
        with self._changing() as (said, _):
            said.history.renamed.pop(old, None)
            said.history.save(self._layers.tables[-1].folder)

    def continued_in(self, path: Path, keep: bool = True) -> "Record":
        """Return a record that writes another table. To ``keep`` the labels so far, they are copied there.

        A table that has only other classes is about another question, and gets none.
        """
        self._layers.notes += about_open_questions(self._layers.tables[-1], self.ids)
        self._last = None
        if self._layers.tables[-1].is_at(path):
            return self
        if not (table := self.finder.table(path)).can_write:
            why = "its rows name scenes, not tiles" if self.settings.has_scenes else "it has another form"
            raise UsageError(f"--out {path}: {why}; choose another name")
        other = copy.copy(self)
        other._layers, other._last, other._draw_is_saved = self.finder.below(table), None, False
        other._borrowed = None
        other._layers.notes += self._layers.notes
        earlier = [one for one in self._layers.tables if one.read().lines and not one.is_at(path)]
        other._layers.for_groups += [*self._layers.for_groups, *earlier]
        lines = merged(self.finder, self._layers, [said.as_saved() for said in self._said()])
        classes = table.read().classes
        related = not classes or any(same(line.label) in classes for line in lines.values())
        if (table.folder / LOTS).exists() or not (keep and related):
            other._draw = read_draw(other._layers.tables, self._contents)
        other._continued = self._continued if keep and related else set()
        if keep and related:
            other._layers.subfolders |= self._layers.subfolders
            with other._changing() as (said, _):
                other._write(said, take_over(self.finder, other._layers, said, earlier, lines))
            begun = self.audit_files.read(table.folder)
            if not (begun and begun.table) and (audit := self.audit()) is not None:
                other.save_audit(audit)
            if refused := [(row, name) for row, names in self.read().refused.items() for name in names]:
                other.refuse(refused)
        elif keep and lines:
            other._layers.notes.append(f"{path} has other classes, so your earlier labels were not added")
        return other

    def with_run(self, loaded: LoadedRun) -> "Record":
        """Return the same labels for another run of these images, which remembers their table."""
        other = copy.copy(self)
        other._loaded, other._learned, other._last = loaded, self._learned_by(loaded), None
        other._earlier = None  # its vectors are those of the old encoder
        other._places = replace(self._places, run=loaded.folder.path)
        other._remember_written(copied=True)
        return other

    def remember_opened(self) -> None:
        """Do `remember_given` for a page, whose own table need not exist before the first answer."""
        if table := next((one for one in reversed(self._layers.tables) if exists(one.place)), None):
            self._remember_given(table)

    def remember_given(self) -> None:
        """Let the run read the same table when a command names none. Without a table, it forgets that."""
        self._remember_given(self.top)

    def _remember_given(self, table: Table | None) -> None:
        last = self.finder.defaults.last
        self.remember_objects()
        if self.own and (table is None or table.is_file):
            given = None if table is None or table.is_at(last) else table.place
            with suppress(OSError):  # labels can be used where nothing can be written
                self._places.remember_given(given, self.finder.columns_in(table) if table else {})

    def remember_objects(self) -> None:
        """Let the run use these masks or boxes when a command names none."""
        if self.own and self._loaded is not None and self._loaded.settings.data.objects:
            with suppress(OSError):  # labels can be used where nothing can be written
                keep_objects(self._loaded.folder, self._loaded.settings.data, self.settings)

    def _inherit_choices(self) -> None:
        """Give a copied or renamed table the project's choices. Its first change saves them with it."""
        if self.own and not any(said.choices for said in self._said()):
            self._earlier_choices = self._places.choices or Choices()

    def _keep_outlines(self) -> None:
        """Keep the objects with the run and with the tables, so that their labels can follow them."""
        if (objects := self._contents.objects) is not None:
            tables = (table.folder for table in self._layers.tables if table.tracked)
            for folder in (*[self._places.run] * (self._loaded is not None), *tables):
                objects.earlier.keep_in(folder)

    def _remember_written(self, copied: bool = False) -> None:
        if self.top and self.top.can_write and self.path.exists():
            sharing.share(self._places, self.path, self.finder.columns, self._continued, copied)

    def _sources(self) -> set[Place | None]:
        """Return the tables whose labels hold, and None if those of the run's settings do."""
        base, sources = self.finder.place_of_run(), {resolved(table) for table in self.tables}
        if base is None:
            has_base = self._layers.subfolders and self.settings.labels is None
        else:
            has_base = resolved(base) in sources and not is_copy(base)
        return {*sources, *[None] * has_base}

    def _find(self, labels: LabelsLike) -> Layers:
        loaded, defaults, notes = self._loaded, self.finder.defaults, list[str]()
        if labels is None and defaults.last is None and defaults.given is None:
            notes = self._places.check()
            if loaded is not None:
                loaded.whereabouts.check_table(self.settings)
        layers = self.finder.open(labels)
        reads_copy = labels is None and bool(layers.tables) and is_copy(layers.tables[0].place)
        if reads_copy and loaded is not None and loaded.is_finetuned:
            notes.append(
                "with the labels as they were at the fine-tuning; for later changes, add --labels FILE, "
                "or --labels none for subfolders"
            )
        layers.notes += notes
        return layers

    def _learned_by(self, loaded: LoadedRun | None) -> Learned | None:
        return None if loaded is None else Learned(loaded, self.settings, self.images.part)

    def _said(self) -> list[Said]:
        return [table.read() for table in self._layers.tables]

    @contextmanager
    def _changing(self) -> Iterator[tuple[Said, dict[int, Line]]]:
        """Context for `_write`, with the last table and the lines of all as they are now."""
        *others, table = self._layers.tables
        with self._threads:
            below = [other.read() for other in others]
            with table.changing() as said:
                if self._earlier is None and self._earlier_choices != Choices():
                    said.history.choices = said.history.choices or self._earlier_choices
                yield said, current(self.finder, self._layers, [*below, said])
            with suppress(OSError):  # the labels are saved, even if the run cannot be written
                self._remember_written()
            self._keep_outlines()

    def _write(self, said: Said, changes: Mapping[int, Entry], confirm: bool = False) -> None:
        *others, table = self._layers.tables
        if said.history.origin.subfolders is None and self._layers.origin is not None:
            said.history.origin = replace(self._layers.origin)
        for other in others:
            if not other.is_file:  # the table must do without the program that has given these
                given = {row: entry for row, entry in entries_of(other.read().lines).items() if entry.label}
                changes = {**{row: entry for row, entry in given.items() if row not in said.lines}, **changes}
                named = filter(None, other.read().table.classes.values())  # a class may be called NA
                said.history.origin.classes = sorted({*said.history.origin.classes, *named})
        if not self._draw_is_saved and any(entry.asked == RANDOM for entry in changes.values()):
            self._draw.save(table.folder, self._contents)
            self._draw_is_saved = True
        table.write(said, changes, self._groups_to_copy(said), confirm)

    def _groups_to_copy(self, said: Said) -> dict[int, str]:
        """Return the groups of the tables that the last one has copied or adds to, except the run's."""
        tables = (*self._layers.for_groups, *self._layers.tables[:-1])
        lines = (pair for one in tables if not one.is_of_run for pair in one.read().lines.items())
        return {row: line.group for row, line in lines if line.group}
