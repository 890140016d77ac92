"""The chance that more seeds decide a claim: a power analysis of its rule, by simulation.

A few seeds give only rough values of an effect and of its noise. So each simulation first draws a true mean
and deviation that fit the stored seeds (the posterior of normal values under the prior 1 / deviation), and
then the new seeds. The rule judges the stored and the new seeds together.

We assume that different quantities are independent, that Student's t interval stands in for the bootstrap,
that `Tuned` keeps its choice, and that checks without an interval keep their outcome.

Legend: S simulations, n stored seeds, m new seeds.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray
from scipy.stats import t

from stopgrad.lab.ledger.rules import (
    FAILS,
    HOLDS,
    UNDECIDED,
    After,
    All,
    DecisionRule,
    Given,
    HoldsIf,
    Numbers,
    Outcome,
    Tuned,
    Verdict,
)
from stopgrad.lab.ledger.rules.checks import OfMean
from stopgrad.lab.ledger.statistics import CONFIDENCE, MeanAndStd

SIMULATIONS = 4000
"""With this many, a chance has a standard error below 0.01."""
OUTCOMES: tuple[Outcome, ...] = (FAILS, UNDECIDED, HOLDS)
"""Outcomes of a check, by how many of the two answers of `OfMean.admits` are true."""


@dataclass(eq=False)
class Check(DecisionRule):
    """Stands in for a part of a rule, so that the whole rule can be judged with another outcome of it.

    Attributes:
        rule: the part.
        stored: its verdict on the stored trials.
        trained: the arms that it reads; inside of `Tuned`, the chosen ones.
        assumed: the outcome that it gives.
    """

    rule: DecisionRule
    stored: Verdict
    trained: tuple[str, ...]
    assumed: Outcome

    def __str__(self) -> str:
        return ""

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return self.rule.reads()

    def _decide(self, numbers: Numbers) -> Verdict:
        return Verdict(self.assumed, "")

    @property
    def sample(self) -> MeanAndStd | None:
        """The values whose mean decides the check; None if it has no interval."""
        found = self.stored.statistics
        if not isinstance(self.rule, OfMean) or found.get("n", 0) < 2:
            return None
        return MeanAndStd(found["n"], found["mean"], found["std"])


class Outlook:
    """A rule with the numbers of its stored trials, and what other outcomes of its checks would give.

    Attributes:
        checks: the single checks of the rule, each once. With ``whole_after``, an `After` is one check.
    """

    def __init__(self, rule: DecisionRule, numbers: Numbers, whole_after: bool = False):
        self.numbers = numbers
        self.checks: list[Check] = []
        self._whole_after = whole_after
        self._rule = self._with_checks(rule, {arm: arm for arm in numbers})
        self._decided: dict[tuple[Outcome, ...], bool] = {}
        self._simulated: dict[tuple[Check, int], list[int]] = {}

    def decides(self, assumed: Mapping[Check, Outcome]) -> bool:
        """Return whether the claim gets a verdict other than "undecided", if some checks end as assumed."""
        outcomes = tuple(assumed.get(check, check.stored.outcome) for check in self.checks)
        if outcomes not in self._decided:
            for check, outcome in zip(self.checks, outcomes, strict=True):
                check.assumed = outcome
            self._decided[outcomes] = self._rule.judge(self.numbers).outcome != UNDECIDED
        return self._decided[outcomes]

    def chance(self, seeds: int, arms: Collection[str]) -> float:
        """Return the chance, in [0, 1], that the claim is decided if ``arms`` get ``seeds`` seeds in all."""
        counts = {arm: max(len(own), seeds if arm in arms else 0) for arm, own in self.numbers.items()}
        gains = {check: self._gain(check, counts) for check in self.checks if check.sample}
        simulated = {check: self._outcomes(check, new) for check, new in gains.items() if new}
        if not simulated:
            return float(self.decides({}))
        cases = Counter(zip(*simulated.values(), strict=True))
        decided = [
            self.decides({check: OUTCOMES[i] for check, i in zip(simulated, case, strict=True)})
            for case in cases
        ]
        return float(np.average(decided, weights=list(cases.values())))

    def _stored_seeds(self, check: Check) -> int:
        return min(len(self.numbers[arm]) for arm in check.trained)

    def _gain(self, check: Check, counts: Mapping[str, int]) -> int:
        """Return the new seeds of a check. It reads those that all of its arms have."""
        return min(counts[arm] for arm in check.trained) - self._stored_seeds(check)

    def _outcomes(self, check: Check, new: int) -> list[int]:
        """Return the simulated outcomes of a check with ``new`` more seeds, S indices of `OUTCOMES`."""
        if (check, new) not in self._simulated:
            self._simulated[check, new] = self._simulate(check, new).tolist()
        return self._simulated[check, new]

    def _simulate(self, check: Check, new: int) -> NDArray[np.int8]:
        assert isinstance(check.rule, OfMean)
        assert check.sample is not None
        # checks of the same quantity get the same random numbers
        generator = [_quantity(other) for other in self.checks].index(_quantity(check))
        passes, could_pass = check.rule.admits(*simulated_intervals(check.sample, new, generator))
        some_diverged = check.sample.n < self._stored_seeds(check)  # then `Greater` cannot fail
        return np.asarray(passes.astype(np.int8) + (could_pass | some_diverged))

    def _with_checks(self, rule: DecisionRule, names: Mapping[str, str]) -> DecisionRule:
        """Return a rule with a `Check` for each part. ``names`` gives the arm for each name that it reads."""

        def part(inner: DecisionRule) -> DecisionRule:
            return self._with_checks(inner, names)

        numbers = {name: self.numbers[arm] for name, arm in names.items()}
        match rule:
            case All():
                return All(*map(part, rule.rules))
            case HoldsIf():
                return replace(rule, general=part(rule.general), conditional=part(rule.conditional))
            case Given():
                return replace(rule, premise=part(rule.premise), check=part(rule.check))
            case After() if not self._whole_after:
                return replace(rule, check=part(rule.check))
            case Tuned() if chosen := rule.judge(numbers).statistics.get("chosen"):
                return replace(rule, check=self._with_checks(rule.check, chosen))
        trained = tuple(dict.fromkeys(names[name] for name, _ in rule.reads()))
        for check in self.checks:
            if (check.rule, check.trained) == (rule, trained):
                return check
        verdict = rule.judge(numbers)
        self.checks.append(Check(rule, verdict, trained, verdict.outcome))
        return self.checks[-1]


def _quantity(check: Check) -> tuple[tuple[str, ...], set[str]]:
    return check.trained, {measure for _, measure in check.reads()}


def simulated_intervals(
    stored: MeanAndStd, new: int, generator: int = 0
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the ends, each (S,), of the t interval of n >= 2 stored values with m >= 1 new ones.

    ``generator`` is the seed of the random numbers.
    """
    random = np.random.RandomState(generator)  # its numbers are the same in all versions of NumPy
    n, total = stored.n, stored.n + new
    stored_squares = (n - 1) * stored.std**2
    variance = stored_squares / random.chisquare(n - 1, SIMULATIONS)
    # new mean minus stored mean: each of the two has its own error
    shift = np.sqrt(variance * (1 / n + 1 / new)) * random.standard_normal(SIMULATIONS)
    new_squares = variance * random.chisquare(new - 1, SIMULATIONS) if new > 1 else 0.0
    mean = stored.mean + shift * new / total
    squares = stored_squares + new_squares + shift**2 * n * new / total
    half = t.ppf((1 + CONFIDENCE) / 2, total - 1) * np.sqrt(squares / (total - 1) / total)
    return mean - half, mean + half
