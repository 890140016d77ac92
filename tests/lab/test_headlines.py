"""The headline trials on photographs: what is planned, and how learning rates are chosen."""

import pytest
from PIL import Image

from stopgrad.lab.ledger.rows import read_row
from stopgrad.lab.ledger.rules import FAILS, HOLDS, UNDECIDED, Greater, Tuned
from stopgrad.lab.ledger.scale import SCALES
from stopgrad.lab.ledger.schema import Result
from stopgrad.lab.page import markdown
from stopgrad.lab.papers import EXPERIMENTS, HEADLINES

THERE = {name: EXPERIMENTS[name].at(SCALES["photographs"]) for name in HEADLINES}


def test_one_command_plans_all_of_them(reproduce, tmp_path):
    for i in range(20):
        (tmp_path / f"photos/{i % 2}").mkdir(parents=True, exist_ok=True)
        Image.new("RGB", (8, 8), (i, 0, 0)).save(tmp_path / f"photos/{i % 2}/{i}.png")
    planned = reproduce(
        "headlines", "--scale", "photographs", "--data-dir", "photos", "--plan", "--json"
    ).json
    assert {name.split()[0] for name in planned["to_run"]} == {*HEADLINES, "untrained"}
    assert "tian2021-tbl9 directpred, seed 16" in planned["to_run"]


def test_raft_trains_for_long_and_its_control_has_the_same_encoder():
    runs = [own[1].spec["settings"] for own in THERE["raft2021-collapse"].trials(1).values()]
    assert [s["epochs"] * (s["data"]["limit"] // s["batch_size"]) for s in runs] == [1406, 8436, 8436]
    assert {(s["encoder"]["name"], s["view_size"]) for s in runs} == {("convnet-s", 16)}


@pytest.mark.parametrize(("best_on_validation", "outcome"), [(0.025, HOLDS), (0.1, FAILS)])
def test_learning_rates_are_chosen_on_validation_images(store, best_on_validation, outcome):
    """On test images, DirectPred wins at the rate 0.1 alone. At 0.4, all diverge after a good epoch."""
    claim = THERE["halvagal2023-isoloss"]
    for arm, trials in claim.trials(2).items():
        for trial in trials.values():
            rate = trial.spec["settings"]["optimizer"]["lr"]
            probe = 0.5 if "IsoLoss" in arm else 0.6 if rate == 0.1 else 0.4
            numbers = {"diverged": 0.0, "linear_probe": probe, "z.healthy": 1.0, "knn": probe}
            result = Result(numbers, {"knn": [0.1, 0.4 if rate == best_on_validation else 0.3]})
            store.put(trial, Result({"diverged": 1.0}, {"knn": [0.9]}) if rate == 0.4 else result, 1.0)
    row = read_row(claim, store, seeds=2)
    assert row.verdict.outcome == outcome
    assert ('chose "DirectPred, rate 0.1"' in markdown.render([row])) == (best_on_validation == 0.1)


def test_an_arm_with_fewer_seeds_gets_all_that_the_user_asks_for():
    claim = THERE["tian2021-tbl9"]
    assert [len(own) for own in claim.trials().values()] == [16, 3, 16]
    assert [len(own) for own in claim.trials(5).values()] == [5, 5, 5]


def test_arms_are_compared_and_chosen_on_the_seeds_that_they_share():
    values = {"long": [0.5, 0.7, 9.0], "short": [0.4, 0.6], "single": [0.6]}
    numbers = {arm: {seed: {"m": m} for seed, m in enumerate(own)} for arm, own in values.items()}
    for a, b, gap in (("long", "short", 0.1), ("short", "long", -0.1)):
        found = Greater(a, b, "m").judge(numbers).statistics
        assert (found["n"], found["mean"]) == (2, pytest.approx(gap))
    tuned = Tuned({"a": ("long", "single"), "b": ("short",)}, "m", Greater("a", "b", "m")).judge(numbers)
    assert (tuned.statistics["chosen"]["a"], tuned.outcome) == ("single", UNDECIDED)


@pytest.mark.parametrize("name", ["stopgrad-methods", "zhang2022-tbl2"])
def test_short_runs_cannot_refute_a_collapse(name):
    healthy = {"steps": 702, "z.healthy": 1, "z.collapsed": 0, "p.collapsed": 0}
    numbers = {
        arm: dict.fromkeys(seeds, healthy | {"linear_probe": 0.3 if arm == "untrained" else 0.5})
        for arm, seeds in THERE[name].trials().items()
    }
    verdict = THERE[name].rule.judge(numbers)
    assert (verdict.outcome, verdict.too_short) == (UNDECIDED, True)
