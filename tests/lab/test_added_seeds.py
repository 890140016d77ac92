"""Seeds that are added to a claim after the first ones were seen."""

from dataclasses import replace
from pathlib import Path

import pytest
from PIL import Image

from stopgrad.lab import papers
from stopgrad.lab.ledger import runner
from stopgrad.lab.ledger.rows import read_row
from stopgrad.lab.ledger.rules import (
    HOLDS,
    UNDECIDED,
    All,
    Greater,
)
from stopgrad.lab.ledger.scale import SCALES, named
from stopgrad.lab.ledger.schema import AddedSeeds, Arm, Trained
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import html, markdown
from stopgrad.lab.papers.tuning import CHOSEN_ON

PHOTOGRAPHS = replace(SCALES["photographs"], images="some images")
OPEN = [1.0, 2.0, 3.0]
"""Mean 2 and deviation 1: the interval reaches from -0.48 to 4.48."""
ZERO = [0.0] * 3
A, B = Greater("a", "zero", "m"), Greater("b", "zero", "m")
EXAMPLE = Trained(
    id="tian2021-example", section="1", title="t", claim="c", rule=A,
    arms=tuple(Arm(name, {"method": "byol", "target": {"tau": tau}}) for name, tau in
               (("a", 0.9), ("b", 0.8), ("zero", 0.7))),
)  # fmt: skip


def stored(store, claim, **arms):
    """Store the first trials of the arms, and return the row."""
    trials = claim.trials(9)
    for arm, values in arms.items():
        for seed, m in enumerate(values, 1):
            store.put(trials[arm][seed], Result({"m": m}, {"step": [100]}), 1.0)
    return read_row(claim, store)


def there(rule=A, scale=PHOTOGRAPHS, **changes):
    return replace(EXAMPLE, rule=rule, **changes).at(scale)


ADDED = AddedSeeds(5, ("a", "zero"), PHOTOGRAPHS.images)


def test_added_seeds_are_for_their_arms_images_and_settings():
    def counts(scale, seeds=None):
        return [len(own) for own in there(All(A, B), scale, added_seeds=ADDED).trials(seeds).values()]

    assert counts(PHOTOGRAPHS) == [5, 3, 5]
    assert counts(PHOTOGRAPHS, seeds=2) == [2, 2, 2]
    assert counts(replace(PHOTOGRAPHS, images="others")) == [3, 3, 3]
    assert counts(PHOTOGRAPHS.changed({"epochs": 2})) == [3, 3, 3]
    features = replace(SCALES["features"], images=ADDED.images)
    assert there(scale=features, added_seeds=ADDED).added is None
    with pytest.raises(ValueError, match="no arm 'c'"):
        there(added_seeds=replace(ADDED, arms=("c",)))


def test_added_seeds_count_only_when_all_are_there_and_the_pages_say_so(store):
    def pages(row):
        both = replace(read_row(EXAMPLE, store), photographs=row)
        return markdown.render([both]), html.experiment(both)

    claim, values = there(added_seeds=ADDED), [*OPEN, 2.0, 2.0]
    early = stored(store, claim, a=values, zero=[0.0] * 4)
    assert read_row(claim, store, seeds=4).verdict.outcome == HOLDS  # stopping here would have decided it
    assert (early.verdict.outcome, early.verdict.statistics["n"]) == (UNDECIDED, 3)
    for page in pages(early):
        assert "were planned. They count only when all are finished" in page
    done = stored(store, claim, zero=[0.0] * 5)
    assert (done.verdict.outcome, done.verdict.statistics["n"]) == (HOLDS, 5)
    for page in pages(done):
        assert "raised to 5 after the first ones had left the claim undecided" in page


def test_the_command_runs_the_added_seeds_and_says_so(reproduce, store, monkeypatch):
    for i in range(20):
        Path(f"photos/{i % 2}").mkdir(parents=True, exist_ok=True)
        Image.new("RGB", (8, 8), (i, 0, 0)).save(f"photos/{i % 2}/{i}.png")
    photos = named("photographs", Path("photos")).found()
    claim = replace(EXAMPLE, added_seeds=AddedSeeds(4, ("a", "zero"), photos.images))
    monkeypatch.setitem(papers.EXPERIMENTS, claim.id, claim)
    monkeypatch.setattr(runner, "run", lambda jobs, store, **_: runner.stored(jobs, store))
    monkeypatch.setattr("stopgrad.lab.ledger.timing.seconds_of", lambda *_: {})
    sentence = stored(store, claim.at(photos), a=OPEN, zero=ZERO).added_seeds
    flags = claim.id, "--scale=photographs", "--data-dir=photos", "--store", store.folder
    to_run = reproduce(*flags, "--plan", "--json").json["to_run"]
    trainings = {name for name in to_run if "untrained" not in name}
    assert trainings == {f"{claim.id} a, seed 4", f"{claim.id} zero, seed 4"}
    assert f"{claim.id}: {sentence}" in reproduce(*flags)[1]
    assert f"{claim.id}: {sentence}" in reproduce(*flags, "--plan")[1]
    assert reproduce(*flags, "--json").json["experiments"][0]["added_seeds"] == sentence != ""


def test_the_added_seeds_of_the_ledger_name_arms_that_their_rules_read():
    for claim in papers.EXPERIMENTS.values():
        if claim.added_seeds:
            at_scale = claim.at(replace(PHOTOGRAPHS, images=CHOSEN_ON))
            assert set(at_scale.added.arms) <= at_scale.rule.arms()
