"""Rules that decide claims. They are written into an experiment before it is run.

A rule reads the numbers of an experiment's arms and gives one of four outcomes. Every rule can decide
against its claim. Trials of several seeds are compared seed by seed. A mean is judged by its confidence
interval (:mod:`stopgrad.lab.ledger.statistics`).

Legend: arm -> seed -> measure -> value; the seed is None for a trial without randomness.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from statistics import fmean
from typing import Any, ClassVar, Literal

from stopgrad.lab.ledger.statistics import Estimate, estimate

Outcome = Literal["holds", "holds under a condition", "does not hold here", "not reachable here"]
Numbers = Mapping[str, Mapping[int | None, Mapping[str, float]]]

HOLDS: Outcome = "holds"
CONDITIONAL: Outcome = "holds under a condition"
FAILS: Outcome = "does not hold here"
UNREACHABLE: Outcome = "not reachable here"
WORST_FIRST = (FAILS, UNREACHABLE, CONDITIONAL, HOLDS)


@dataclass(frozen=True)
class Verdict:
    """The decision on a claim.

    Attributes:
        outcome: one of the four outcomes.
        why: the reason, with the numbers that decided.
        statistics: these numbers by name. Those of a combined rule's parts are under ``parts``.
        uncertain: whether more seeds could well give a better outcome. This is so if a check failed although
            a part of its interval, or some of its seeds, would pass.
    """

    outcome: Outcome
    why: str
    statistics: dict[str, Any] = field(default_factory=dict)
    uncertain: bool = False

    @property
    def explained(self) -> str:
        """The reason, and a warning if the verdict is uncertain."""
        return self.why + (". More seeds could change this verdict" if self.uncertain else "")


class Undecided(Exception):
    """Raised when a rule lacks the numbers that it needs: a run diverged, or there are too few seeds."""

    def __init__(self, outcome: Outcome, why: str):
        super().__init__(why)
        self.verdict = Verdict(outcome, why)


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


@dataclass(frozen=True)
class _Compared(DecisionRule):
    """Compares a measure of the arms ``a`` and ``b``, seed by seed."""

    a: str
    b: str
    measure: str

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return ((self.a, self.measure), (self.b, self.measure))

    @property
    def _subject(self) -> str:
        """The difference in words. The quotes are needed because the name of an arm may contain commas."""
        return f'{self.measure} of "{self.a}" minus "{self.b}"'


@dataclass(frozen=True)
class Greater(_Compared):
    """The measure of arm ``a`` exceeds that of arm ``b`` by more than ``by``, on average over the seeds.

    It holds if the whole interval of the mean difference lies above ``by``.
    """

    by: float = 0.0

    def __str__(self) -> str:
        return f"{self._subject}: the interval of the mean must be > {self.by:g}"

    def _decide(self, numbers: Numbers) -> Verdict:
        gap = _difference(numbers, self.a, self.b, self.measure)
        what = _said(self._subject, gap, f"> {self.by:g}")
        if gap.high < min(self.by, 0):
            what += " (the effect goes the other way round)"
        return Verdict(
            HOLDS if gap.low > self.by else FAILS, what, asdict(gap), gap.low <= self.by < gap.high
        )


@dataclass(frozen=True)
class Indistinguishable(_Compared):
    """The measures of two arms differ by less than ``margin`` on average over the seeds.

    It holds if the interval of the mean difference lies within (-margin, margin). It is not enough that no
    difference was found: a difference as large as the margin must be ruled out.
    """

    margin: float

    def __post_init__(self) -> None:
        if self.margin <= 0:
            raise ValueError(f"margin: {self.margin:g} is outside its domain (0, inf)")

    def __str__(self) -> str:
        return f"{self._subject}: the interval of the mean must be within ±{self.margin:g}"

    def _decide(self, numbers: Numbers) -> Verdict:
        gap = _difference(numbers, self.a, self.b, self.measure)
        within = -self.margin < gap.low and gap.high < self.margin
        what = _said(self._subject, gap, f"within ±{self.margin:g}")
        overlaps = -self.margin < gap.high and gap.low < self.margin
        return Verdict(HOLDS if within else FAILS, what, asdict(gap), overlaps and not within)


@dataclass(frozen=True)
class _Bounded(DecisionRule):
    """Reads whether a measure of an arm lies in [low, high]."""

    arm: str
    measure: str
    low: float = float("-inf")
    high: float = float("inf")

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return ((self.arm, self.measure),)

    @property
    def _subject(self) -> str:
        """The measure and its arm in words."""
        return f'{self.measure} of "{self.arm}"'


@dataclass(frozen=True)
class Within(_Bounded):
    """The mean of a measure lies in [low, high], with its whole interval."""

    def __str__(self) -> str:
        return f"{self._subject}: the interval of the mean must be {_range(self.low, self.high)}"

    def _decide(self, numbers: Numbers) -> Verdict:
        of_seed = _values(numbers, self.arm, self.measure)
        _enough(of_seed)
        found = estimate(list(of_seed.values()))
        inside = self.low <= found.low and found.high <= self.high
        what = _said(self._subject, found, _range(self.low, self.high))
        overlaps = self.low <= found.high and found.low <= self.high
        return Verdict(HOLDS if inside else FAILS, what, asdict(found), overlaps and not inside)


@dataclass(frozen=True)
class Always(_Bounded):
    """A measure lies in [low, high] in every trial of an arm, as a theorem requires."""

    def __str__(self) -> str:
        return f"{self._subject} must be {_range(self.low, self.high)} in every trial"

    def _decide(self, numbers: Numbers) -> Verdict:
        values = list(_values(numbers, self.arm, self.measure).values())
        lowest, highest = min(values), max(values)
        span = f"{lowest:.4g}" if lowest == highest else f"{lowest:.4g} to {highest:.4g}"
        what = f"{self._subject} is {span}, must be {_range(self.low, self.high)}"
        inside = self.low <= lowest and highest <= self.high
        return Verdict(
            HOLDS if inside else FAILS, what, {"n": len(values), "smallest": lowest, "largest": highest}
        )


@dataclass(frozen=True)
class Pooled(DecisionRule):
    """The mean of a measure over all trials of several arms, taken as one sample, lies in [low, high]."""

    pooled: tuple[str, ...]
    measure: str
    low: float = float("-inf")
    high: float = float("inf")

    def __str__(self) -> str:
        of = f'"{self.pooled[0]}"' if len(self.pooled) == 1 else f"all {len(self.pooled)} arms"
        return f"the mean of {self.measure} over {of} must be {_range(self.low, self.high)}"

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return tuple((arm, self.measure) for arm in self.pooled)

    def _decide(self, numbers: Numbers) -> Verdict:
        values = [v for arm in self.pooled for v in _values(numbers, arm, self.measure).values()]
        mean = fmean(values)
        asked = _range(self.low, self.high)
        what = f"the mean of {self.measure} over {len(values)} trials is {mean:.4g}, must be {asked}"
        statistics = {"trials": len(values), "mean": mean, "smallest": min(values), "largest": max(values)}
        return Verdict(HOLDS if self.low <= mean <= self.high else FAILS, what, statistics)


@dataclass(frozen=True)
class _Ends(DecisionRule):
    """At least a share ``fraction`` of an arm's seeds ends as the rule says.

    ``node`` is the output that is judged: "z" is the projection and "p" the prediction. For "z_train" and
    "p_train" batch normalisation is in training mode. Accuracy plays no role (`stopgrad.diagnostics.judge`).
    A diverged run counts neither as collapsed nor as healthy.
    """

    arm: str
    fraction: float = 1.0
    node: Literal["z", "p", "z_train", "p_train"] = "z"

    EVENT: ClassVar[str]
    VERB: ClassVar[str]

    def __str__(self) -> str:
        return f'{self.node} of "{self.arm}" {self.VERB} on at least {self.fraction:.0%} of the seeds'

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return ((self.arm, f"{self.node}.{self.EVENT}"),)

    def _decide(self, numbers: Numbers) -> Verdict:
        values = list(_values(numbers, self.arm, f"{self.node}.{self.EVENT}").values())
        yes = round(sum(values))
        found = f"{self.VERB} on {yes} of {len(values)} seeds"
        what = f'{self.node} of "{self.arm}" {found}, {self.fraction:.0%} are needed'
        holds = yes >= self.fraction * len(values) - 1e-9
        return Verdict(HOLDS if holds else FAILS, what, {"n": len(values), "yes": yes}, yes > 0 and not holds)


class Collapses(_Ends):
    """At least a share ``fraction`` of an arm's seeds ends in collapse, complete or dimensional."""

    EVENT, VERB = "collapsed", "collapses"


