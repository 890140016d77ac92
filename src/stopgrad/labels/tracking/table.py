"""One table of labels with its store: the only code that changes either.

A change is committed to the store first. The table is then replaced whole, with the edits that it had. If
that fails, it is an older copy like any other, which `exchange` brings up to date.
"""

import glob
import hashlib
import os
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from stopgrad._utils.files import whole_file
from stopgrad._utils.text_files import encode
from stopgrad.data.files.storage import Place, Stamp, exists, is_folder, resolved, stamp_of
from stopgrad.data.finding.set_aside import paths_aside
from stopgrad.data.labels.interpreter import LabelTable, same
from stopgrad.data.labels.tables.label_table import about_segmentation
from stopgrad.data.labels.tables.sheet import OF_MAPS, Sheet, as_text, asked_of, csv_text, is_new
from stopgrad.data.labels.tables.spreadsheet import GivenTable, clean
from stopgrad.data.labels.tables.table_columns import heading
from stopgrad.data.settings import DataSettings
from stopgrad.data.tiles.grid import is_region, parsed_object
from stopgrad.data.usual_names import counted, some
from stopgrad.errors import ReadFailure, UsageError, first_line
from stopgrad.labels.tracking import exchange
from stopgrad.labels.tracking.content import Contents
from stopgrad.labels.tracking.history import (
    BESIDE_TABLE,
    History,
    Origin,
    find_store,
    is_known,
    store_in,
)
from stopgrad.labels.tracking.lines import Line, Lines, group_column, names_of, of_any_table, of_sheet
from stopgrad.labels.tracking.placing import DECODED, Placed, Placer
from stopgrad.stored import project
from stopgrad.stored.answers import Entry, SignedEntry
from stopgrad.stored.project import AUDIT, COMMAND, FIRST, LABEL, SAMPLE, UNMARKED, Changes, Revision
from stopgrad.stored.run import RunFolder

BEFORE_LABELLING = 500
"""Most images of an unknown table that are read before a person can label. `classify` reads the rest."""
READINGS = 3
"""How often a table is read if it changes meanwhile."""
REFILL = 2.0
"""Seconds to wait for a table that has become empty. Most editors empty a file before they write it."""


class Conflict(UsageError):
    """An image has got another label since it was shown."""


@dataclass(frozen=True, eq=False)
class Scope:
    """What all tables of a record share.

    Attributes:
        own: whether the images are the run's.
        classes: those of the subfolders.
        writing: whether a person is waiting to add labels.
    """

    contents: Contents
    run: RunFolder
    own: bool
    classes: Collection[str]
    writing: bool


@dataclass(frozen=True, eq=False)
class Said:
    """What a table and its store say at one moment: a line by row.

    Attributes:
        merged: where the file is behind the ``sheet``.
        levels: those of `LabelTable`, by row.
        beside: the row of each key of the history that needs no line.
    """

    lines: dict[int, Line]
    merged: exchange.Merged
    table: LabelTable
    notes: list[str]
    without_file: int
    placed: Placed
    history: History
    sheet: Sheet | None
    levels: dict[str, dict[int, str]]
    beside: dict[str, int]

    @property
    def question(self) -> str:
        """The heading of the labels."""
        return self.table.title

    @property
    def classes(self) -> set[str]:
        """The labels, whatever their letter case."""
        return set(map(same, {line.label for line in self.lines.values()} - {""}))

    @property
    def disputed(self) -> dict[int, SignedEntry]:
        """The page's answer for the rows that an editor has changed too."""
        return self._differing(self.history.disputed)

    @property
    def seconds(self) -> dict[int, SignedEntry]:
        """The answer that does not hold, for the rows about which two people disagree."""
        return self._differing(self.history.seconds)

    def answer(self, row: int) -> SignedEntry:
        """Return the label of an image, with the person who gave it."""
        line = self.lines.get(row, Line("", ""))
        return SignedEntry(line.label, line.asked, self.history.answers.get(line.key, SignedEntry()).by)

    def classes_by_row(self, by_key: Mapping[str, list[str]]) -> dict[int, set[str]]:
        """Place the classes that the history has ``ruled_out``, or ``passed``."""
        by_row = dict[int, set[str]]()
        for key in by_key.keys() & self.beside.keys():
            by_row.setdefault(self.beside[key], set()).update(by_key[key])
        return by_row

    def _differing(self, answers: Mapping[str, SignedEntry]) -> dict[int, SignedEntry]:
        by_row = {self.beside[key]: one for key, one in answers.items() if key in self.beside}
        return {row: one for row, one in by_row.items() if not exchange.agree(one, self.answer(row))}


