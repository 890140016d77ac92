"""What it would take to decide an undecided claim on photographs: seeds or steps, and core hours."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from statistics import median

from stopgrad.lab.ledger.power import Check, Outlook
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.rules import FAILS, STEPS, UNDECIDED, After, Numbers
from stopgrad.lab.ledger.schema import AddedSeeds

POWER = 0.8
"""The chance of a decision that we ask for."""
HOPELESS = 0.05
"""Below this chance, a sentence gives no number of seeds."""
SEED_COUNTS = (*range(3, 21), *range(25, 51, 5), *range(60, 101, 10), 150, 200, 300, 500, 1000)
"""The numbers of seeds that are tried. Larger ones are less certain, so they are rounder."""
MOST_NAMED = 2
"""A sentence names up to this many arms. Of more, it gives the number."""


@dataclass(frozen=True)
class MoreSeeds:
    """``seeds`` seeds in all for ``arms``, the core ``hours`` of the new ones, and their ``chance``."""

    seeds: int
    arms: tuple[str, ...]
    hours: float
    chance: float


@dataclass(frozen=True)
class LongerRuns:
    """Runs of up to ``steps`` steps for ``arms``, with the same seeds, and their core ``hours``."""

    steps: int
    arms: tuple[str, ...]
    hours: float


def more_seeds(row: Row) -> MoreSeeds | None:
    """Return the cheapest seeds that reach `POWER`, or else the likeliest at the last of `SEED_COUNTS`.

    The seeds go to the arms of one open check, or to those of all. None if no open check has an interval.
    """
    outlook = Outlook(row.experiment.rule, row.numbers_with_steps)
    open_checks = [check for check in outlook.checks if check.sample and check.stored.outcome == UNDECIDED]
    if not open_checks:
        return None
    choices = dict.fromkeys([*(check.trained for check in open_checks), _arms_of(open_checks)])
    most = {arms: _with_seeds(row, outlook, SEED_COUNTS[-1], arms) for arms in choices}
    enough = []
    for arms in (arms for arms in choices if most[arms].chance >= POWER):
        tried = (_with_seeds(row, outlook, seeds, arms) for seeds in SEED_COUNTS)
        enough.append(next(one for one in tried if one.chance >= POWER))
    if enough:
        return min(enough, key=lambda one: one.hours)
    return max(most.values(), key=lambda one: one.chance)


def planned_seeds(row: Row, added: AddedSeeds) -> MoreSeeds:
    """Return the cost and the chance of seeds that are to be added to those of a row."""
    return _with_seeds(row, Outlook(row.experiment.rule, row.numbers_with_steps), added.seeds, added.arms)


def _with_seeds(row: Row, outlook: Outlook, seeds: int, arms: tuple[str, ...]) -> MoreSeeds:
    new = {arm: seeds - len(row.records[arm]) for arm in arms if seeds > len(row.records[arm])}
    hours = sum(count * _hours_of_trial(row, arm) for arm, count in new.items())
    return MoreSeeds(seeds, tuple(new), hours, outlook.chance(seeds, arms))


def longer_runs(row: Row) -> LongerRuns | None:
    """Return the runs that give every open `After` its steps; None if these could not refute the claim.

    Short runs do not tell how long ones end, so no chance is given. Time is taken as proportional to steps.
    """
    numbers = row.numbers_with_steps
    outlook = Outlook(row.experiment.rule, numbers, whole_after=True)
    waiting = {
        check: needed
        for check in outlook.checks
        if check.stored.outcome == UNDECIDED and (needed := _steps_needed(check, numbers))
    }
    if not waiting or not outlook.decides(dict.fromkeys(waiting, FAILS)):
        return None
    steps = {arm: max(needed.get(arm, 0) for needed in waiting.values()) for arm in numbers}
    steps = {arm: needed for arm, needed in steps.items() if needed}
    hours = sum(
        len(numbers[arm]) * _hours_of_trial(row, arm) * needed / _steps(numbers, arm)
        for arm, needed in steps.items()
    )
    return LongerRuns(max(steps.values()), tuple(steps), hours)


def _steps_needed(check: Check, numbers: Numbers) -> dict[str, int]:
    """Return arm -> steps, for a check whose runs are too short. Its shorter arms are controls, and stay."""
    if not isinstance(check.rule, After):
        return {}
    done = max(_steps(numbers, arm) for arm in check.trained)
    if not 0 < done < check.rule.steps:
        return {}
    return {arm: check.rule.steps for arm in check.trained if _steps(numbers, arm) == done}


def _steps(numbers: Numbers, arm: str) -> float:
    return max(values.get(STEPS, 0) for values in numbers[arm].values())


def _hours_of_trial(row: Row, arm: str) -> float:
    """Return the median, because the stored trials may come from machines of different speeds."""
    return median(record.seconds for record in row.records[arm].values()) / 3600


def _arms_of(checks: Iterable[Check]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(arm for check in checks for arm in check.trained))


def _is_open(row: Row) -> bool:
    return (
        row.experiment.scale == "photographs" and row.verdict is not None and row.verdict.outcome == UNDECIDED
    )


def reason(row: Row) -> str:
    """Return why a row has its verdict, and what could change that, unless `to_decide` computes it."""
    assert row.verdict is not None
    return row.verdict.why if _is_open(row) else row.verdict.explained


def to_decide(row: Row) -> str:
    """Say in one sentence what would decide a claim that is undecided on photographs; otherwise nothing."""
    if not _is_open(row):
        return ""
    seeds = more_seeds(row)
    if seeds and seeds.chance >= POWER:
        return f"About {_seeds_and_cost(seeds, row)} would decide it with a chance of {_percent(POWER)}."
    if seeds and seeds.chance >= HOPELESS:
        chance = _percent(seeds.chance)
        said = f"Even {_seeds_and_cost(seeds, row)} would decide it with a chance of only {chance}"
    else:
        said = "More seeds are unlikely to decide it"
    if longer := longer_runs(row):
        return (
            f"{said}; the rule can refute it after {longer.steps:,} steps, which would take about "
            f"{_rounded(longer.hours)} {_hours(row)} for {_named(longer.arms)}."
        )
    return f"{said}." if seeds else f"{said}, because no open check has an interval."


def about_added_seeds(row: Row) -> str:
    """Say which seeds were added to a claim or are planned, and how the verdict uses them; or nothing."""
    if added := row.experiment.added:
        return (
            f"The seeds of {_named(added.arms)} were raised to {added.seeds} after the first ones had left "
            "the claim undecided. The verdict uses all seeds, with no correction for this second look."
        )
    if row.planned is None or row.verdict is None:
        return ""
    seeds = planned_seeds(row, row.planned)
    return (
        f"After the first seeds were seen, {_seeds_and_cost(seeds, row)} were planned, with a chance of "
        f"{_percent(seeds.chance)} to decide it. They count only when all are finished."
    )


def _seeds_and_cost(seeds: MoreSeeds, row: Row) -> str:
    return f"{seeds.seeds:,} seeds of {_named(seeds.arms)} ({_rounded(seeds.hours)} more {_hours(row)})"


def _hours(row: Row) -> str:
    return "hours with a GPU" if any(record.on_gpu for record in row.finished) else "core hours"


def _named(arms: Sequence[str]) -> str:
    quoted = " and ".join(f'"{arm}"' for arm in arms)
    if len(arms) == 1:
        return f"the arm {quoted}"
    return quoted if len(arms) <= MOST_NAMED else f"{len(arms)} arms"


def _rounded(hours: float) -> str:
    """Return two significant digits; below 10 hours, one decimal."""
    return f"{max(hours, 0.1):.1f}" if hours < 10 else f"{float(f'{hours:.2g}'):,.0f}"


def _percent(chance: float) -> str:
    return f"{100 * chance:.0f} %"
