"""Packed trials are the same trials, whenever the packing is stopped and whoever reads meanwhile."""

import json
import shutil
from pathlib import Path

import pytest

from stopgrad.errors import UsageError
from stopgrad.lab.ledger import packs
from stopgrad.lab.ledger.spec import Result, Trial
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.papers.tian2021.integral import integral


def trial(number):
    return Trial("exact", {"c": number}, integral)


def filled(folder, numbers):
    store = TrialStore(Path(folder))
    for number in numbers:
        store.put(trial(number), Result({"drift": number / 7}, {"curve": [1e-300, None, [number / 3]]}), 1.0)
    return store


def records(folder):
    return TrialStore(Path(folder))._files()


def test_packed_trials_of_every_format_read_back_equal_and_later_packs_change_no_earlier_one(
    reproduce, monkeypatch
):
    shutil.copytree(Path(__file__).parent / "first_release", "store")
    filled("store", range(3))
    Path("store/notes.json").write_text("[]", encoding="utf-8")
    before = records("store")
    monkeypatch.setattr(packs, "TEXT_BYTES", 1000)
    assert reproduce("pack", "--store", "store", "--json").json == {"packed": len(before)}
    assert records("store") == before
    assert sorted(path.name for path in Path("store").iterdir()) == ["notes.json", "packs"]
    first = {path: path.read_bytes() for path in Path("store/packs").iterdir()}
    assert len(first) > 1

    filled("store", [3])
    assert reproduce("pack", "--store", "store").out == "1 trials packed\n"
    assert reproduce("pack", "--store", "store").out == "0 trials packed\n"
    assert len(records("store")) == len(before) + 1
    assert {path: path.read_bytes() for path in first} == first
    assert len(list(Path("store/packs").iterdir())) == len(first) + 1


@pytest.mark.parametrize("step", ["stopgrad._utils.files.replace_file", "pathlib.Path.unlink"])
def test_a_stopped_packing_loses_nothing(tmp_path, monkeypatch, step):
    store = filled(tmp_path, range(3))
    before = records(tmp_path)

    def stop(*_, **__):
        raise KeyboardInterrupt

    with monkeypatch.context() as patched:
        patched.setattr(step, stop)
        with pytest.raises(KeyboardInterrupt):
            store.pack()
    assert records(tmp_path) == before
    assert store.pack() == 3
    assert records(tmp_path) == before


def test_a_reader_finds_the_trials_that_are_packed_while_it_reads(tmp_path, monkeypatch):
    store, read_bytes = filled(tmp_path, range(3)), Path.read_bytes
    before = records(tmp_path)

    def pack_first(path):
        monkeypatch.setattr(Path, "read_bytes", read_bytes)
        store.pack()
        return read_bytes(path)

    monkeypatch.setattr(Path, "read_bytes", pack_first)
    assert records(tmp_path) == before
    assert not list(tmp_path.glob("*.json"))


@pytest.mark.parametrize(("year", "counts"), [("2000", 1 / 7), ("2999", 5.0)])
def test_of_two_trials_with_one_name_the_later_counts(tmp_path, year, counts):
    store = filled(tmp_path, [1])
    store.pack()
    path = store.put(trial(1), Result({"drift": 5.0}), 1.0)
    content = json.loads(path.read_bytes())
    path.write_text(json.dumps(content | {"finished": year + content["finished"][4:]}), encoding="utf-8")
    assert store.get(trial(1)).result.numbers == {"drift": counts}
    store.pack()
    assert TrialStore(tmp_path).get(trial(1)).result.numbers == {"drift": counts}


def test_packed_stores_merge(reproduce):
    filled("ours", [1]).pack()
    filled("theirs", [1, 2]).pack()
    counts = reproduce("merge", "theirs", "--store", "ours", "--json").json
    assert counts == {"added": 1, "same": 1, "different": 0}
    assert len(list(Path("ours").glob("*.json"))) == 1
    assert TrialStore(Path("ours")).get(trial(2)) == TrialStore(Path("theirs")).get(trial(2))


def test_a_damaged_pack_is_named(tmp_path):
    filled(tmp_path, [1]).pack()
    (path,) = (tmp_path / "packs").iterdir()
    path.write_bytes(path.read_bytes()[:-20])
    with pytest.raises(UsageError, match=f"{path.name}: not a pack of trials"):
        records(tmp_path)


@pytest.mark.parametrize("words", [("--store", "missing"), ("--plan",), ("more",)])
def test_a_bad_pack_command_is_one_line(reproduce, words):
    status, out, err = reproduce("pack", *words)
    assert (status, out, err.count("\n"), "pack: " in err) == (2, "", 1, True)