class Table:
    """The table at ``place``, which need not exist yet. Only one that is ``tracked`` changes its store.

    A table that is ``given`` in Python has a place only in name.

    Attributes:
        is_of_run: whether the run's settings name it, and not the user. It is then only read.
        is_file: whether it was not given in Python.
        store: as of the last `read`.
        failure: why the file could not be written after the last change, if so.
    """

    is_of_run = False

    def __init__(
        self,
        place: Place,
        scope: Scope,
        settings: DataSettings,
        tracked: bool = True,
        given: GivenTable | None = None,
    ) -> None:
        self._given, self.is_file = given, given is None
        self.place, self.settings, self._scope = place, settings.but(labels=str(place)), scope
        self._of_refit = place.name == scope.run.label_table.name
        self.tracked = tracked and not self._of_refit  # splits.json describes its images
        self.folder = _hidden_folder(place, scope.run)
        self.store, self.failure = store_in(self.folder), ""
        self._placer = Placer(scope.contents)
        if scope.contents.objects is not None:
            scope.contents.objects.earlier.look_in(self.folder)
        self._to_read = BEFORE_LABELLING if scope.writing else None
        self._is_first_reading, self._was_filled = True, False
        self._has_written = False
        self._bytes = b""  # of the file that was last read or written
        self._last: tuple[Stamp | None, Said] | None = None
        self._added: dict[int, Line] | None = {}  # the new lines of a change, unless it has done more

    @property
    def can_write(self) -> bool:
        """Whether it is text on this machine, in which a line names one image."""
        sheet = self.read().sheet
        is_ours = self.tracked and not self.is_of_run
        return is_ours and isinstance(self.place, Path) and bool(sheet and sheet.separator)

    def is_at(self, place: Place | None) -> bool:
        """Whether a place is this table's."""
        return place is not None and resolved(place) == resolved(self.place)

    def read(self) -> Said:
        """Read the table as it is now; `UsageError` names a line that is wrong."""
        for _ in range(READINGS):
            if (last := self._current(stamp := self._stamp())) is not None:
                return last
            keeps, is_first = self.tracked and not is_new(self.place), self._is_first_reading
            with self.store.locked() if keeps else nullcontext():
                said = self._read()
                if self._stamp() != stamp:  # an editor is saving it, and the lines may only seem to be gone
                    self._is_first_reading = is_first
                    continue
                if keeps:
                    self._keep(said)
            self._last = stamp, said
            break
        return said

    def _stamp(self) -> Stamp | None:
        return stamp_of(self.place) if exists(self.place) and not is_folder(self.place) else None

    def _current(self, stamp: Stamp | None) -> Said | None:
        """Return the last reading, unless the table has changed, or more of the store than an audit."""
        if (last := self._last) is None or last[0] != stamp:
            return None
        if self.store.has_news():
            self._last, known = None, list(self.store.revisions)
            self.store.refresh()
            kinds = {kind for one in self.store.revisions[len(known) :] for _, kind in one.changes}
            if self.store.revisions[: len(known)] != known or kinds != {AUDIT}:
                return None
            self._last = last
        return last[1]

    @contextmanager
    def changing(self) -> Iterator[Said]:
        """Context for one transaction, with the table as it is now. No other writer comes in between.

        Change the history, or `put` answers, and make each step a `revision`. They are on the disk when the
        context ends, and an error leaves none.
        """
        try:
            with self.store.locked():
                self._await_editor()
                said = self._current(stamp := self._stamp())
                if said is None or self._bytes != self._file_bytes():
                    said = self._read()
                self._last, self._added, self.failure = None, {}, ""
                self.revision(said)
                count = len(self.store.revisions)
                yield said
                self.revision(said)
                self._commit(said, stamp, count)
        except ReadFailure:
            raise
        except OSError as error:
            raise UsageError(f"Not saved: {self.place}: {error.strerror or first_line(error)}") from error

    def revision(
        self,
        said: Said,
        source: str = COMMAND,
        person: str = "",
        words: str = "",
        more: Changes | None = None,
    ) -> Revision | None:
        """End a step within `changing`. ``more`` are entries that the history does not have."""
        return self.store.add(said.history.changes(self.store) | (more or {}), source, person, words)

    def keep(self, changes: Changes) -> bool:
        """Save entries that are no person's step. Return whether that was possible."""
        with suppress(UsageError):  # labels can be used where nothing can be written
            with self.changing() as said:
                self.revision(said, more=changes)
            return True
        return False

    def _commit(self, said: Said, stamp: Stamp | None, count: int) -> None:
        """Save the revisions, of which those after ``count`` are the change, and then the table."""
        store, sheet, added = self.store, said.sheet, self._added
        kinds = {kind for one in store.revisions[count:] for _, kind in one.changes}
        is_missing = is_new(self.place)
        writes = added != {} or is_missing
        if writes and (sheet is None or sheet.separator is None):
            raise UsageError(f"Not saved: {self.place}: needs one column 'id' and one column 'label'")
        if sheet is not None and is_missing:  # later commands find the store by its table
            self._write(csv_text([sheet.cells[sheet.top]]).encode(errors="backslashreplace"))
        if writes and not said.merged.is_marked and not store.now(UNMARKED):
            store.add({UNMARKED: {"": count}})  # until it is written, each table is a copy of this one
        store.commit()
        if sheet is not None and writes:
            sheet.mark(store.mark)
            try:
                self._write(encode(csv_text(sheet.cells, str(sheet.separator)), sheet.encoding))
            except OSError as error:
                hint = "; is it open in a spreadsheet?" if isinstance(error, PermissionError) else ""
                self.failure = f"{self.place}: {error.strerror or first_line(error)}{hint}"
                self._last = None if kinds or is_missing else (stamp, said)
                return
            with suppress(OSError):  # the next reading does the same
                store.add({UNMARKED: {"": None}})
                store.commit()
            stamp = self._stamp()
            if added is None or is_missing or self._file_bytes() != self._bytes:  # an editor takes no lock
                return
            for row, line in added.items():  # parsing a long table again is slow
                said.lines[row], said.placed.lines[row] = line, [line]
                if line.label:
                    said.table.columns["label"][line.row] = line.label
            said = replace(said, merged=exchange.Merged(is_marked=True))
        if kinds.intersection(BESIDE_TABLE):
            said = replace(said, beside=self._beside(said.history))
        self._last = stamp, said

    def _write(self, content: bytes) -> None:
        def check() -> None:
            if self._file_bytes() != self._bytes:  # an editor takes no lock
                raise OSError("another program has just saved it")

        file = Path(os.path.realpath(str(self.place)))  # a link keeps its target
        if not self._has_written:  # a kill may have left one, and nobody else writes now
            for left in file.parent.glob(f".{glob.escape(file.name)}.[0-9]*.tmp{file.suffix}"):
                left.unlink(missing_ok=True)
        with whole_file(file, check) as temporary:
            temporary.write_bytes(content)
        self._has_written = True
        self._bytes, self._was_filled = content, True

    def _await_editor(self) -> None:
        end = time.monotonic() + REFILL
        while self._was_filled and exists(self.place) and is_new(self.place) and time.monotonic() < end:
            time.sleep(0.02)
        self._was_filled = not is_new(self.place)

    def put(self, said: Said, changes: Mapping[int, SignedEntry], groups: Mapping[int, str] = {}) -> None:
        """Change answers within `changing`. The table is then written, even if there are none.

        Args:
            said: from `changing`.
            changes: new answers by row. An empty one removes its line, unless that says more.
            groups: by row, for lines that have none.
        """
        sheet, history, ids = said.sheet, said.history, self._scope.contents.ids
        only_adds = self._added == {} and groups.keys().isdisjoint(changes) and self._only_adds(said, changes)
        self._added = None
        if sheet is None or sheet.separator is None:
            return
        history.origin.group = group_column(sheet, self.settings, history) or history.origin.group
        column, added = history.origin.group or "group", dict[int, Line]()
        sheet.add_question(label := sheet.question)
        for number, (row, answer) in enumerate(changes.items()):
            old, lines = said.placed.lines.get(row, ()), self._lines_for(said, sheet, row, answer)
            for at in lines:
                sheet.put(at, label, answer.label)
                sheet.put(at, asked_of(label), answer.asked)
                if row in groups and any(answer.entry) and not sheet.get(at, column):
                    sheet.put(at, column, groups[row])
                if (key := sheet.get(at, "id")) not in history.images:
                    self._placer.bind_one(key, row, history, decoded=number < DECODED)
                if answer.label:
                    history.labels[key] = answer.label
                    history.unclear.discard(key)
                added[row] = Line(key, key, *answer.entry, at=at, row=at)
            cells = dict[str, list[Entry]]()
            for at in sorted({*lines, *(line.at for line in old if line.at is not None)}):
                entry = Entry(sheet.get(at, label), sheet.get(at, asked_of(label)))
                cells.setdefault(sheet.get(at, "id"), []).append(entry)
            for key, entries in cells.items():
                entry = exchange.fullest(*entries)
                history.answers[key] = SignedEntry(
                    *entry, answer.by * (entry.label == clean(as_text(answer.label)))
                )
                if not any(entry):
                    del history.answers[key]
        if history.disputed:
            for key, row in said.beside.items():
                if row in changes and (changes[row].label or changes[row].by):
                    history.disputed.pop(key, None)
        touched = (line for row in changes for line in said.placed.lines.get(row, ()))
        sheet.drop_bare([line.at for line in touched if line.at is not None])
        if only_adds and added and all(line.key == ids[row] for row, line in added.items()):
            self._added = added

    def show(self, said: Said, keys: Mapping[str, Iterable[str]]) -> None:
        """Let the table follow a revision that was added to the store, in these keys of each question."""
        vars(said.history).update(vars(History.of(self.store, said.history.question)))
        if said.sheet is not None:
            exchange.put_back(said.sheet, self.store, keys)
        self._added = None

    def key_for(self, said: Said, row: int) -> str:
        """Return a key for what is said about an image beside the table."""
        if (key := self._free_key(row, said.history)) not in said.history.images:
            self._placer.bind_one(key, row, said.history, decoded=False)
        return key

    def rows_of(self, keys: Iterable[str], history: History) -> dict[str, int]:
        """Return the row of those of some keys whose image is there."""
        numbered, contents = dict(enumerate(keys)), self._scope.contents
        names = numbered
        if numbered and contents.objects is not None:  # each may be of another segmentation
            rows = contents.rows_now([key.removeprefix("./") for key in numbered.values()])
            names = {at: contents.ids[rows[key]] if key in rows else key for at, key in numbered.items()}
        with suppress(UsageError):  # a short name may fit several images by now
            names = names_of(names, contents, history)
        placed = self._placer.place([Line(key, names[at]) for at, key in numbered.items()], history)
        return {line.key: row for row, lines in placed.lines.items() for line in lines}

    def _beside(self, history: History) -> dict[str, int]:
        return self.rows_of(history.disputed | history.seconds | history.ruled_out | history.passed, history)

    def _only_adds(self, said: Said, changes: Mapping[int, SignedEntry]) -> bool:
        """Whether changes are new lines with old classes, which leave the meaning of all others as it is."""
        history, ids = said.history, self._scope.contents.ids
        if said.merged.behind or said.table.notes or said.table.measurements:
            return False
        if not any(answer.by and answer.label for answer in history.answers.values()):
            return False
        classes = {"", *(line.label for line in said.lines.values())}
        return all(
            label in classes
            and asked
            and by
            and row not in said.placed.lines
            and ids[row] not in history.answers
            for row, (label, asked, by) in changes.items()
        )

    def _lines_for(self, said: Said, sheet: Sheet, row: int, answer: SignedEntry) -> list[int]:
        """Return the lines to put an answer in. Only a label replaces a cell such as NA."""
        lines = []
        for line in said.placed.lines.get(row, ()):
            if line.at is None or not (answer.label or line.label or not sheet.get(line.at, sheet.question)):
                continue
            if line in said.placed.moved and not (answer.label or line.label):
                sheet.put(
                    line.at, asked_of(sheet.question), ""
                )  # a person finds an image by its present name
            else:
                lines.append(line.at)
        if lines or not any(answer.entry):
            return lines
        return [sheet.add_line(self._free_key(row, said.history))]

    def _free_key(self, row: int, history: History) -> str:
        """Return an image's id, after ./ if a line about an earlier image of this name has taken it."""
        contents = self._scope.contents
        name = contents.ids[row].encode(errors="backslashreplace").decode()  # as it is read back
        back = clean(as_text(name))
        is_broken = "\r" in name or ("\n" in name and not set(name).isdisjoint(",;\t|"))
        if is_broken or (back != name and contents.names.rows([back], [0]) != [row]):
            raise UsageError(f"Not saved: a table cannot name the file {name!r}; rename it.")
        while (earlier := history.images.get(clean(as_text(name)))) and not contents.is_same(row, earlier):
            name = f"./{name}"
        return name

    def _read(self, contested: Collection[str] = ()) -> Said:
        """Read store and table. What follows from them is added to the store, but not committed."""
        scope, placer, store = self._scope, self._placer, self.store
        self._last, self._bytes, merged = None, self._file_bytes(), exchange.Merged()
        self._was_filled |= bool(self._bytes)
        store.refresh()
        with self._named_in_errors():
            sheet = self._sheet()
            marks = self._unknown_marks(sheet)
            is_renamed = bool(marks) and find_store(store, marks, with_files=self.tracked)
            if is_renamed and scope.contents.objects is not None:
                scope.contents.objects.earlier.look_in(self.folder)
            if sheet is not None and sheet.separator is not None and (self.tracked or store.revisions):
                merged = exchange.merge(
                    sheet, store, None if is_new(self.place) else self.place.name, contested
                )
        history = self._history(sheet)
        found = self._lines(sheet, history)
        if is_renamed:  # that is how a user says that the labels are meant for new pictures
            history.forget({line.key for line in placer.place(found.lines, history).replaced})
            found = self._lines(sheet, history)
        if self._is_first_reading and (scope.own or any(line.asked for line in found.lines)):
            if scope.own and self.is_at(scope.run.label_table):
                placer.recall_run_for_own_table(found.lines, history)
            disputed = [Line(key, key) for key in history.disputed]
            placer.recall_run([*found.lines, *disputed], history, self._written())
        placed = placer.place(found.lines, history)
        others = [store.now((one, LABEL)) for one in store.questions(LABEL) if one != history.question]
        outdated = {line.key for line in placer.rewritten(placed, history)}
        # the answers to another question would still be about the old picture
        if outdated := {key for key in outdated if not any(key in own and own[key].label for own in others)}:
            history.forget(outdated)
            found = self._lines(sheet, history)
            placed = placer.place(found.lines, history)
        behind = merged.behind.get(history.question, {})
        if not contested and (keys := _contradicted(placed, behind)):
            return self._read(keys)
        self._is_first_reading = not self.tracked
        history.unclear |= placer.unclear(placed, history, self._written())
        labels = {line.key: line.label for line in found.lines if line.key and line.label}
        saved = labels | {key: cell.label for key, cell in behind.items()}
        history.note_splits(
            {key: label for key, label in saved.items() if label} if behind else labels, labels
        )
        history.follow_renames(labels, scope.classes)
        history.choices = history.choices and history.choices.followed(history.labels, labels)
        history.labels = labels
        history.earlier_classes.intersection_update(labels.values())
        history.unclear &= history.labels.keys()
        if history.unclear:
            placed = placer.place([_unless_unclear(line, history) for line in found.lines], history)
        with self._named_in_errors():
            lines = placed.all_merged()
        notes = [*found.table.notes, *self._notes(placed, history, sheet)]
        unknown = found.table.rows_without_file + len(placed.missing) + len(placed.replaced)
        levels, beside = self._levels(found, lines), self._beside(history)
        return Said(lines, merged, found.table, notes, unknown, placed, history, sheet, levels, beside)

    def _unknown_marks(self, sheet: Sheet | None) -> set[str]:
        """Return the revisions that a file names, unless the store knows one of them."""
        marks = set(sheet.marks().values()) if sheet is not None and self.is_file else set()
        return set() if is_known(self.store, marks) else marks

    def _levels(self, found: Lines, lines: Mapping[int, Line]) -> dict[str, dict[int, str]]:
        """Return the columns of samples by row. An image without a line of its own is found by its name."""
        if not found.table.levels:
            return {}
        row_of = self._scope.contents.row_of
        places = {row_of[name]: at for at, name in found.names.items() if name in row_of}
        places |= {row: line.row for row, line in lines.items()}
        return {
            level: {row: cells[at] for row, at in places.items() if at in cells}
            for level, cells in found.table.levels.items()
        }

    def _file_bytes(self) -> bytes:
        """Return what shows whether the file must be parsed again before writing. Its time is too coarse."""
        if self._scope.writing and isinstance(self.place, Path) and self.place.suffix.lower() not in OF_MAPS:
            with suppress(OSError):
                return self.place.read_bytes()
        return b""

    def _written(self) -> int:
        """Return when the table was saved, in nanoseconds; now, if that is not known."""
        is_known = isinstance(self.place, Path) and self.place.is_file()
        return stamp_of(self.place).modified if is_known else time.time_ns()

    def _sheet(self) -> Sheet | None:
        """Return the cells, if the table has our form, or can take it for labelling."""
        settings, contents, known = self.settings, self._scope.contents, self.store.questions(LABEL)
        if heading(settings.image or "id") != "id":
            return None
        sheet = Sheet.of_rows(self._given.rows()) if self._given else Sheet.read(self.place)
        if sheet is None:
            return None
        sheet.question = heading(settings.label or (FIRST if FIRST in known else sheet.first_question))
        if sheet.question not in (*sheet.questions, *known):
            return None
        is_answered = any(one.by for one in self.store.now((sheet.question, LABEL)).values())
        if sheet.has_asked or self._of_refit or is_answered or sheet.question != FIRST or sheet.marks():
            return sheet
        if not self._scope.writing:
            return None
        keys = [cells["id"] for cells in sheet.body().values() if cells["id"] and cells["label"]]
        if settings.has_scenes:
            return sheet if all(map(is_region, keys)) else None  # a line may name a scene
        if all(key in contents.row_of for key in keys):
            return sheet
        folders = {folder for name in contents.ids for folder in name.split("/")[:-1]}
        names_folders = any(key.rstrip("/").rpartition("/")[2] in folders for key in keys)
        return None if names_folders or any(map(contents.names.is_ambiguous, keys)) else sheet

    def _history(self, sheet: Sheet | None) -> History:
        """Return the history that holds for a sheet. A CSV file passes its own on to a workbook."""
        store = self.store
        history = History.of(store, FIRST if sheet is None else sheet.question)
        named = history.named_in_page
        if is_new(self.place) and not history.disputed:  # the table was deleted, and begins anew
            history.forget(history.images.keys() - self._keys_beside())
            history.origin, history.class_order, history.choices = Origin(), [], None
        if not named and (sheet is None or not sheet.has_asked):
            history.origin = Origin()  # another table was saved over ours
        elif not named and any(one.by and one.label for one in self._replaced_by_edit(history.question)):
            history.origin.kind = "classes"  # the page has named them, even if it calls one 0.5
        if sheet is None or not isinstance(self.place, Path) or self.place.suffix.lower() == ".csv":
            return history
        (of_csv := store_in(project.folder_beside(self.place.with_suffix(".csv")))).refresh()
        earlier = History.of(of_csv, history.question)
        if not history.images:
            history.origin = earlier.origin
            store.add({topic: dict(of_csv.now(topic)) for topic in (SAMPLE, (history.question, AUDIT))})
        history.images, history.names = earlier.images | history.images, earlier.names | history.names
        history.earlier_classes |= earlier.earlier_classes
        if earlier.named_in_page:
            history.origin.kind = "classes"
        return history

    def _replaced_by_edit(self, question: str) -> Iterator[SignedEntry]:
        """Yield the answers whose place the labels of this reading have taken."""
        store, topic = self.store, (question, LABEL)
        if not store.is_saved and (last := store.revisions[-1]).source == project.TABLE:
            keys = (key for key, new in last.changes.get(topic, {}).items() if new and new.label)
            yield from filter(None, (store.at(topic, key, last.number - 1) for key in keys))

    def _removed_by_edits(self, history: History) -> list[str]:
        """Return the keys whose label an editor has removed since stopgrad has last changed one."""
        store, topic, keys = self.store, (history.question, LABEL), list[str]()
        for one in reversed(store.revisions):
            if one.source in (project.PAGE, COMMAND) and topic in one.changes:
                break
            for key in one.changes.get(topic, ()) if one.source == project.TABLE else ():
                old = store.at(topic, key, one.number - 1)
                if old and old.label and key not in history.labels and key not in history.disputed:
                    keys.append(key)
        return sorted(set(keys))

    def _keys_beside(self) -> set[str]:
        """Return the keys about which any question has an entry that needs no line."""
        topics = ((question, kind) for kind in BESIDE_TABLE for question in self.store.questions(kind))
        return {key for topic in topics for key in self.store.now(topic)}

    def _lines(self, sheet: Sheet | None, history: History) -> Lines:
        scope = self._scope
        settings = self.settings.with_classes([*scope.classes, *history.earlier_classes])
        if sheet is None:
            return of_any_table(scope.contents, history, settings, scope.own, self._given)
        classes = {*scope.classes, *filter(None, self._given.classes.values() if self._given else ())}
        with self._named_in_errors():
            if self._of_refit:
                classes = {cells["label"] for cells in sheet.body().values()}
                settings = settings.but(label_kind="classes")
            found = of_sheet(sheet, scope.contents, history, settings, classes)
        found.table.notes = [f"{self.place.name}: {note}" for note in found.table.notes]
        return found

    def _keep(self, said: Said) -> None:
        """Record the images of new lines, and forget those of lines that were removed."""
        placed, history = said.placed, said.history
        count = self._placer.bind(placed, history, self._to_read)
        if self._to_read is not None and count == BEFORE_LABELLING:
            self._to_read = 0
        present = (
            line for lines in (*placed.lines.values(), placed.missing, placed.replaced) for line in lines
        )
        if said.sheet is not None:  # another form shows only the lines of this folder that have a value
            history.forget(history.images.keys() - {line.key for line in present} - self._keys_beside())
        self.revision(said)
        with suppress(OSError):  # labels can be used where nothing can be written
            self.store.commit()

    def _notes(self, placed: Placed, history: History, sheet: Sheet | None) -> Iterator[str]:
        table = self.place.name
        if self._unknown_marks(sheet):
            yield (
                f"{table}: its labels are used, but not the audit and the choices that were made with them; "
                "these are in the hidden folder beside the table that it was copied from"
            )
        if removed := self._removed_by_edits(history):
            yield (
                f"{table}: an edit has removed {counted(len(removed), 'label')}: "
                f"{some(removed)}; to bring them back, press Undo in stopgrad label before you go on"
            )
        if sheet is None and self.settings.label is None and history.named_in_page:
            yield f"{table}: the page's answers are not used, since it lacks the column 'id' or 'label'"
        missing = [line for line in placed.missing if line.label or not self._of_refit]
        if self._scope.contents.objects is not None:
            ids, lost = self._scope.contents.ids, [line for line in missing if parsed_object(line.key)]
            missing = [line for line in missing if not parsed_object(line.key)]
            kept = ((line, ids[row]) for row, own in placed.lines.items() for line in own if line.label)
            changed = sum(not (line.key or now).endswith(now.rpartition("/")[2]) for line, now in kept)
            if changed or any(line.label for line in lost):
                yield f"{table}: {about_segmentation(changed, sum(bool(line.label) for line in lost))}"
        if missing and isinstance(root := self._scope.contents.root, Path):
            aside = paths_aside(root)
            missing = [line for line in missing if line.name not in aside]
        if missing:
            names = (line.name if line.at is None else f"{line.key} (line {line.at + 1})" for line in missing)
            yield f"{table}: {counted(len(missing), 'row')} without a file: {some(names)}"
        if moved := sorted(line.key for line in placed.moved if line.label):
            yield f"{table}: {counted(len(moved), 'label')} followed a file to its new name: {some(moved)}"
        if unclear := sorted(history.unclear):
            yield (
                f"{table}: {counted(len(unclear), 'label')} not used, because the names have passed to other "
                f"images, and either may be meant: {some(unclear)}; empty these cells, and label them again"
            )
        if any(line.label for line in placed.replaced):
            yield f"{table}: {about_replaced(placed)}"

    @contextmanager
    def _named_in_errors(self) -> Iterator[None]:
        try:
            yield
        except ReadFailure:
            raise
        except UsageError as error:
            raise UsageError(f"{self.place if self.is_file else self.place.name}: {error}") from error


