"""How the table and the claims read a user's folder, and what they do when it changes."""

import pytest
from PIL import Image

from stopgrad.data.sources import DataSettings, load_all
from stopgrad.data.splits.partition import SPLIT_NAMES
from stopgrad.errors import UsageError
from stopgrad.lab.ledger.comparison import Comparison
from stopgrad.lab.ledger.scale import named
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.ledger.table_images import TableImages

SMALL = {"batch_size": 4}
MISREAD = {
    "train/a train/b test/a test/b unlabelled": "test, train, unlabelled",
    "training/a training/b testing/a testing/b": "testing, training",
    "a b unlabelled": "unlabelled",
    "labelled/a labelled/b other": "labelled, other",
}
"""Folders -> those that the rules of the claims would take for classes."""


def write(place, folders):
    for own, folder in enumerate(folders.split()):
        (place / folder).mkdir(parents=True, exist_ok=True)
        for number in range(10):
            Image.new("RGB", (8, 8), (20 * number, 20 * own, 0)).save(place / folder / f"{own}-{number}.png")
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
        asked.found(own_splits=False)
    if "test" in folders:
        assert " 2 classes" in asked.found().images
        return
    with pytest.raises(UsageError, match="for classes"):
        asked.changed({"data": {"layout": "auto", "exclude": []}}).found()
    assert asked.changed({"data": {"rules": 2}}).found().images
    assert asked.changed({"data": {"held_out": 0.2}}).found().images


@pytest.mark.parametrize(
    ("folders", "words"),
    [
        ("a b a/masks b/masks", "train on 20 masks"),
        ("images/a images/b masks/a masks/b", "take images, masks"),
    ],
)
def test_the_claims_refuse_masks(folders, words, tmp_path):
    with pytest.raises(UsageError, match=words):
        write(tmp_path, folders).found()


def splits_of(scale):
    found = load_all(DataSettings(**scale.base("tian2021")["data"]))
    return dict(zip(found.images.ids, (SPLIT_NAMES[split] for split in found.split), strict=True))


def with_column(place, heading, cell):
    rows = (f"{name}/{own}-{n}.png,{cell(n)}\n" for own, name in enumerate("ab") for n in range(10))
    (place / "metadata.csv").write_text(f"file_name,{heading}\n" + "".join(rows))


