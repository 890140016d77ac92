"""What would decide a claim: the chance of more seeds, their cost, and seeds that are added later."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image
from scipy.stats import t

from stopgrad.lab import papers
from stopgrad.lab.ledger import runner
from stopgrad.lab.ledger.deciding import longer_runs, more_seeds, to_decide
from stopgrad.lab.ledger.power import Outlook, simulated_intervals
from stopgrad.lab.ledger.rows import read_row
from stopgrad.lab.ledger.rules import (
    HOLDS,
    UNDECIDED,
    After,
    All,
    Greater,
    HoldsIf,
    Indistinguishable,
    Tuned,
    Within,
)
from stopgrad.lab.ledger.scale import SCALES, named
from stopgrad.lab.ledger.schema import AddedSeeds, Arm, Result, Trained
from stopgrad.lab.ledger.statistics import summarise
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


def numbers(**arms):
    return {arm: {seed: {"m": m} for seed, m in enumerate(own, 1)} for arm, own in arms.items()}


def chance(rule, seeds, **arms):
    return Outlook(rule, numbers(**arms)).chance(seeds, arms)


def stored(store, claim, hours=None, steps=None, **arms):
    """Store the first trials of the arms, each of one hour and 100 steps by default, and return the row."""
    trials = claim.trials(9)
    for arm, values in arms.items():
        for seed, m in enumerate(values, 1):
            result = Result({"m": m}, {"step": [(steps or {}).get(arm, 100)]})
            store.put(trials[arm][seed], result, 3600 * (hours or {}).get(arm, [1] * 9)[seed - 1])
    return read_row(claim, store)


def there(rule=A, scale=PHOTOGRAPHS, **changes):
    return replace(EXAMPLE, rule=rule, **changes).at(scale)


@pytest.mark.parametrize(
    "rule", [A, Indistinguishable("a", "zero", "m", margin=3.8), Within("a", "m", low=0.2, high=4.2)]
)
def test_the_chance_of_a_fourth_seed_is_that_of_the_real_rule_under_students_prediction(rule):
    fourth = t.ppf((np.arange(200) + 0.5) / 200, df=2, loc=2, scale=np.sqrt(1 + 1 / 3))
    decided = [rule.judge(numbers(a=[*OPEN, x], zero=[0.0] * 4)).outcome != UNDECIDED for x in fourth]
    assert 0.2 < np.mean(decided) < 0.8
    assert chance(rule, 4, a=OPEN, zero=ZERO) == pytest.approx(np.mean(decided), abs=0.025)


def test_simulated_intervals_are_those_of_values_drawn_one_by_one():
    random, values = np.random.default_rng(0), np.tile(OPEN, (20_000, 1))
    for n in range(3, 8):
        spread = values.std(axis=1, ddof=1) * np.sqrt(1 + 1 / n)
        following = values.mean(axis=1) + spread * random.standard_t(n - 1, len(values))
        values = np.column_stack([values, following])
    ends = t.interval(0.95, 7, values.mean(axis=1), values.std(axis=1, ddof=1) / np.sqrt(8))
    for found, expected in zip(simulated_intervals(summarise(OPEN), 5), ends, strict=True):
        below = [np.mean(found < limit) for limit in np.quantile(expected, [0.2, 0.5, 0.8])]
        assert below == pytest.approx([0.2, 0.5, 0.8], abs=0.025)


def test_short_runs_can_only_confirm_so_many_seeds_give_the_chance_that_the_effect_is_there():
    found = numbers(a=[-0.5, 0.5, 1.5], zero=ZERO)
    short = {arm: {seed: own | {"steps": 10} for seed, own in of.items()} for arm, of in found.items()}
    positive = t.cdf(0.5 * np.sqrt(3), df=2)
    assert Outlook(After(20, A), short).chance(10**7, short) == pytest.approx(positive, abs=0.02)
    assert Outlook(After(10, A), short).chance(10**7, short) == pytest.approx(1, abs=0.01)


def test_all_checks_must_hold_but_one_may_fail_and_a_repeated_quantity_is_drawn_once():
    low, high = simulated_intervals(summarise(OPEN), 3)
    holds, fails = np.mean(low > 0), np.mean(high <= 0)
    both = holds**2 + 1 - (1 - fails) ** 2
    assert chance(All(A, B), 6, a=OPEN, b=OPEN, zero=ZERO) == pytest.approx(both, abs=0.025)
    weaker = replace(A, by=-0.01)
    assert chance(All(A, weaker), 6, a=OPEN, zero=ZERO) == pytest.approx(holds + fails, abs=0.005)


def test_a_check_gains_only_the_seeds_that_both_arms_have():
    assert Outlook(A, numbers(a=OPEN, zero=ZERO)).chance(9, ["a"]) == 0
    ahead = Outlook(A, numbers(a=OPEN, zero=[0.0] * 9)).chance(6, ["a"])
    assert ahead == chance(A, 6, a=OPEN, zero=ZERO)


def test_a_check_with_a_diverged_run_cannot_fail():
    found = {"a": {s: {"knn": 0.0} for s in range(4)}, "b": {s: {"knn": m} for s, m in enumerate(OPEN)}}
    found["b"][3] = {"diverged": 1.0}
    negative = t.cdf(-2 * np.sqrt(3), df=2)
    assert Outlook(Greater("a", "b", "knn"), found).chance(10**7, found) == pytest.approx(negative, abs=0.01)


def test_the_fewest_seeds_that_reach_the_power_cost_the_median_time(store):
    row = stored(store, there(), hours={"a": [1, 2, 9]}, a=OPEN, zero=ZERO)
    found = more_seeds(row)
    assert chance(A, found.seeds - 1, a=OPEN, zero=ZERO) < 0.8 <= chance(A, found.seeds, a=OPEN, zero=ZERO)
    assert found.hours == (found.seeds - 3) * (2 + 1)
    assert to_decide(row) == (
        f'About {found.seeds} seeds of "a" and "zero" ({found.hours:.1f} more core hours) would decide it '
        "with a chance of 80 %."
    )


@pytest.mark.parametrize(
    ("rule", "b", "arms"),
    [
        (All(A, B), OPEN, {"a", "b", "zero"}),
        (All(A, B), [5.0, 5.1, 5.2], {"a", "zero"}),
        (All(A, B), [-1.0, -2.0, -3.0], {"b", "zero"}),
        (HoldsIf("c", All(A, B), B), OPEN, {"b", "zero"}),
        (Tuned({"a": ("a", "b"), "zero": ("zero",)}, "m", A), [1.1, 2.1, 3.1], {"b", "zero"}),
    ],
)
def test_seeds_go_to_the_arms_that_can_decide(store, rule, b, arms):
    row = stored(store, there(rule), hours={"a": [9] * 3}, a=OPEN, b=b, zero=ZERO)
    assert set(more_seeds(row).arms) == arms


def test_longer_runs_cost_in_proportion_and_leave_the_control(store):
    claim = there(All(After(400, A), After(1000, B)))
    row = stored(store, claim, steps={"zero": 10}, a=[-5.0, -5.1, -5.2], b=[-5.0, -5.1, -5.2], zero=ZERO)
    assert longer_runs(row).hours == 3 * 4 + 3 * 10
    assert to_decide(row) == (
        "More seeds are unlikely to decide it; the rule can refute it after 1,000 steps, which would take "
        'about 42 core hours for "a" and "b".'
    )


def test_a_claim_that_no_number_of_seeds_is_likely_to_decide_says_what_the_most_cost(store):
    row = stored(store, there(After(200, A)), a=[-1.0, 0.0, 1.0], zero=ZERO)
    assert more_seeds(row).chance == pytest.approx(0.5, abs=0.05)
    assert to_decide(row).startswith('Even 1,000 seeds of "a" and "zero" (2,000 more core hours)')


def test_nothing_is_said_of_a_decided_or_unfinished_claim(store):
    assert to_decide(stored(store, there(), a=[5.0, 5.1], zero=ZERO)) == ""
    assert to_decide(stored(store, there(), a=[5.0, 5.1, 5.2], zero=ZERO)) == ""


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
    percent = round(100 * chance(A, 5, a=OPEN, zero=ZERO))
    for page in pages(early):
        assert "would decide it with a chance of 80 %" in page
        assert f"(4.0 more core hours) were planned, with a chance of {percent} %" in page
    done = stored(store, claim, zero=[0.0] * 5)
    assert (done.verdict.outcome, done.verdict.statistics["n"]) == (HOLDS, 5)
    for page in pages(done):
        assert "raised to 5 after the first ones had left the claim undecided" in page
        assert "To decide it" not in page


def test_the_command_runs_the_added_seeds_and_says_what_would_decide(reproduce, store, monkeypatch):
    for i in range(20):
        Path(f"photos/{i % 2}").mkdir(parents=True, exist_ok=True)
        Image.new("RGB", (8, 8), (i, 0, 0)).save(f"photos/{i % 2}/{i}.png")
    photos = named("photographs", Path("photos")).found()
    claim = replace(EXAMPLE, added_seeds=AddedSeeds(4, ("a", "zero"), photos.images))
    monkeypatch.setitem(papers.EXPERIMENTS, claim.id, claim)
    monkeypatch.setattr(runner, "run", lambda jobs, store, **_: runner.stored(jobs, store))
    monkeypatch.setattr("stopgrad.lab.ledger.timing.seconds_of", lambda *_: {})
    sentence = to_decide(stored(store, claim.at(photos), a=OPEN, zero=ZERO))
    flags = claim.id, "--scale=photographs", "--data-dir=photos", "--store", store.folder
    to_run = reproduce(*flags, "--plan", "--json").json["to_run"]
    trainings = {name for name in to_run if "predicted" not in name and "untrained" not in name}
    assert trainings == {f"{claim.id} a, seed 4", f"{claim.id} zero, seed 4"}
    assert f"{claim.id}: {sentence}" in reproduce(*flags)[1]
    assert f"{claim.id}: {sentence}" in reproduce(*flags, "--plan")[1]
    assert reproduce(*flags, "--json").json["experiments"][0]["to_decide"] == sentence != ""


def test_the_added_seeds_of_the_ledger_name_arms_that_their_rules_read():
    for claim in papers.EXPERIMENTS.values():
        if claim.added_seeds:
            at_scale = claim.at(replace(PHOTOGRAPHS, images=CHOSEN_ON))
            assert set(at_scale.added.arms) <= at_scale.rule.arms()