def about_replaced(placed: Placed) -> str:
    """Say which labels were given to earlier images of the same names, and what to do."""
    keys = [line.key for line in placed.replaced if line.label]
    return (
        f"{counted(len(keys), 'label')} not used, because other images have these names now: {some(keys)}; "
        "if the labels are meant for the new images, save the table under another name"
    )


def _contradicted(placed: Placed, behind: Collection[str]) -> set[str]:
    """Return those of the keys that were put back whose image has another label under another key."""
    return {
        line.key
        for lines in (placed.lines.values() if behind else ())
        for line in lines
        if line.key in behind and line.label
        if any(one.key not in behind and one.label and same(one.label) != same(line.label) for one in lines)
    }


def _unless_unclear(line: Line, history: History) -> Line:
    return line._replace(label="", value=None) if line.key in history.unclear else line


def _hidden_folder(table: Place, run: RunFolder) -> Path:
    """Return the folder of a table's store: beside it, or in the run if nothing can be written there."""
    if isinstance(table, Path):
        beside = project.folder_beside(table)
        if beside.exists() or not beside.parent.exists() or os.access(beside.parent, os.W_OK):
            return beside
    return run.path / "label-records" / hashlib.sha256(os.fsencode(str(resolved(table)))).hexdigest()[:16]
