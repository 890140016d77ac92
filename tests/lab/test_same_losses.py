"""Today's code trains as the code of the reference did. See "Change a training" in CONTRIBUTING.md."""

import json
from pathlib import Path

import pytest

from stopgrad.lab.ledger import losses

EXPECTED = json.loads((Path(__file__).parents[2] / "results/losses.json").read_text(encoding="utf-8"))


@pytest.mark.parametrize("name", losses.TRAININGS)
def test_a_short_training_gives_the_same_losses(name):
    assert losses.differences(losses.measure(name), EXPECTED[name]) == []


@pytest.mark.parametrize(
    ("group", "change"),
    [
        ("optimizer", {"lr": 0.21}),
        ("optimizer", {"weight_decay": 3.8e-4}),
        ("optimizer", {"momentum": 0.85}),
        ("target", {"tau": 0.9}),
    ],
)
def test_a_small_change_of_the_training_is_found(monkeypatch, group, change):
    monkeypatch.setitem(losses.SHORT, group, change)
    assert losses.differences(losses.measure("byol"), EXPECTED["byol"])