class Survives(_Ends):
    """At least a share ``fraction`` of an arm's seeds ends without collapse, and without divergence."""

    EVENT, VERB = "healthy", "stays healthy"


@dataclass(frozen=True)
class All(DecisionRule):
    """All of the rules hold.

    The outcome is the worst one among the rules, see `WORST_FIRST`.
    """

    rules: tuple[DecisionRule, ...]

    def __init__(self, *rules: DecisionRule):
        if not rules:
            raise ValueError("All: give at least one rule")
        object.__setattr__(self, "rules", rules)

    def __str__(self) -> str:
        return "; and ".join(map(str, self.rules))

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return tuple(pair for rule in self.rules for pair in rule.reads())

    def _decide(self, numbers: Numbers) -> Verdict:
        verdicts = [rule.judge(numbers) for rule in self.rules]
        outcome = min((verdict.outcome for verdict in verdicts), key=WORST_FIRST.index)
        deciding = [verdict.why for verdict in verdicts if verdict.outcome == outcome]
        if len(verdicts) == 1:
            why = deciding[0]
        elif outcome == HOLDS:
            why = f"all {len(verdicts)} checks pass"
        else:
            verb = {FAILS: "failed", UNREACHABLE: "could not be made", CONDITIONAL: "needed a condition"}
            why = f"{len(deciding)} of {len(verdicts)} checks {verb[outcome]}: {'; '.join(deciding)}"
        parts = [
            {"rule": str(rule), **asdict(verdict)} for rule, verdict in zip(self.rules, verdicts, strict=True)
        ]
        uncertain = all(verdict.uncertain for verdict in verdicts if verdict.outcome == outcome)
        return Verdict(outcome, why, {"parts": parts}, uncertain)


