"""Doubt and stray spellings in the place of a label are no classes."""

import pytest

import stopgrad as sg
from stopgrad.errors import UsageError
from stopgrad.stored.answers import CHOSEN, SKIPPED, Entry

from .conftest import labels_of, opened, read, table_of, write
from .test_audited_table import finished  # noqa: F401

KINDS = ("ring", "trophozoite", "red cell")
DOUBTS = (
    "unsure", "Not sure.", "SKIP", "don\u2019t know", "?", "???", "ring?", "? ring", "ring (?)", "unclear",
    "maybe ring", "ring/trophozoite", "Ring or red cell", "trophozoit", "trohpozoite",
)  # fmt: skip
STRAYS = ("ring.", "\uff52\uff49\uff4e\uff47", "ring\u200b", "'Ring'", "ring;")
RIGHT = {f"{i}.png": KINDS[i % 3] for i in range(9)}


def given(form, cells):
    """Return nine right labels, and then the cells."""
    labels = [*RIGHT.values(), *cells]
    if form == "mapping":
        return {f"{i}.png": label for i, label in enumerate(labels)}
    more = {"asked": lambda _: "chosen"} if form == "answers" else {}
    return table_of(range(len(labels)), labels.__getitem__, **more)


@pytest.mark.parametrize("form", ["table", "answers", "mapping"])
def test_doubts_are_skipped_images(data, form):
    record = opened(given(form, DOUBTS))
    assert labels_of(record) == RIGHT
    entries = record.read().labels.entries()
    skipped = {record.ids[row] for row, entry in entries.items() if entry == Entry("", SKIPPED)}
    assert skipped == {f"{i}.png" for i in range(9, 24)}


@pytest.mark.parametrize("form", ["table", "answers", "mapping"])
def test_stray_spellings_are_their_class(data, form):
    found = labels_of(opened(given(form, [*STRAYS, "Red_Cell", "red-cell"])))
    assert [found[f"{i}.png"] for i in range(9, 16)] == ["ring"] * 5 + ["red cell"] * 2


def test_names_that_only_look_alike_stay_classes(data):
    cells = [
        "CD4+",
        "CD4-",
        "CD4",
        "unknown",
        "ring/other",
        "rind",
        "atrophozoite",
        "A",
        "a",
        *["trophozoid"] * 2,
    ]
    assert set(opened(given("table", cells)).read().labels.classes) == {*KINDS, *cells}
    cells = ["uncertain", "ring/trophozoite", "trophozoit"]
    record = opened(given("table", [*cells, "unsure", "ring?"]), label_kind="classes")
    assert set(record.read().labels.classes) == {*KINDS, *cells}


def test_a_run_that_was_made_with_such_a_class_keeps_it(data, prepared, monkeypatch):
    table = given("table", ["unsure"] * 4)
    with monkeypatch.context() as earlier:
        earlier.setattr("stopgrad.labels.interpreter._take_typed", lambda *_: None)
        prepared(data, "old", workers=0, labels=table)
    prepared(data, "new", workers=0, labels=table)
    classes = [{one["name"] for one in sg.classify(run, quiet=True)["classes"]} for run in ("old", "new")]
    assert classes == [{*KINDS, "unsure"}, {*KINDS}]


def test_doubt_that_is_typed_in_the_page_skips_the_image(data):
    record = opened(given("answers", []), writing=True)
    typed = {"20.png": "Unsure", "21.png": "ring?", "22.png": "?", "23.png": "Ring."}
    saved = record.save({record.row_of[name]: Entry(label, CHOSEN) for name, label in typed.items()}, {})
    assert list(saved.values()) == [Entry("", SKIPPED)] * 3 + [Entry("ring", CHOSEN)]
    with pytest.raises(UsageError, match="would read 'not sure' as unsure"):
        record.rename("ring", "not sure")


def test_doubt_about_a_drawn_image_is_flagged_and_counts_as_an_error(finished, stopgrad):  # noqa: F811
    rows, statements = read("labels.csv"), []
    drawn = [row for row in rows if row["asked"] == "audit"][:3]
    right = [row["label"] for row in drawn]
    for cells in (["?"] * 3, ["unsure", "a?", "a/b"], [{"a": "b"}.get(label, "a") for label in right]):
        for row, cell in zip(drawn, cells, strict=True):
            row["label"] = cell
        statements.append(sg.classify("run", labels=write("labels.csv", rows), quiet=True)["this_table"])
        if "unsure" in cells:
            assert "unsure answers: 3" in stopgrad("classify", "run", "--out", "classes.csv").out
    assert statements[0] == statements[1]
    assert statements[1]["audited"] == finished["audited"]
    assert statements[1]["at_least"] <= statements[2]["at_least"] < finished["at_least"]
    table = read("classes.csv")
    assert {row["id"] for row in table if row["flag"] == "unsure"} == {row["id"] for row in drawn}
    assert {row["class"] for row in table} == {*"abc"}