def test_the_claims_keep_the_groups_and_splits_of_a_folder(tmp_path):
    splits = splits_of(write(tmp_path / "nested", "a/train a/test b/train b/test").found())
    assert all((split == "test") == ("/test/" in name) for name, split in splits.items())
    asked = write(tmp_path / "photos", "a b")
    assert asked.found().base("tian2021")["data"]["rules"] == 2  # as the stored trials have
    with_column(tmp_path / "photos", "patient", lambda n: f"P{n // 2}")
    splits = splits_of(found := asked.found())
    assert len({(int(name[-5]) // 2, split) for name, split in splits.items()}) == 5
    found.check()
    with_column(tmp_path / "photos", "split", lambda n: "test" if n < 2 else "train")
    assert all((split == "test") == (name[-5] < "2") for name, split in splits_of(asked.found()).items())
    with pytest.raises(UsageError, match="has changed"):
        found.check()


def test_trials_that_were_stored_without_the_groups_are_not_repeated(reproduce, ran, tmp_path):
    write(tmp_path / "photos", "a b")
    command = ("tian2021-tbl3", "--scale", "photographs", "--data-dir", "photos", "--seeds", "1")
    status = reproduce(*command).status
    with_column(tmp_path / "photos", "patient", lambda n: f"P{n // 2}")
    first, again = {trial.identity for trial in ran}, reproduce(*command)
    assert first == {trial.identity for trial in ran}
    assert "ignore the folder's own groups" in " ".join(again.err.split())
    assert "--set data.rules=2" in " ".join(again.err.split())
    assert (again.status, reproduce(*command, "--set", "data.rules=2").status) == (2, status)
    assert first == {trial.identity for trial in ran}


def test_the_claims_accept_decomposed_names_of_classes(tmp_path, capsys):
    assert " 2 classes" in write(tmp_path, "cafe\u0301 tea").found().images
    assert not capsys.readouterr().err


@pytest.mark.parametrize(("folders", "said"), [("a b", "0-0_gt.png"), ("image text", "take image, text for")])
def test_the_claims_stop_at_a_doubt_until_the_rules_are_named(folders, said, tmp_path):
    asked = write(tmp_path, folders)
    Image.new("RGB", (8, 8)).save(tmp_path / folders.split()[0] / "0-0_gt.png")
    with pytest.raises(UsageError, match=said):
        asked.found()
    assert asked.changed({"data": {"rules": 2}}).found().images.startswith("21 images")


def test_a_table_that_was_begun_without_the_folders_splits_starts_anew(tmp_path, store):
    asked = write(tmp_path / "photos", "a/train a/test b/train b/test")
    own = TableImages.find(asked, store).scale
    first = next(iter(Comparison.on(asked.found(guarded=False)).search().values()))
    store.put(first.trial, Result({"validation": 0.5}), 1.0)
    assert TableImages.find(asked, store).scale == own


def test_the_claims_ignore_a_table_among_the_classes(tmp_path):
    asked = write(tmp_path, "a b")
    rows = (f"{name}/{own}-{n}.png,{'xy'[n % 2]}\n" for own, name in enumerate("ab") for n in range(10))
    (tmp_path / "metadata.csv").write_text("file_name,label\n" + "".join(rows))
    assert " 2 classes" in asked.found().images


def test_the_table_reads_unlabelled_images_beside_a_copy_of_cifar(tmp_path, store):
    write(tmp_path / "photos", " ".join([*(f"train/c{n}" for n in range(10)), "unlabelled"]))
    found = TableImages.find(named("cifar10", tmp_path / "photos").changed(SMALL), store)
    assert (len(found.read["classes"]), found.read["unlabelled"]) == (10, 10)


def test_the_labelled_images_must_fill_a_batch(tmp_path, store):
    asked = write(tmp_path / "photos", "a b unlabelled").changed({"batch_size": 16})
    with pytest.raises(UsageError, match=r"its 10 labelled training images .* batch_size=8$"):
        TableImages.find(asked, store)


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
    own = TableImages.find(asked, store).scale
    store.begin(first.trial)
    assert TableImages.find(asked, store).scale == asked.found() != own
    store.put(first.trial, Result({"validation": 0.5}), 1.0)
    assert TableImages.find(asked, store).scale == asked.found()
    for job in list(Comparison.on(own).search().values())[:2]:
        store.put(job.trial, Result({"validation": 0.5}), 1.0)
    assert TableImages.find(asked, store).scale == own


def test_long_runs_count_for_the_fuller_table(tmp_path, store):
    asked = write(tmp_path / "photos", "a b")
    own, begun = Comparison.on(TableImages.find(asked, store).scale), Comparison.on(asked.found())
    for job in (own.search() | begun.search()).values():
        store.put(job.trial, Result({"validation": 0.5}), 1.0)
    store.put(next(iter(begun.long_runs(store).values())).trial, Result({"knn": 0.5}), 1.0)
    assert TableImages.find(asked, store).scale == asked.found()


def test_a_table_that_was_begun_with_wrong_classes_starts_anew(tmp_path, store):
    asked = write(tmp_path / "photos", "training/a training/b testing/a testing/b")
    first = next(iter(Comparison.on(asked.found(guarded=False)).search().values()))
    store.put(first.trial, Result({"validation": 0.5}), 1.0)
    assert list(TableImages.find(asked, store).read["classes"]) == ["a", "b"]


def test_other_labels_make_another_table(tmp_path, store):
    asked = write(tmp_path / "photos", ".")
    table = tmp_path / "labels.csv"
    table.write_text("file,label\n" + "".join(f"0-{n}.png,{'ab'[n % 2]}\n" for n in range(10)))
    found = TableImages.find(asked.changed({**SMALL, "data": {"labels": str(table)}}), store)
    found.check()
    table.write_text(table.read_text().replace("0-0.png,a", "0-0.png,b"))
    with pytest.raises(UsageError, match="has changed"):
        found.check()


@pytest.mark.parametrize(
    "command", [("table",), *(("tian2021-tbl3", "--scale", scale) for scale in ("photographs", "features"))]
)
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


def test_the_store_may_lie_among_the_images(reproduce, ran, tmp_path, monkeypatch):
    def leaving_a_run(trial):
        if trial.folder is not None:
            for name in ("config.yaml", "train.log"):
                (trial.folder / name).touch()
            Image.new("RGB", (8, 8)).save(trial.folder / "views.png")
        return Result({"diverged": 1.0})

    before = write(tmp_path, "a b").found()
    monkeypatch.setattr("stopgrad.lab.ledger.executors.run_trial", leaving_a_run)
    ended = reproduce("tian2021-tbl3", "--scale", "photographs", "--data-dir", ".", "--seeds", "1")
    assert ended.status == 0, ended.err
    assert list(tmp_path.rglob("views.png"))
    assert named("photographs", tmp_path).found().images == before.images