@dataclass(frozen=True)
class HoldsIf(DecisionRule):
    """A claim that may hold in general, or only under a condition.

    ``general`` decides whether the claim holds. If it does not, ``conditional`` decides whether it holds
    under the condition. Condition and rules are fixed before the run.
    """

    condition: str
    general: DecisionRule
    conditional: DecisionRule

    def __str__(self) -> str:
        return f"{self.general}. Under the condition '{self.condition}': {self.conditional}"

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return self.general.reads() + self.conditional.reads()

    def _decide(self, numbers: Numbers) -> Verdict:
        general, conditional = self.general.judge(numbers), self.conditional.judge(numbers)
        statistics = {
            "condition": self.condition,
            "general": asdict(general),
            "conditional": asdict(conditional),
        }
        if general.outcome == HOLDS:
            return Verdict(HOLDS, general.why, statistics)
        if conditional.outcome in (HOLDS, CONDITIONAL):
            why = f"{self.condition}. With this, {conditional.why}"
            return Verdict(CONDITIONAL, why, statistics, general.uncertain)
        why = f"{general.why}. Under the condition '{self.condition}': {conditional.outcome}"
        return Verdict(general.outcome, why, statistics, general.uncertain or conditional.uncertain)


@dataclass(frozen=True)
class Unreachable(DecisionRule):
    """No run here can decide the claim; ``why`` says what would be needed."""

    why: str

    def __str__(self) -> str:
        return f"not decided here: {self.why}"

    def _decide(self, numbers: Numbers) -> Verdict:
        return Verdict(UNREACHABLE, self.why)


def _values(numbers: Numbers, arm: str, measure: str) -> dict[int | None, float]:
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


def _enough(seeds: Mapping[int | None, float]) -> None:
    """Raise `Undecided` for a single seed: it gives no interval. A trial without randomness needs none."""
    if len(seeds) == 1 and None not in seeds:
        raise Undecided(UNREACHABLE, "one seed shows no interval; give two or more")


def _difference(numbers: Numbers, a: str, b: str, measure: str) -> Estimate:
    first, second = _values(numbers, a, measure), _values(numbers, b, measure)
    if first.keys() != second.keys():
        raise LookupError(f"arms '{a}' and '{b}': seeds {list(first)} and {list(second)} are no pairs")
    _enough(first)
    return estimate([value - second[seed] for seed, value in first.items()])


def _range(low: float, high: float) -> str:
    if low == float("-inf"):
        return f"<= {high:g}"
    return f">= {low:g}" if high == float("inf") else f"in [{low:g}, {high:g}]"


def _said(subject: str, found: Estimate, asked: str) -> str:
    """Say what was found, and what the rule asks."""
    if found.n == 1:
        return f"{subject} is {found.mean:.4g}, must be {asked}"
    interval = f"95 % interval {found.low:.4g} to {found.high:.4g}, n = {found.n}"
    return f"{subject} is {found.mean:.4g} ({interval}), the interval must be {asked}"
