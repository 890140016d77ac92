"""Every change that a person makes in the page, with one history for all views and all browser tabs.

Images are named by their ids, since the rows change when the folder does.
"""

import itertools
import time
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from threading import RLock
from typing import Any

from stopgrad.classifiers.labels import SKIPPED, Entry, Labels
from stopgrad.data.finding.data_names import folder_of
from stopgrad.data.finding.set_aside import paths_aside, write_aside
from stopgrad.data.labels.tracking.table import Conflict
from stopgrad.data.usual_names import counted
from stopgrad.errors import UsageError
from stopgrad.jobs.labelling.labelling import Labelling
from stopgrad.labels.known import KnownLabels

WRITTEN = 1.0
"""Seconds after which an editor is taken to have finished saving the table."""


@dataclass(frozen=True)
class Answer:
    """What a person says about an image.

    Attributes:
        label, asked: its new entry.
        before, stamp: its label and its `Labelling.stamp` when it was shown. No stamp fits any file.
        is_typed: whether the label may begin a class. One from a button must still be a class.
        refuses: a class that it does not have. Without a label, its entry then stays as it is.
        is_ruled_out: whether the person has said so of this very image, and has not just passed it over. Only
            then is it saved, and the results give the image another class.
    """

    id: str
    label: str = ""
    asked: str = ""
    before: str = ""
    stamp: str = ""
    is_typed: bool = True
    refuses: str = ""
    is_ruled_out: bool = False


@dataclass(frozen=True)
class Edit:
    """One step of the history.

    Attributes:
        words: what it did, such as "3 labels “cat”".
        entries: before and after it, for each image that it has changed.
        orders: the order of the classes' keys before and after it.
        stamps: of all images that it is about, in the order in which they were shown.
        refused: the class that some of these are not of.
        ruled_out: those of the latter that were saved.
        aside: the paths that were set aside before and after it.
    """

    number: int
    words: str
    entries: dict[str, tuple[Entry, Entry]]
    orders: tuple[list[str], list[str]]
    stamps: dict[str, str]
    refused: dict[str, str] = field(default_factory=dict)
    ruled_out: dict[str, str] = field(default_factory=dict)
    aside: tuple[Set[str], Set[str]] = frozenset(), frozenset()


