"""An editor saves the table while the page goes on: both keep their rows."""

import json
import os
import time
from pathlib import Path

import numpy as np
import pytest

from stopgrad.classifiers.labels import CHOSEN, RANDOM, RESERVED, Entry
from stopgrad.data.labels.tracking.history import History
from stopgrad.data.labels.tracking.table import Table
from stopgrad.data.sources import DataSettings, load_all
from stopgrad.errors import UsageError

from .conftest import labels_of, opened, read, write

pytestmark = pytest.mark.usefixtures("data")
FILE = Path("labels.csv")


@pytest.fixture
def page():
    """A record with the label "a" for the images 0 to 4."""
    record = opened(FILE, writing=True)
    for number in range(5):
        answer(record, number, "a")
    return record


def answer(record, number, label):
    name = f"{number}.png"
    entry = Entry(label, CHOSEN if label else "")
    record.save({record.row_of[name]: entry}, {record.row_of[name]: labels_of(record).get(name, "")})


def save(rows, **edits):
    """Save a copy with new labels, such as n3="b"; None deletes the row."""
    rows = [row | {"label": edits.get(f"n{row['id'][:-4]}", row["label"])} for row in rows]
    write(FILE, [row for row in reversed(rows) if row["label"] is not None])


def now(record):
    """Return the labels of the images 0 to 9 as one word. A command reads those that the file has."""
    labels = labels_of(record)
    saved = {row["id"]: row["label"] for row in read(FILE) if row["label"]}
    assert labels_of(opened(FILE)) == saved
    assert labels_of(opened(FILE, writing=True)) == labels
    assert labels == saved or record.restored()
    return "".join(labels.get(f"{number}.png", ".") for number in range(10))


def test_both_sides_keep_their_rows_without_a_question(page):
    copy = read(FILE)
    for number, label in ((5, "b"), (6, "b"), (0, "c"), (1, "")):
        answer(page, number, label)
    save(copy, n2="d", n3=None, n4="")
    assert (now(page), page.disputed()) == ("c.d..bb...", {})
    assert "as an older copy would" in str(opened(FILE).read().notes)
    answer(page, 7, "b")
    assert sorted(row["label"] for row in read(FILE)) == ["", *"bbbcd"]
    save(copy, n2="e", n3=None, n4="")  # the spreadsheet has stayed open
    assert (now(page), page.disputed()) == ("c.e..bbb..", {})


def test_edits_of_the_present_table_all_hold(page):
    save(read(FILE), n1=None, n4="")
    assert now(page) == "a.aa......"
    save(read(FILE), n0="b")
    assert now(page) == "b.aa......"
    save(read(FILE), n0="a")
    assert (now(page), page.restored()) == ("a.aa......", None)


@pytest.mark.parametrize("pages_wins", [True, False])
def test_only_a_row_that_both_changed_is_disputed(page, pages_wins):
    copy, row = read(FILE), page.row_of["0.png"]
    for number, label in ((5, "b"), (0, "b"), (1, "b")):
        answer(page, number, label)
    save(copy, n0="c", n1="b")
    answer(page, 6, "b")
    assert (now(page), opened(FILE).disputed()) == ("cbaaabb...", {row: Entry("b", CHOSEN)})
    if pages_wins:
        page.save(page.disputed(), {row: "c"})
    else:
        page.keep_edits([row])
    save(copy, n0="c", n1="b")
    assert (now(page), page.disputed()) == (f"{'cb'[pages_wins]}baaabb...", {})


def test_a_deleted_column_asked_comes_back(page):
    drawn = int(np.flatnonzero((page.read().lots < RESERVED) & page.read().labels.open)[0])
    page.save({drawn: Entry("b", RANDOM)}, {})
    before = page.read().labels.entries() | {page.row_of["0.png"]: Entry("c", CHOSEN)}
    save([{"id": row["id"], "label": row["label"]} for row in read(FILE)], n0="c")
    assert opened(FILE).read().labels.entries() == page.read().labels.entries() == before


def test_a_table_that_is_read_just_as_an_editor_empties_it_loses_nothing(page, monkeypatch):
    drawn = int(np.flatnonzero((page.read().lots < RESERVED) & page.read().labels.open)[0])
    page.save({drawn: Entry("b", RANDOM)}, {})
    before, copy, sheet = page.read().labels.entries(), read(FILE), Table._sheet
    FILE.write_text(FILE.read_text() + "\n")
    with monkeypatch.context() as patch:
        patch.setattr(Table, "_sheet", lambda *given, **named: FILE.write_text("") or sheet(*given, **named))
        page.read()
    save([{"id": row["id"], "label": row["label"]} for row in copy])
    assert (page.read().labels.entries(), page.disputed()) == (before, {})


def test_a_copy_from_before_the_pages_first_answer():
    FILE.write_text("id,label\n0.png,a\n1.png,a\n2.png,\n")
    copy, page = read(FILE), opened(FILE, writing=True)
    for number in (2, 3, 4):
        answer(page, number, "b")
    save([*copy, {"id": "4.png", "label": "b"}], n1="c")
    assert (now(page), page.disputed()) == ("acbbb.....", {})


def test_a_deleted_table_is_asked_about(page):
    FILE.unlink()
    answer(page, 5, "b")
    assert (now(page), len(page.disputed())) == (".....b....", 5)
    page.save(page.disputed(), {})
    assert (now(page), page.disputed()) == ("aaaaab....", {})


def test_a_question_of_the_last_release_stays_open(page):
    file = Path(".labels.csv.stopgrad/confirmed.json")
    file.write_text(json.dumps({"format": 1, "labels": json.loads(file.read_text())["labels"]}))
    save(read(FILE), n1=None)
    assert opened(FILE).disputed() == opened(FILE).disputed() == {page.row_of["1.png"]: Entry("a", CHOSEN)}


