"""The headline trials on photographs: what is planned, and how learning rates are chosen."""

import pytest
from PIL import Image

from stopgrad.lab.ledger.rows import read_row
from stopgrad.lab.ledger.rules import FAILS, HOLDS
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
    assert [s["epochs"] * (s["data"]["limit"] // s["batch_size"]) for s in runs] == [351, 16_848, 16_848]
    assert {s["encoder"]["name"] for s in runs} == {"convnet-s"}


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
