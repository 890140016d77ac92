"""How the table and the claims read a user's folder, and what they do when it changes."""

import pytest
from PIL import Image

from stopgrad.errors import UsageError
from stopgrad.lab.ledger.comparison import Comparison
from stopgrad.lab.ledger.scale import named
from stopgrad.lab.ledger.schema import Result
from stopgrad.lab.ledger.table_images import TableImages

SMALL = {"batch_size": 4}
MISREAD = {
    "train/a train/b test/a test/b unlabelled": "test, train, unlabelled",
    "training/a training/b testing/a testing/b": "testing, training",
    "a b unlabelled": "unlabelled",
}
"""Folders -> those that the rules of the claims would take for classes."""


def write(place, folders):
    for own, folder in enumerate(folders.split()):
        (place / folder).mkdir(parents=True, exist_ok=True)
        for number in range(10):
            Image.new("RGB", (8, 8), (20 * number, 40 * own, 0)).save(place / folder / f"{own}-{number}.png")
    return named("photographs", place).changed(SMALL)


@pytest.mark.parametrize("folders", [*MISREAD, "a b ."])
def test_the_table_finds_the_true_classes(folders, tmp_path, store):
    found = TableImages.find(write(tmp_path / "photos", folders), store)
    assert list(found.read["classes"]) == ["a", "b"]
    assert ("test" in found.read["given"]) == ("test" in folders)
    assert found.scale.images.startswith(f"{10 * len(folders.split())} images, 2 classes, ")
    assert Comparison.on(found.scale).settings.data.rules == 5


@pytest.mark.parametrize("folders", MISREAD)
def test_the_claims_refuse_what_they_would_misread(folders, tmp_path):
    asked = write(tmp_path, folders)
    with pytest.raises(UsageError, match=f"would take {MISREAD[folders]} for classes"):
        asked.found()
    assert asked.changed({"data": {"rules": 2}}).found().images


def test_a_run_is_no_class_but_a_train_is_one(tmp_path):
    asked = write(tmp_path, "bus car train")
    assert " 3 classes" in asked.found().images
    write(tmp_path, "runs/first")
    for name in ("config.yaml", "train.log"):
        (tmp_path / "runs/first" / name).touch()
    with pytest.raises(UsageError, match="would take runs for classes"):
        asked.found()


def test_a_table_that_was_begun_with_the_splits_of_the_claims_goes_on(tmp_path, store):
    asked = write(tmp_path / "photos", "a b")
    first = next(iter(Comparison.on(asked.found()).search().values()))
    store.put(first.trial, Result({"validation": 0.5}), 1.0)
    assert TableImages.find(asked, store).scale == asked.found()


def test_other_labels_make_another_table(tmp_path, store):
    asked = write(tmp_path / "photos", ".")
    table = tmp_path / "labels.csv"
    table.write_text("file,label\n" + "".join(f"0-{n}.png,{'ab'[n % 2]}\n" for n in range(10)))
    found = TableImages.find(asked.changed({**SMALL, "data": {"labels": str(table)}}), store)
    found.check()
    table.write_text(table.read_text().replace("0-0.png,a", "0-0.png,b"))
    with pytest.raises(UsageError, match="has changed"):
        found.check()


@pytest.mark.parametrize("command", [("table",), ("tian2021-tbl3", "--scale", "photographs")])
def test_no_trial_starts_after_the_folder_has_changed(command, reproduce, ran, tmp_path, monkeypatch):
    def adding_an_image(trial):
        Image.new("RGB", (8, 8)).save(tmp_path / "photos/a/new.png")
        return Result({"validation": 0.5})

    write(tmp_path / "photos", "a b")
    monkeypatch.setattr("stopgrad.lab.ledger.executors.run_trial", adding_an_image)
    ended = reproduce(*command, "--data-dir", "photos", "--set", "batch_size=4", "--quiet")
    assert (ended.status, len(ran)) == (2, 1)
    assert "has changed while the trials ran" in ended.err
    if command == ("table",):
        monkeypatch.setattr("stopgrad.lab.ledger.timing.seconds_of", lambda *_: {})
        again = reproduce("table", "--data-dir", "photos", "--set", "batch_size=4", "--plan")
        assert "only for other images" in again.err


def test_the_claims_keep_no_runs_among_the_images(reproduce, ran, tmp_path):
    write(tmp_path, "a b")
    ended = reproduce("tian2021-tbl3", "--scale", "photographs", "--data-dir", ".")
    assert (ended.status, ran) == (2, [])
    assert "lies in --data-dir" in ended.err
