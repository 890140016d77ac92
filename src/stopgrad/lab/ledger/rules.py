"""Rules that decide claims. They are written into an experiment before it is run.

A rule reads the numbers of an experiment's arms and gives one of five outcomes. Every rule can decide
against its claim. Trials of several seeds are compared seed by seed. A mean is judged by its confidence
interval (:mod:`stopgrad.lab.ledger.statistics`): a check holds if all of the interval passes, and fails if
none of it does. Otherwise it is undecided.

Legend: arm -> seed -> measure -> value; the seed is None for a trial without randomness.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from statistics import fmean
from typing import Any, ClassVar, Literal

from stopgrad.lab.ledger.statistics import Estimate, estimate, largest_share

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

    It holds if the whole interval of the mean difference lies above ``by``. If the measure is an accuracy, a
    run of ``b`` that diverged is no evidence against the rule: the other seeds can then confirm it, but
    cannot refute it.
    """

    by: float = 0.0

    def __str__(self) -> str:
        return f"{self._subject}: the interval of the mean must be > {self.by:g}"

    def _decide(self, numbers: Numbers) -> Verdict:
        lost = self._lost(numbers)
        if lost:
            numbers = {arm: {s: v for s, v in numbers[arm].items() if s not in lost} for arm in self.arms()}
            if not numbers[self.b]:
                return Verdict(UNDECIDED, f'all runs of "{self.b}" diverged, they have no {self.measure}')
        gap = _difference(numbers, self.a, self.b, self.measure)
        what = _said(self._subject, gap, f"> {self.by:g}")
        if gap.high < min(self.by, 0):
            what += " (the effect goes the other way round)"
        if lost:
            what += f' ("{self.b}" diverged on {len(lost)} more)'
        return _checked(gap.low > self.by, gap.high > self.by or bool(lost), what, asdict(gap))

    def _lost(self, numbers: Numbers) -> set[int | None]:
        """Return the seeds on which only ``b`` has no accuracy, because it diverged."""
        if not self.measure.startswith(("linear_probe", "knn")):
            return set()
        diverged = {
            s for s, v in numbers.get(self.b, {}).items() if v.get("diverged") and self.measure not in v
        }
        return diverged & _values(numbers, self.a, self.measure).keys()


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
        return _checked(within, overlaps, what, asdict(gap))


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
        return _checked(inside, overlaps, what, asdict(found))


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

    The rule fails if the interval of the share lies below ``fraction``. So one seed can refute "all seeds".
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
        possible = largest_share(yes, len(values)) >= self.fraction
        return _checked(holds, possible, what, {"n": len(values), "yes": yes})


class Collapses(_Ends):
    """At least a share ``fraction`` of an arm's seeds ends in collapse, complete or dimensional."""

    EVENT, VERB = "collapsed", "collapses"


class Survives(_Ends):
    """At least a share ``fraction`` of an arm's seeds ends without collapse, and without divergence."""

    EVENT, VERB = "healthy", "stays healthy"


@dataclass(frozen=True)
class After(DecisionRule):
    """A check of an effect that takes ``steps`` training steps, by the paper or by its theory.

    Shorter runs can confirm the effect, but cannot refute it. The length is the largest `STEPS` of the trials
    that the check reads, because controls and diverged runs are shorter.
    """

    steps: int
    check: DecisionRule

    def __str__(self) -> str:
        return f"{self.check} (it can fail only after {self.steps:,} steps)"

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return self.check.reads()

    def _decide(self, numbers: Numbers) -> Verdict:
        verdict = self.check.judge(numbers)
        done = max(values.get(STEPS, self.steps) for arm in self.arms() for values in numbers[arm].values())
        if verdict.outcome != FAILS or done >= self.steps:
            return verdict
        why = f"{verdict.why}, but the runs have {done:,.0f} of the {self.steps:,} steps that this can take"
        return replace(verdict, outcome=UNDECIDED, why=why, too_short=True)


@dataclass(frozen=True)
class Given(DecisionRule):
    """A check of an effect that only some set-ups can show, such as the rescue of a run that crashes.

    The check can fail only if ``premise`` holds. If the premise fails, the effect is not reachable. For a
    set-up that is known not to show it, the premise is `Unreachable`. A check that passes needs no premise.
    """

    premise: DecisionRule
    check: DecisionRule

    def __str__(self) -> str:
        return f"{self.check} (it can fail only if this premise holds: {self.premise})"

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        return self.check.reads() + self.premise.reads()

    def _decide(self, numbers: Numbers) -> Verdict:
        verdict, premise = self.check.judge(numbers), self.premise.judge(numbers)
        if {verdict.outcome, premise.outcome} & {HOLDS, CONDITIONAL}:
            return verdict
        if premise.outcome == UNDECIDED:
            why = f"{verdict.why}, and it is open whether this set-up can show the effect ({premise.why})"
            return replace(premise, why=why, statistics=verdict.statistics)
        why = f"{verdict.why}, but this set-up cannot show the effect ({premise.why})"
        return Verdict(UNREACHABLE, why, verdict.statistics)


