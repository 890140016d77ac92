"""What a rule reads, and the verdict that it gives."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

Outcome = Literal["holds", "holds under a condition", "does not hold here", "not reachable here", "undecided"]
Numbers = Mapping[str, Mapping[int | None, Mapping[str, float]]]

HOLDS: Outcome = "holds"
CONDITIONAL: Outcome = "holds under a condition"
FAILS: Outcome = "does not hold here"
UNREACHABLE: Outcome = "not reachable here"
UNDECIDED: Outcome = "undecided"
WORST_FIRST = (FAILS, UNREACHABLE, UNDECIDED, CONDITIONAL, HOLDS)

STEPS = "steps"
"""The measure that gives the length of a training, see `After`."""
NARROWED = "a condition left out a part of the claim, and all parts must now hold"
"""`Experiment.corrected` of claims that had such a condition, see `HoldsIf`."""
WAITS = "runs that were too short for an effect counted against it"
"""`Experiment.corrected` of claims that got an `After` later."""
UNFAIR = "a set-up that cannot show an effect counted against it"
"""`Experiment.corrected` of claims that got a `Given` later."""


@dataclass(frozen=True)
class Verdict:
    """The decision on a claim.

    Attributes:
        outcome: one of the five outcomes.
        why: the reason, with the numbers that decided.
        statistics: these numbers by name. Those of a combined rule's parts are under ``parts``.
        uncertain: whether more seeds could well give a better outcome.
        too_short: whether a better outcome needs longer runs, see `After`.
    """

    outcome: Outcome
    why: str
    statistics: dict[str, Any] = field(default_factory=dict)
    uncertain: bool = False
    too_short: bool = False

    @property
    def needs(self) -> str:
        """What could change the verdict, in words; empty if it is settled."""
        return " or ".join(["more seeds"] * self.uncertain + ["longer runs"] * self.too_short)

    @property
    def explained(self) -> str:
        """The reason, and what could change the verdict."""
        return self.why + (f". {self.needs.capitalize()} could change this verdict" if self.needs else "")


class Undecided(Exception):
    """Raised when a rule lacks the numbers that it needs: a run diverged, or there are too few seeds."""

    def __init__(self, outcome: Outcome, why: str):
        super().__init__(why)
        self.verdict = Verdict(outcome, why, uncertain=outcome == UNDECIDED)


class DecisionRule(ABC):
    """Decides a claim from the numbers of its arms."""

    @abstractmethod
    def __str__(self) -> str:
        """The rule in words."""

    def reads(self) -> tuple[tuple[str, str], ...]:
        """What it reads: pairs of an arm and a measure, in order, perhaps repeated."""
        return ()

    def arms(self) -> set[str]:
        """Names of the arms that it reads."""
        return {arm for arm, _ in self.reads()}

    @abstractmethod
    def _decide(self, numbers: Numbers) -> Verdict:
        """Return the verdict, or raise `Undecided`."""

    def judge(self, numbers: Numbers) -> Verdict:
        """Return the verdict.

        Args:
            numbers: arm -> seed -> measure -> value, for every arm that the rule reads. A diverged run may
                lack measures and has ``diverged`` = 1.

        Raises:
            LookupError: if an arm is missing, or a measure of a run that did not diverge. This is a mistake
                in the experiment's definition.
        """
        try:
            return self._decide(numbers)
        except Undecided as undecided:
            return undecided.verdict


def values_of(numbers: Numbers, arm: str, measure: str) -> dict[int | None, float]:
    """Return the measure of each seed."""
    if arm not in numbers or not numbers[arm]:
        raise LookupError(f"arm '{arm}': no numbers")
    found = {}
    for seed, values in numbers[arm].items():
        if measure in values:
            found[seed] = values[measure]
        elif values.get("diverged"):
            raise Undecided(FAILS, f"{arm}, seed {seed}: the run diverged, it has no {measure}")
        else:
            raise LookupError(f"arm '{arm}', seed {seed}: no measure '{measure}'. Known: {', '.join(values)}")
    return found
