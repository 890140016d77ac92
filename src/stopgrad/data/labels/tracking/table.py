"""One table of labels with its history: the only code that changes a user's table.

Each change reads the file again, under a lock, and replaces it whole, so edits by others stay. If an editor
has saved an older copy, `merging` puts the page's later answers back.
"""

import hashlib
import os
import shutil
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from stopgrad._utils.files import write_text
from stopgrad.data.files.storage import Place, Stamp, exists, is_folder, resolved, stamp_of
from stopgrad.data.finding.set_aside import paths_aside
from stopgrad.data.labels.interpreter import LabelTable, same
from stopgrad.data.labels.tables.label_table import about_segmentation
from stopgrad.data.labels.tables.sheet import OF_MAPS, Sheet, as_text, csv_text, is_new
from stopgrad.data.labels.tables.spreadsheet import GivenTable, clean
from stopgrad.data.labels.tables.table_columns import heading
from stopgrad.data.labels.tracking.choices import Choices
from stopgrad.data.labels.tracking.content import Contents
from stopgrad.data.labels.tracking.history import (
    AUDIT_FILE,
    LOTS,
    History,
    Origin,
    Step,
    files_in,
    folder_beside,
    locked,
)
from stopgrad.data.labels.tracking.lines import Line, Lines, group_column, of_any_table, of_sheet
from stopgrad.data.labels.tracking.merging import merge
from stopgrad.data.labels.tracking.placing import DECODED, Placed, Placer
from stopgrad.data.settings import DataSettings
from stopgrad.data.tiles.grid import is_region, parsed_object
from stopgrad.data.usual_names import counted, some
from stopgrad.errors import ReadFailure, UsageError, first_line
from stopgrad.stored.answers import Entry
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
    """What a table says at one moment: a line by row.

    Whoever adds labels gets it with the page's answers merged in, and has to ask the user before it writes.
    All others get it `as_saved`.

    Attributes:
        disputed: the page's answer for the rows that an editor has changed too.
        restored: what the file has in the rows whose label was put back; None if it lacks nothing.
        levels: those of `LabelTable`, by row.
    """

    lines: dict[int, Line]
    disputed: dict[int, Line]
    restored: dict[int, Entry] | None
    table: LabelTable
    notes: list[str]
    without_file: int
    placed: Placed
    history: History
    sheet: Sheet | None
    levels: dict[str, dict[int, str]]

    @property
    def question(self) -> str:
        """The heading of the labels."""
        return self.table.title

    @property
    def classes(self) -> set[str]:
        """The labels, whatever their letter case."""
        return set(map(same, {line.label for line in self.lines.values()} - {""}))

    @property
    def choices(self) -> Choices | None:
        """Those of the history, with the names that the classes have in the ``lines``."""
        if not (choices := self.history.choices) or not self.restored:
            return choices
        merged = {row: self.placed.merged(row).label for row in self.placed.lines}
        return choices.followed(merged, {row: line.label for row, line in self.lines.items()})

    def as_saved(self) -> "Said":
        """Return the same with the labels that the file has, in place of the ``restored`` answers."""
        saved = {
            row: self.lines.get(row, Line("", ""))._replace(label=label, asked=asked)
            for row, (label, asked) in (self.restored or {}).items()
        }
        return replace(self, lines=self.lines | saved) if saved else self