class Editor:
    """Changes the labels, and takes changes back. The labels themselves are in the table alone.

    A request that is repeated, as after a lost reply, changes nothing the second time.
    """

    def __init__(self) -> None:
        self._done, self._undone = list[Edit](), list[Edit]()
        self._numbers = itertools.count(time.time_ns() // 1000)  # a page may outlive its server
        self._known: KnownLabels | None = None
        self._revision = 0
        self._lock = RLock()

    def state(self, work: Labelling) -> dict[str, Any]:
        """Return what all views share. The ``revision`` changes with the labels.

        ``classes`` are in the order of their keys, with "" for a key that is free.
        """
        with self._lock:
            restored = work.record.restored()  # if it is empty, the file lacks only values under "asked"
            if restored == {} and time.time() - _saved_at(work) > WRITTEN:
                with suppress(UsageError):  # a spreadsheet may lock the file; the answers are used anyway
                    work.record.save({}, {})
            order, known = work.record.class_order(), work.record.read()
            if known is not self._known:
                self._known, self._revision = known, next(self._numbers)
            labels, present = known.labels, set(known.labels.classes)
            return {
                "revision": self._revision,
                "classes": [name if name in present else "" for name in order],
                "without": (choices := work.record.choices()).without,
                "sums": list(choices.sums.items()),  # a list keeps their order
                "conditions": {"by": choices.by, "named": list(choices.conditions.items())},
                "undo": _last(self._done),
                "redo": _last(self._undone),
                "skipped": int((~labels.known & (labels.asked == SKIPPED)).sum()),
                "restored": len(restored or ()),
                "split": work.record.split(),
                "disputed": len(work.record.disputed()),
            }

    def refused(self, work: Labelling, name: str) -> set[str]:
        """Return the images that the person has ruled out for a class, or has passed over."""
        with self._lock:
            saved = {
                work.record.ids[row] for row, names in work.record.read().refused.items() if name in names
            }
            return saved | {
                image for edit in self._done for image, own in edit.refused.items() if own == name
            }

    def recent(self, count: int) -> list[str]:
        """Return the images that were answered last, the latest first."""
        with self._lock:
            answered = (image for edit in self._done[: -count - 1 : -1] for image in reversed(edit.entries))
            return list(dict.fromkeys(itertools.islice(answered, count)))

    def answer(self, work: Labelling, answers: Sequence[Answer]) -> str:
        """Save answers, all or none, and say what was done.

        Raises:
            Conflict: if an image, its label or the class is no longer what the person saw.
        """
        with self._lock:
            _check_settled(work)
            record, before = work.record, work.record.read().labels
            stamps = {one.id: work.stamp(record.row_of[one.id]) for one in answers}
            for one in answers:
                if one.stamp and one.stamp != stamps[one.id]:
                    raise Conflict(f"Not saved: the file {one.id} has changed since it was shown.")
                if one.label and not one.is_typed and one.label not in before.classes:
                    raise Conflict(f"Not saved: there is no class '{one.label}' any more.")
                if one.refuses and one.refuses == _entry(before, record.row_of[one.id]).label != one.before:
                    raise Conflict(f"Not saved: {one.id} has meanwhile been labelled '{one.refuses}'.")
            refused = {one.id: one.refuses for one in answers if one.refuses}
            earlier = {name: self.refused(work, name) for name in set(refused.values())}
            refused = {image: own for image, own in refused.items() if image not in earlier[own]}
            ruled_out = {one.id: one.refuses for one in answers if one.is_ruled_out and one.id in refused}
            rows = {record.row_of[one.id]: one for one in answers if one.label or not one.refuses}
            changes = {row: Entry(one.label, one.asked) for row, one in rows.items()}
            seen = {row: one.before for row, one in rows.items()}
            edit = self._save(work, changes, seen, stamps, refused, ruled_out)
            labels = record.read().labels
            if kept := sum(not entry.label and labels.known[row] for row, entry in changes.items()):
                return f"A subfolder or another table still gives {counted(int(kept), 'image')} a label."
            return "Nothing has changed." if edit is None else f"Saved: {edit.words}."

    def rename(self, work: Labelling, old: str, new: str) -> str:
        """Rename a class, or merge it into another one. Return the name as it was saved."""
        with self._lock:
            _check_settled(work)
            order, labels = work.record.class_order(), work.record.read().labels
            saved = work.record.rename(old, new)
            name = next(iter(saved.values())).label
            verb = "merging “{}” into “{}”" if name in labels.classes else "renaming “{}” to “{}”"
            self._add(work, saved, labels, order, verb.format(old, name))
            if name not in labels.classes:
                work.checker.follow(old, name)
                if rows := [row for row, names in work.record.read().refused.items() if old in names]:
                    work.record.refuse((row, name) for row in rows)  # the old name stays, for an undo
            return name

    def set_aside(self, work: Labelling, change: Callable[[set[str]], set[str]], words: str) -> None:
        """Give the paths that are set aside a ``change``."""
        with self._lock:
            if (aside := _change_aside(work, change))[0] != aside[1]:
                order = work.record.class_order()
                self._done.append(Edit(next(self._numbers), words, {}, (order, order), {}, aside=aside))
                self._undone.clear()

    def settle(self, work: Labelling, images: Collection[str] | None, use_page: bool) -> None:
        """Choose the page's answer or the table's for disputed images, by default for all."""
        with self._lock:
            _check_settled(work)
            record = work.record
            disputed = record.disputed().items()
            chosen = {row: entry for row, entry in disputed if images is None or record.ids[row] in images}
            if use_page:
                labels = record.read().labels
                self._save(work, chosen, {row: _entry(labels, row).label for row in chosen}, exactly=True)
            else:
                record.keep_edits(chosen)

    def settle_restored(self, work: Labelling, keep: bool) -> None:
        """Put the answers that the table lacks into it, or else go on with what the editor has saved."""
        with self._lock:
            restored, labels = work.record.restored() or {}, work.record.read().labels
            if restored and keep:
                work.record.save({}, {})
            elif restored:
                self._save(work, restored, {row: _entry(labels, row).label for row in restored}, exactly=True)

    def travel(self, work: Labelling, number: int, back: bool) -> str:
        """Undo or redo the edit that the page has named. Images that have changed since are left alone.

        Returns:
            What was done, in words.

        Raises:
            Conflict: if another edit comes next, as after a change in a second browser tab.
        """
        with self._lock:
            source, target = (self._done, self._undone) if back else (self._undone, self._done)
            verb = "Took back" if back else "Did again"
            if target and target[-1].number == number:
                return f"{verb}: {target[-1].words}."
            if not source or source[-1].number != number:
                raise Conflict("Nothing was changed, because another tab has gone on. Look again.")
            edit = source[-1]
            rows = work.record.rows_now(edit.stamps).items()
            row_of = {image: row for image, row in rows if work.stamp(row) == edit.stamps[image]}
            entries = {
                row_of[image]: (new, old) if back else (old, new)
                for image, (old, new) in edit.entries.items()
                if image in row_of
            }
            changes, before = _applicable(work, entries)
            now, then = edit.orders[::-1] if back else edit.orders
            _check_settled(work)
            if changes:
                work.record.save(changes, before, then if work.record.class_order() == now else None, True)
            if ruled_out := [
                (row_of[image], own) for image, own in edit.ruled_out.items() if image in row_of
            ]:
                work.record.refuse(ruled_out, holds=not back)
            if any(edit.aside):
                leaving, coming = edit.aside[::-1] if back else edit.aside
                _change_aside(work, lambda paths: paths - (leaving - coming) | (coming - leaving))
            target.append(source.pop())
            left = len(edit.entries) - len(changes)
            if left and not changes:
                return f"Nothing has changed, since these were changed elsewhere: {edit.words}."
            rest = f" Left as they are, since they were changed elsewhere: {left:,}." if left else ""
            return f"{verb}: {edit.words}.{rest}"

    def _save(
        self, work: Labelling, changes: Mapping[int, Entry], before: Mapping[int, str],
        stamps: dict[str, str] | None = None, refused: dict[str, str] | None = None,
        ruled_out: dict[str, str] | None = None, exactly: bool = False,
    ) -> Edit | None:  # fmt: skip
        order, labels = work.record.class_order(), work.record.read().labels
        if changes:
            work.record.save(changes, before, order, exactly)
        if ruled_out:
            work.record.refuse((work.record.row_of[image], name) for image, name in ruled_out.items())
        return self._add(work, changes, labels, order, stamps=stamps, refused=refused, ruled_out=ruled_out)

    def _add(
        self, work: Labelling, rows: Collection[int], before: Labels, order: list[str], words: str = "",
        stamps: dict[str, str] | None = None, refused: dict[str, str] | None = None,
        ruled_out: dict[str, str] | None = None,
    ) -> Edit | None:  # fmt: skip
        """Add to the history what has become of some rows, if anything has."""
        record, after = work.record, work.record.read().labels
        both = {record.ids[row]: (_entry(before, row), _entry(after, row)) for row in rows}
        entries = {image: (old, new) for image, (old, new) in both.items() if old != new}
        if not entries and not refused:
            return None
        stamps = stamps or {record.ids[row]: work.stamp(row) for row in rows}
        words, orders = (
            words or _in_words(entries, refused or {}, ruled_out or {}),
            (order, record.class_order()),
        )
        edit = Edit(next(self._numbers), words, entries, orders, stamps, refused or {}, ruled_out or {})
        self._done.append(edit)
        self._undone.clear()
        return edit


def _check_settled(work: Labelling) -> None:
    """Refuse a change while the table lacks answers. Any save would put them back into it, unasked."""
    if work.record.restored():
        raise Conflict(f"Not saved: first say whether {work.record.path.name} should get your answers back.")


def _entry(labels: Labels, row: int) -> Entry:
    return Entry(labels.classes[labels.index[row]] if labels.index[row] >= 0 else "", str(labels.asked[row]))


def _change_aside(work: Labelling, change: Callable[[set[str]], set[str]]) -> tuple[set[str], set[str]]:
    """Return the paths that are set aside before and after a change."""
    if not isinstance(root := folder_of(work.record.settings), Path):
        raise UsageError("Only whole files in a folder on this machine can be set aside.")
    try:
        write_aside(root, after := change(before := paths_aside(root)))
    except OSError as error:
        raise UsageError(f"Not saved: {root}: {error.strerror}") from error
    return before, after


def _applicable(
    work: Labelling, rows: Mapping[int, tuple[Entry, Entry]]
) -> tuple[dict[int, Entry], dict[int, str]]:
    """Return the arguments of `Record.save` for the images that still have the first of their two labels."""
    labels = work.record.read().labels
    changes = {row: new for row, (old, new) in rows.items() if _entry(labels, row).label == old.label}
    return changes, {row: rows[row][0].label for row in changes}


def _in_words(
    entries: Mapping[str, tuple[Entry, Entry]], refused: Collection[str], ruled_out: Mapping[str, str]
) -> str:
    names = {new.label for _, new in entries.values()}
    what = next(iter(entries)) if len(entries) == 1 else counted(len(entries), "image")
    if not entries and ruled_out:
        return f"“not {next(iter(ruled_out.values()))}” for {counted(len(ruled_out), 'image')}"
    if not entries:
        return f"{counted(len(refused), 'image')} passed over"
    if names == {""}:
        had_labels = any(old.label for old, _ in entries.values())
        return f"removing the label of {what}" if had_labels else f"“unsure” for {what}"
    return f"“{names.pop()}” for {what}" if len(names) == 1 else f"the labels of {what}"


def _last(edits: list[Edit]) -> dict[str, Any] | None:
    return {"number": edits[-1].number, "words": edits[-1].words} if edits else None


def _saved_at(work: Labelling) -> float:
    return work.record.path.stat().st_mtime
