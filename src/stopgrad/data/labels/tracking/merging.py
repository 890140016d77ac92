"""Merge the page's answers into a table that an editor has saved, row by row.

An editor saves the version that it has opened, with the user's edits. That version is not marked, so it is
taken to be the one from which the fewest edits lead to the table. The page's later answers are then put back.
"""

from collections.abc import Mapping

from stopgrad.data.labels.interpreter import same
from stopgrad.data.labels.tables.sheet import Sheet
from stopgrad.data.labels.tracking.history import History, Step
from stopgrad.data.labels.tracking.lines import Line
from stopgrad.data.labels.tracking.placing import Placed, Placer
from stopgrad.stored.answers import GIVEN, Entry

_UNLIKELY = 10**9
"""The number of edits that a new line with a value under ``asked`` counts as. People do not type these."""
_EMPTY = Entry()


def merge(
    sheet: Sheet | None, lines: list[Line], placed: Placed, placer: Placer, history: History
) -> dict[int, Entry] | None:
    """Put answers back into ``sheet``, and note the user's edits and the disputed rows in ``history``.

    Without a sheet, as for a table that was deleted, all rows that differ are disputed.

    Returns:
        What the table had in the rows whose label was put back; None if the sheet is unchanged.
    """
    answers, of_key = history.answers(), {line.key: line for line in lines}
    absent = [Line(key, key) for key in (answers | history.disputed).keys() - of_key.keys()]
    rows = {line.key: row for row, own in placer.place(absent, history).lines.items() for line in own}
    of_key |= {key: placed.lines[row][0] for key, row in rows.items() if row in placed.lines}  # a new id
    found = {key: Entry(line.label, line.asked) for key, line in of_key.items()}
    history.disputed = {
        key: own for key, own in history.disputed.items() if own.label != found.get(key, _EMPTY).label
    }
    steps, history.steps = history.steps, history.steps or []
    if not (differing := [key for key, own in answers.items() if own != found.get(key, _EMPTY)]):
        return None

    has_asked = any(line.asked for line in lines) and (sheet is None or "asked" in sheet.headings)
    unseen = _replaced_in(history.steps[_version(history.steps, found, has_asked) :])
    put_back, forgotten = dict[str, Entry](), set[str]()
    for key in differing:
        own, edited = answers[key], found.get(key, _EMPTY)
        if own.label == edited.label and (not has_asked or key in unseen):
            put_back[key] = own
            continue
        if sheet is None or steps is None or (key not in of_key and key not in rows):
            is_disputed = True
        elif key in unseen and any(_is_copy(edited, before, has_asked) for before in unseen[key]):
            put_back[key] = own
            continue
        else:
            is_disputed = key in unseen and bool(own.label)
        if is_disputed and own.label and same(own.label) != same(edited.label):
            history.disputed[key] = own
        if edited.label:
            history.confirmed[key] = edited = edited if has_asked else Entry(edited.label, own.asked)
            put_back[key] = edited
        else:
            history.confirmed.pop(key, None)
        if is_disputed or not edited.label:
            forgotten.add(key)
    history.forget_steps(forgotten)
    put_back = {key: own for key, own in put_back.items() if own != found.get(key, _EMPTY)}
    if sheet is None or not put_back:
        return None
    _put(sheet, put_back, of_key)
    rows |= {line.key: row for row, own in placed.lines.items() for line in own}
    had = {key: found.get(key, _EMPTY) for key in put_back if key in rows}
    return {rows[key]: entry for key, entry in had.items() if entry.label != put_back[key].label}


def _version(steps: list[Step], found: Mapping[str, Entry], has_asked: bool) -> int:
    """Return how many of the steps the editor has seen. In doubt it is fewer, which keeps more answers."""

    def edits(key: str, label: str, asked: str) -> int:
        edited = found.get(key, _EMPTY)
        if edited.asked and not (label or asked):
            return _UNLIKELY
        return int(edited.label != label or (has_asked and edited.asked != asked))

    best, fewest, count = 0, 0, 0
    for number, step in enumerate(steps, 1):
        count += sum(edits(key, *both[2:]) - edits(key, *both[:2]) for key, both in step.items())
        if count < fewest:
            best, fewest = number, count
    return best


def _replaced_in(steps: list[Step]) -> dict[str, list[Entry]]:
    """Return for each key the entries that these steps have replaced."""
    replaced = dict[str, list[Entry]]()
    for step in steps:
        for key, both in step.items():
            replaced.setdefault(key, []).append(Entry(*both[:2]))
    return replaced


def _is_copy(edited: Entry, before: Entry, has_asked: bool) -> bool:
    return edited.label == before.label and (
        not edited.label or not has_asked or edited.asked == before.asked
    )


def _put(sheet: Sheet, entries: Mapping[str, Entry], of_key: Mapping[str, Line]) -> None:
    touched = []
    for key, entry in entries.items():
        line = of_key.get(key)
        at = sheet.add_line(key) if line is None or line.at is None else line.at
        if line is None or line.label != entry.label:
            sheet.put(at, "label", entry.label)
        if entry.asked != GIVEN or "asked" in sheet.headings:
            sheet.put(at, "asked", entry.asked)
        touched.append(at)
    sheet.drop_bare(touched)