class Table:
    """The table at ``place``, which need not exist yet. Only one that is ``tracked`` gets a history.

    A table that is ``given`` in Python has a place only in name.

    Attributes:
        is_of_run: whether the run's settings name it, and not the user. It is then only read.
        is_file: whether it was not given in Python.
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
        self._placer = Placer(scope.contents)
        if scope.contents.objects is not None:
            scope.contents.objects.earlier.look_in(self.folder)
        self._to_read = BEFORE_LABELLING if scope.writing else None
        self._is_first_reading = True
        self._stored: list[bytes] = []
        self._was_filled = False
        self._begun_with = b""  # the file that a change builds on
        self._last: tuple[Stamp | None, Said] | None = None
        self._next: tuple[Stamp | None, Said] | None = None  # what a change has made of it, if that is known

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
            stamp = self._stamp()
            if self._last is not None and self._last[0] == stamp:
                return self._last[1]
            keeps, is_first = self.tracked and not is_new(self.place), self._is_first_reading
            with locked(self.folder) if keeps else nullcontext():
                table = self._bytes_of(self.place)
                said = self._read()
                if self._stamp() != stamp:  # an editor is saving it, and the lines may only seem to be gone
                    self._is_first_reading = is_first
                    continue
                if keeps:
                    self._keep(said)
                self._stored = [table, *map(self._bytes_of, files_in(self.folder))]
                self._was_filled |= bool(table)
            self._last = stamp, said
            break
        return said

    def _stamp(self) -> Stamp | None:
        return stamp_of(self.place) if exists(self.place) and not is_folder(self.place) else None

    @contextmanager
    def changing(self) -> Iterator[Said]:
        """Context for `write`, with the table as it is now. No other writer comes in between."""
        try:
            with locked(self.folder):
                self._await_editor()
                table = self._begun_with = self._bytes_of(self.place)
                is_current = self._stored == [table, *map(self._bytes_of, files_in(self.folder))]
                yield self._last[1] if self._last and is_current else self._read()
        except ReadFailure:
            raise
        except OSError as error:
            hint = "; is it open in a spreadsheet?" if isinstance(error, PermissionError) else ""
            raise UsageError(
                f"Not saved: {self.place}: {error.strerror or first_line(error)}{hint}"
            ) from error
        finally:
            self._last, self._next = self._next, None

    def _await_editor(self) -> None:
        end = time.monotonic() + REFILL
        while self._was_filled and exists(self.place) and is_new(self.place) and time.monotonic() < end:
            time.sleep(0.02)
        self._was_filled = not is_new(self.place)

    def _check_unchanged(self) -> None:
        """Refuse to replace what an editor, which takes no lock, has saved since `changing` began."""
        if self._bytes_of(self.place) != self._begun_with:
            raise UsageError(f"Not saved: another program has just saved {self.place}. Try again.")

    def leave_as_it_is(self) -> None:
        """Say, within `changing`, that nothing was changed. The table then need not be parsed again."""
        self._next = self._last

    def write(
        self, said: Said, changes: Mapping[int, Entry], groups: Mapping[int, str], confirm: bool = False
    ) -> None:
        """Save all changes, or none. They are on the disk when this returns.

        Args:
            said: from `changing`.
            changes: new entries by row. An empty one removes its line, unless that says more.
            groups: by row, for lines that have none.
            confirm: whether to keep a second copy of the labels, from which they can be restored.
        """
        sheet, history = said.sheet, said.history
        if sheet is None or sheet.separator is None:
            raise UsageError(f"Not saved: {self.place}: needs one column 'id' and one column 'label'")
        history.origin.group = group_column(sheet, self.settings, history) or history.origin.group
        column, touched = history.origin.group or "group", list[int]()
        step: Step = {}
        only_adds = confirm and groups.keys().isdisjoint(changes) and self._only_adds(said, changes)
        for number, (row, entry) in enumerate(changes.items()):
            lines = self._lines_for(said, sheet, row, entry)
            before = {line.at: [line.label, line.asked] for line in said.placed.lines.get(row, ())}
            for at in lines:
                step[sheet.get(at, "id")] = [*before.get(at, Entry()), *entry]
                sheet.put(at, "label", entry.label)
                sheet.put(at, "asked", entry.asked)
                if row in groups and any(entry) and not sheet.get(at, column):
                    sheet.put(at, column, groups[row])
                if (key := sheet.get(at, "id")) not in history.images:
                    self._placer.bind_one(key, row, history, decoded=number < DECODED)
            if entry.label or (row in said.lines and said.lines[row].label):
                for line in filter(None, [*said.placed.lines.get(row, ()), said.disputed.get(row)]):
                    history.confirmed.pop(line.key, None)
                    history.disputed.pop(line.key, None)
            for key in (sheet.get(at, "id") for at in lines if entry.label):
                history.labels[key] = entry.label
                history.unclear.discard(key)
                if confirm:
                    history.confirmed[key] = entry
            touched += [line.at for line in said.placed.lines.get(row, ()) if line.at is not None]
        sheet.put(sheet.top, "asked", sheet.get(sheet.top, "asked") or "asked")
        sheet.drop_bare(touched)
        if not confirm:
            history.forget_steps(step.keys())
        elif step:
            history.steps = [*(history.steps or ()), step]
        # In this order, a kill leaves no line without its image, and confirms nothing that was not saved.
        history.save(self.folder)
        real = Path(os.path.realpath(str(self.place)))  # replacing a link would leave its target behind
        write_text(real, text := csv_text(sheet.cells, sheet.separator), self._check_unchanged)
        self._was_filled = True
        history.save_confirmed(self.folder)
        if only_adds:
            self._go_on_with(said, changes, list(step), text)

    def _only_adds(self, said: Said, changes: Mapping[int, Entry]) -> bool:
        """Whether changes are new lines with old classes, which leave the meaning of all others as it is."""
        history, ids = said.history, self._scope.contents.ids
        if said.restored is not None or said.disputed or said.table.notes or not history.confirmed:
            return False
        classes = {"", *(line.label for line in said.lines.values())}
        return not said.table.measurements and all(
            label in classes and asked and row not in said.placed.lines and ids[row] not in history.images
            for row, (label, asked) in changes.items()
        )

    def _go_on_with(self, said: Said, added: Mapping[int, Entry], keys: list[str], text: str) -> None:
        """Take in the last lines of the ``text`` that was written. Parsing a long table again is slow."""
        assert said.sheet is not None
        stamp, stored = stamp_of(self.place), list(map(self._bytes_of, [self.place, *files_in(self.folder)]))
        is_as_written = stored[0] == text.encode(errors="replace")  # an editor takes no lock
        if is_as_written and keys == [self._scope.contents.ids[row] for row in added]:
            for at, (row, key) in enumerate(zip(added, keys, strict=True), len(said.sheet.cells) - len(keys)):
                said.lines[row] = line = Line(key, key, *added[row], at=at, row=at)
                said.placed.lines[row] = [line]
                if line.label:
                    said.table.columns["label"][at] = line.label
            self._stored, self._next = stored, (stamp, replace(said))

    def settle(self, said: Said, rows: Collection[int]) -> None:
        """End the dispute about some rows in favour of the table. ``said`` is from `changing`."""
        for row in rows:
            del said.history.disputed[said.disputed[row].key]
        said.history.save_confirmed(self.folder)

    def _lines_for(self, said: Said, sheet: Sheet, row: int, entry: Entry) -> list[int]:
        """Return the lines to put an entry in. Only a label replaces a cell such as NA."""
        lines = []
        for line in said.placed.lines.get(row, ()):
            if line.at is None or not (entry.label or line.label or not sheet.get(line.at, "label")):
                continue
            if line in said.placed.moved and not (entry.label or line.label):
                sheet.put(line.at, "asked", "")  # a person finds an image by its present name
            else:
                lines.append(line.at)
        if lines or not any(entry):
            return lines
        return [sheet.add_line(self._free_key(row, said.history))]

    def _free_key(self, row: int, history: History) -> str:
        """Return an image's id, after ./ if a line about an earlier image of this name has taken it."""
        contents = self._scope.contents
        name = contents.ids[row]
        back = clean(as_text(name))
        is_broken = "\r" in name or ("\n" in name and not set(name).isdisjoint(",;\t|"))
        if is_broken or (back != name and contents.names.rows([back], [0]) != [row]):
            raise UsageError(f"Not saved: a table cannot name the file {name!r}; rename it.")
        while (earlier := history.images.get(clean(as_text(name)))) and not contents.is_same(row, earlier):
            name = f"./{name}"
        return name

    def _read(self) -> Said:
        scope, placer = self._scope, self._placer
        history = History.read(self.folder)
        with self._named_in_errors():
            sheet = self._sheet(is_answered=bool(history.confirmed))
        history = self._history(history, sheet)
        found = self._lines(sheet, history)
        if self._is_first_reading and (scope.own or any(line.asked for line in found.lines)):
            if scope.own and self.is_at(scope.run.label_table):
                placer.recall_run_for_own_table(found.lines, history)
            confirmed = [Line(key, key) for key in history.confirmed]
            placer.recall_run([*found.lines, *confirmed], history, self._written())
        self._is_first_reading = not self.tracked
        placed = placer.place(found.lines, history)
        if outdated := placer.rewritten(placed, history):
            history.forget(keys := {line.key for line in outdated})
            history.forget_steps(keys)
            found = self._lines(sheet, history)
            placed = placer.place(found.lines, history)
        is_text = sheet is not None and sheet.separator is not None and not is_new(self.place)
        saved = {line.key: line.label for line in found.lines if line.key and line.label}
        if (restored := merge(sheet if is_text else None, found.lines, placed, placer, history)) is not None:
            found = self._lines(sheet, history)
            placed = placer.place(found.lines, history)
        history.unclear |= placer.unclear(placed, history, self._written())
        labels = {line.key: line.label for line in found.lines if line.key and line.label}
        history.note_splits(saved, labels)
        history.follow_renames(labels, scope.classes)
        history.choices = history.choices and history.choices.followed(history.labels, labels)
        history.labels = labels
        history.earlier_classes.intersection_update(labels.values())
        history.unclear &= history.labels.keys()
        if history.unclear:
            placed = placer.place([_unless_unclear(line, history) for line in found.lines], history)
        with self._named_in_errors():
            lines = placed.all_merged()
        answers = [Line(key, key, *entry) for key, entry in history.disputed.items()]
        disputed = {row: line for row, (*_, line) in placer.place(answers, history).lines.items()}
        notes = [*found.table.notes, *self._notes(placed, history)]
        unknown = found.table.rows_without_file + len(placed.missing) + len(placed.replaced)
        levels = self._levels(found, lines)
        said = Said(lines, disputed, restored, found.table, notes, unknown, placed, history, sheet, levels)
        return said if scope.writing else said.as_saved()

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

    def _bytes_of(self, file: Place) -> bytes:
        """Return what shows whether a file must be parsed again before writing. Its time is too coarse."""
        if self._scope.writing and isinstance(file, Path) and file.suffix.lower() not in OF_MAPS:
            with suppress(OSError):
                return file.read_bytes()
        return b""

    def _written(self) -> int:
        """Return when the table was saved, in nanoseconds; now, if that is not known."""
        is_known = isinstance(self.place, Path) and self.place.is_file()
        return stamp_of(self.place).modified if is_known else time.time_ns()

    def _sheet(self, is_answered: bool) -> Sheet | None:
        """Return the cells, if the table has our form, or can take it for labelling."""
        settings, contents = self.settings, self._scope.contents
        if heading(settings.label or "label") != "label" or heading(settings.image or "id") != "id":
            return None
        sheet = Sheet.of_rows(self._given.rows()) if self._given else Sheet.read(self.place)
        if sheet is None or "asked" in sheet.headings or self._of_refit or is_answered:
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

    def _history(self, history: History, sheet: Sheet | None) -> History:
        """Return the history that holds for a sheet. A CSV file passes its own on to a workbook."""
        if is_new(self.place) and not (history.confirmed or history.disputed):  # of a table that was deleted
            return History()
        if sheet is None or not ("asked" in sheet.headings or history.confirmed):
            history.origin = Origin()  # another table was saved over ours
        if sheet is None or not isinstance(self.place, Path) or self.place.suffix.lower() == ".csv":
            return history
        earlier = History.read(folder := folder_beside(self.place.with_suffix(".csv")))
        if not history.images:
            history.origin = earlier.origin
            for name in (LOTS, AUDIT_FILE):
                with suppress(OSError):
                    shutil.copyfile(folder / name, self.folder / name)
        history.images, history.names = earlier.images | history.images, earlier.names | history.names
        history.earlier_classes |= earlier.earlier_classes
        if earlier.confirmed:
            history.origin.kind = "classes"
        return history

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
            answered = history.confirmed.keys() | history.disputed.keys()
            history.forget(history.images.keys() - {line.key for line in present} - answered)
        with suppress(OSError):  # labels can be used where nothing can be written
            history.save(self.folder)
            history.save_confirmed(self.folder)

    def _notes(self, placed: Placed, history: History) -> Iterator[str]:
        table = self.place.name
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


def _unless_unclear(line: Line, history: History) -> Line:
    return line._replace(label="", value=None) if line.key in history.unclear else line


def _hidden_folder(table: Place, run: RunFolder) -> Path:
    """Return the folder of a table's history: beside it, or in the run if nothing can be written there."""
    if isinstance(table, Path):
        beside = folder_beside(table)
        if beside.exists() or not beside.parent.exists() or os.access(beside.parent, os.W_OK):
            return beside
    return run.path / "label-records" / hashlib.sha256(os.fsencode(str(resolved(table)))).hexdigest()[:16]