def test_classes_that_are_renamed_in_the_table_keep_their_keys(page):
    for number, label in ((5, "b"), (6, "c"), (7, "b")):
        answer(page, number, label)
    save(read(FILE), n5="z", n7="z", n6="y")
    assert opened(FILE, writing=True).class_order() == ["a", "z", "y"]


@pytest.mark.parametrize("columns", ["id,label,asked", "note;asked;label;id;patient", "id,label"])
def test_added_answers_are_not_parsed_again_but_mean_the_same(columns, monkeypatch):
    FILE.write_text(f"{columns}\n\n")
    record, random, parsed, parse = opened(FILE, writing=True), np.random.default_rng(0), [], Table._read
    monkeypatch.setattr(Table, "_read", lambda table: parsed.append(table) or parse(table))
    entries = [Entry("a", CHOSEN), Entry("=b", "confirmed"), Entry("", "skipped")]
    for rows in random.permutation(len(record.ids))[:12].reshape(4, 3).tolist():
        record.save(dict(zip(rows, entries, strict=True)), {})
        own, fresh = record.top.read(), opened(FILE, writing=True).top.read()
        for part in ("lines", "table", "notes", "placed", "history", "restored", "disputed"):
            assert getattr(own, part) == getattr(fresh, part), part
    assert parsed.count(record.top) == 1  # after the classes were new


@pytest.mark.parametrize("in_the_page", [True, False])
def test_a_class_that_one_side_renames_while_the_other_adds_to_it_is_asked_about(page, in_the_page):
    copy = read(FILE)
    if in_the_page:
        page.rename("a", "b")
        save([*copy, {"id": "5.png", "label": "a", "asked": ""}])
    else:
        answer(page, 5, "a")
        save([row | {"label": "b"} for row in copy])
    assert now(page) == "bbbbba...."
    page.save({}, {})
    assert page.split() == opened(FILE).split() == [("a", "b")]
    assert "'a' was renamed to 'b'" in str(opened(FILE).read().notes)
    page.keep_apart("a")
    assert page.split() == opened(FILE).split() == []


def test_neither_a_correction_nor_an_older_copy_splits_a_class(page):
    answer(page, 5, "b")
    copy = read(FILE)
    answer(page, 6, "b")
    save(copy, n5="a", n0="c")
    assert (now(page), page.split()) == ("caaaaab...", [])
    page.rename("c", "d")
    save(copy, n5="a", n0="c")
    assert (now(page), page.split()) == ("daaaaab...", [])


def test_asking_for_more_images_does_not_put_answers_back_into_an_older_copy(page):
    copy = read(FILE)
    answer(page, 5, "b")
    save(copy)
    saved = FILE.read_bytes()
    with pytest.raises(UsageError, match="keep or drop them"):
        opened(FILE).ask({page.row_of["7.png"]: CHOSEN})
    assert FILE.read_bytes() == saved


def test_commands_use_an_older_copy_as_it_is_and_its_classes_stay_left_out(page):
    for number, label in ((5, "b"), (6, "glass"), (7, "glass")):
        answer(page, number, label)
    page.choose(without=["glass"])
    copy, then = read(FILE), labels_of(page)
    page.rename("glass", "empty")
    page.rename("b", "a")
    answer(page, 8, "c")
    save(copy)
    assert labels_of(record := opened(FILE)) == then
    assert record.choices().without == ["glass"]
    assert labels_of(opened(FILE, writing=True).continued_in(Path("next.csv"))) == then
    found = load_all(DataSettings(name="data", labels=str(FILE), workers=0)).found  # as adapt reads it
    assert np.bincount(found.label[found.label >= 0]).tolist() == [5, 1, 2]
    assert now(page) == "aaaaaaemptyemptyc."  # the page can still bring its answers back


def test_a_command_does_not_use_the_half_of_a_table_that_an_editor_has_saved_so_far(monkeypatch):
    FILE.write_text(whole := "id,label,asked\n0.png,a,chosen\n1.png,b,chosen\n2.png,b,chosen\n")
    record, sheet = opened(FILE), Table._sheet
    FILE.write_text(whole[:30])

    def finished_meanwhile(*given, **named):
        cells = sheet(*given, **named)
        if FILE.read_text() != whole:
            FILE.write_text(whole)
        return cells

    monkeypatch.setattr(Table, "_sheet", finished_meanwhile)
    assert len(record.top.read().lines) == 3


@pytest.mark.parametrize("moment", [(Table, "write"), (History, "save"), (os, "fsync")])
def test_the_page_does_not_replace_what_an_editor_saves_at_the_same_time(page, moment, monkeypatch):
    copy, real = read(FILE), getattr(*moment)
    with monkeypatch.context() as patch:
        patch.setattr(*moment, lambda *given, **named: save(copy, n2="d") or real(*given, **named))
        with pytest.raises(UsageError, match="Not saved: another program has just saved"):
            answer(page, 5, "b")
    assert now(page) == "aadaa....."
    answer(page, 5, "b")
    assert now(page) == now(opened(FILE)) == "aadaab...."


def test_the_page_waits_for_an_editor_that_has_emptied_the_file_to_write_it(monkeypatch):
    FILE.write_text(text := "id,label\n0.png,a\n1.png,b\n2.png,b\n")
    page = opened(FILE, writing=True)
    page.read()
    with FILE.open("w") as editor:
        monkeypatch.setattr(time, "sleep", lambda _: print(text, end="", file=editor, flush=True))
        answer(page, 5, "b")
    assert now(page) == "abb..b...."
