"""What a trial is: which settings are one, and what quick and seeds change."""

from dataclasses import replace
from importlib import import_module, invalidate_caches

import pytest

from stopgrad.errors import UsageError
from stopgrad.lab.ledger.rules import Always, Greater
from stopgrad.lab.ledger.schema import DIGITS, QUICK_SEEDS, Arm
from stopgrad.lab.ledger.spec import Trial
from stopgrad.lab.papers import collect
from stopgrad.lab.papers.tian2021.integral import integral
from stopgrad.lab.papers.tian2021.lemma1 import lemma1
from stopgrad.lab.papers.tian2021.thm3 import theorem3


@pytest.fixture
def training(experiment):
    return experiment(
        function=None,
        base=DIGITS,
        arms=(
            Arm("a", {"method": "byol-lp"}),
            Arm("b", {"method": "byol-lp", "optimizer": {"weight_decay": 0.0}}),
        ),
        seeds=(1, 2, 3),
        rule=Greater("a", "b", "linear_probe"),
    )


def of(**changes):
    return Trial("training", {**DIGITS, "method": "directpred", **changes})


def test_two_ways_to_write_the_same_settings_are_one_trial():
    plain = of(seed=1)
    assert of(seed=1, predictor={"eps": 0.1, "rho": 0.3}).identity == plain.identity
    assert of(seed=1, recipe="digits").identity == plain.identity
    assert of(seed=2).identity != plain.identity
    assert of(seed=1, predictor={"eps": 0.2}).identity != plain.identity


def test_exact_trials_are_told_apart_by_function_and_literals():
    one = Trial("exact", {"c": "zero"}, integral)
    assert one.identity == Trial("exact", {"c": "zero"}, integral).identity
    assert one.identity != Trial("exact", {"c": "free"}, integral).identity
    assert one.identity != Trial("exact", {"c": "zero"}, lemma1).identity
    tuples = Trial("exact", {"lrs": (1, 2)}, lemma1), Trial("exact", {"lrs": [1, 2]}, lemma1)
    assert tuples[0].spec == tuples[1].spec


def test_settings_that_do_not_exist_are_named():
    with pytest.raises(UsageError, match=r"^predictor\.ep"):
        _ = of(predictor={"ep": 1}).identity


def test_arms_share_their_seeds_and_differ_in_what_they_change(training):
    trials = training.trials()
    assert {arm: list(of_seed) for arm, of_seed in trials.items()} == {"a": [1, 2, 3], "b": [1, 2, 3]}
    a, b = trials["a"][2].spec["settings"], trials["b"][2].spec["settings"]
    assert (a["seed"], b["seed"]) == (2, 2)
    a["optimizer"]["weight_decay"] = 0.0
    assert a == b


def test_each_seed_has_the_identity_of_a_trial_that_is_made_alone(training, experiment):
    for made in (training, experiment(seeds=(3, 4))):
        for trials in made.trials().values():
            assert len({trial.identity for trial in trials.values()}) == len(made.seeds)
            for trial in trials.values():
                assert trial.identity == Trial(trial.kind, trial.arguments, trial.function).identity


def test_seeds_and_quick(training, experiment):
    assert list(training.trials(seeds=7)["a"]) == [1, 2, 3, 4, 5, 6, 7]
    quick = training.trials(quick=True)["b"]
    assert len(quick) == QUICK_SEEDS
    assert list(training.trials(seeds=1, quick=True)["b"]) == [1]
    alone = replace(training, seeds=(3,))
    assert list(alone.trials(seeds=7)["a"]) == list(alone.trials(quick=True)["a"]) == [3]
    settings = quick[1].spec["settings"]
    assert settings["epochs"] < training.trials()["b"][1].spec["settings"]["epochs"]
    assert settings["optimizer"]["weight_decay"] == 0.0
    exact = experiment()
    assert exact.trials(seeds=3, quick=True)["zero"][None].identity == exact.trials()["zero"][None].identity


def test_an_exact_function_that_draws_gets_its_seeds(experiment):
    trials = experiment(function=theorem3, arms=(Arm("free"),), seeds=(4, 5)).trials(seeds=1)
    assert {seed: trial.arguments for seed, trial in trials["free"].items()} == {
        4: {"seed": 4},
        5: {"seed": 5},
    }


def test_where_the_data_lie_is_no_part_of_a_trial(tmp_path):
    here, there = (of(data={"name": "cifar10", "dir": str(tmp_path / name)}) for name in "ab")
    assert here.identity == there.identity
    assert here.arguments["data"] != there.arguments["data"]
    assert here.identity != of(data={"name": "cifar100", "dir": str(tmp_path / "a")}).identity
    # as it has always been for digits: what is in the store stays valid
    digits = of(seed=1).spec["settings"]["data"]
    assert digits == digits | {
        "name": "digits", "dir": None, "channels": None, "image_size": None, "download": False,
        "limit": None, "workers": None,
    }  # fmt: skip


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"arms": (Arm("free"), Arm("free"))}, "share a name"),
        ({"rule": Always("fre", "drift")}, "no arm 'fre'"),
        ({"paper_numbers": {"other": {"m": 1.0}}}, "no arm 'other'"),
        ({"function": None}, "needs seeds"),
        ({"quick": {}}, "needs seeds"),
        ({"function": None, "seeds": (1,), "quick": {}}, "QUICK"),
        ({"rule_at": {"cifar10": Always("fre", "drift")}}, "no arm 'fre'"),
    ],
)
def test_parts_that_do_not_go_together_are_refused(experiment, changes, message):
    with pytest.raises(ValueError, match=message):
        experiment(**changes)


def test_a_new_file_is_a_new_claim_and_needs_an_id_of_its_own(tmp_path, monkeypatch):
    paper = tmp_path / "more_papers" / "paper"
    paper.mkdir(parents=True)
    (paper / "__init__.py").touch()
    claim = (
        "from dataclasses import replace\nfrom stopgrad.lab.papers.tian2021 import tbl8\n"
        "CLAIM = replace(tbl8.TBL8, id='paper-{}')"
    )
    for name in ("fig10", "fig2"):
        (paper / f"{name}.py").write_text(claim.format(name))
    (paper / "reader.py").write_text("from .fig2 import CLAIM")
    monkeypatch.syspath_prepend(tmp_path)
    assert list(collect(import_module("more_papers"))) == ["paper-fig2", "paper-fig10"]
    (paper / "fig3.py").write_text(claim.format("fig2"))
    invalidate_caches()
    with pytest.raises(ValueError, match="fig3: another experiment already has the id 'paper-fig2'"):
        collect(import_module("more_papers"))