@dataclass(frozen=True)
class Tuned(DecisionRule):
    """A check of methods, each at the best of several settings.

    ``candidates`` gives the arms for each name that ``check`` reads. The arm with the highest mean of
    ``measure`` is chosen, so this measure must come from other images than those of the check. The mean is
    over the seeds that all candidates have.
    """

    candidates: Mapping[str, tuple[str, ...]]
    measure: str
    check: DecisionRule

    def __str__(self) -> str:
        return f"with the arm of each method that has the highest {self.measure}: {self.check}"

    def reads(self) -> tuple[tuple[str, str], ...]:
        """See `DecisionRule.reads`."""
        read = (*self.check.reads(), *((name, self.measure) for name in self.candidates))
        return tuple((arm, measure) for name, measure in read for arm in self.candidates[name])

    def _decide(self, numbers: Numbers) -> Verdict:
        chosen = {name: self._best(numbers, arms) for name, arms in self.candidates.items()}
        verdict = self.check.judge({name: numbers[arm] for name, arm in chosen.items()})
        named = ", ".join(f'"{arm}"' for arm in chosen.values())
        why = f"{self.measure} chose {named}; {verdict.why}"
        return replace(verdict, why=why, statistics=verdict.statistics | {"chosen": chosen})

    def _best(self, numbers: Numbers, arms: tuple[str, ...]) -> str:
        scores = {arm: _values(numbers, arm, self.measure) for arm in arms}
        shared = min(scores.values(), key=len).keys()
        return max(arms, key=lambda arm: fmean(scores[arm][seed] for seed in shared))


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
            verb = {
                FAILS: "failed",
                UNREACHABLE: "could not be made",
                UNDECIDED: "gave no decision",
                CONDITIONAL: "needed a condition",
            }
            why = f"{len(deciding)} of {len(verdicts)} checks {verb[outcome]}: {'; '.join(deciding)}"
        parts = [
            {"rule": str(rule), **asdict(verdict)} for rule, verdict in zip(self.rules, verdicts, strict=True)
        ]
        uncertain = all(verdict.uncertain for verdict in verdicts if verdict.outcome == outcome)
        too_short = any(verdict.too_short for verdict in verdicts if verdict.outcome == outcome)
        return Verdict(outcome, why, {"parts": parts}, uncertain, too_short)


@dataclass(frozen=True)
class HoldsIf(DecisionRule):
    """A claim that may hold in general, or only under a condition.

    ``general`` decides whether the claim holds. If it does not, ``conditional`` decides whether it holds
    under the condition. Condition and rules are fixed before the run.

    A condition narrows the setting, corrects a formula, or says how a quantity is measured. It never drops or
    weakens what the claim asserts: ``conditional`` must test all of that.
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
            return Verdict(CONDITIONAL, why, statistics, general.uncertain, general.too_short)
        why = f"{general.why}. Under the condition '{self.condition}': {conditional.outcome}"
        outcome = general.outcome
        if conditional.outcome == UNDECIDED and outcome != UNDECIDED:
            outcome, why = UNDECIDED, f"{why} ({conditional.why})"
        elif conditional.outcome == UNREACHABLE and outcome == FAILS:
            outcome, why = UNREACHABLE, f"{why} ({conditional.why})"
        uncertain = general.uncertain or conditional.uncertain
        return Verdict(outcome, why, statistics, uncertain, general.too_short or conditional.too_short)


@dataclass(frozen=True)
class Unreachable(DecisionRule):
    """No run here can decide the claim; ``why`` says what would be needed."""

    why: str

    def __str__(self) -> str:
        return f"not decided here: {self.why}"

    def _decide(self, numbers: Numbers) -> Verdict:
        return Verdict(UNREACHABLE, self.why)


def _checked(passes: bool, could_pass: bool, why: str, statistics: dict[str, Any]) -> Verdict:
    """Return the verdict of one check. It fails only if the numbers rule out that it passes."""
    outcome = HOLDS if passes else UNDECIDED if could_pass else FAILS
    return Verdict(outcome, why, statistics, outcome == UNDECIDED)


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
        raise Undecided(UNDECIDED, "one seed shows no interval; give two or more")


def _difference(numbers: Numbers, a: str, b: str, measure: str) -> Estimate:
    first, second = _values(numbers, a, measure), _values(numbers, b, measure)
    fewer, more = sorted((first, second), key=len)
    if not fewer.keys() <= more.keys():
        raise LookupError(f"arms '{a}' and '{b}': seeds {list(first)} and {list(second)} are no pairs")
    _enough(fewer)
    return estimate([first[seed] - second[seed] for seed in fewer])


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
