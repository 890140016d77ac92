"""Rules that combine others, or say when they can decide."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from statistics import fmean

from stopgrad.lab.ledger.rules.verdicts import (
    CONDITIONAL,
    FAILS,
    HOLDS,
    STEPS,
    UNDECIDED,
    UNREACHABLE,
    WORST_FIRST,
    DecisionRule,
    Numbers,
    Verdict,
    values_of,
)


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
    over the seeds that all candidates have. In a tie, the first one wins.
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
        scores = {arm: values_of(numbers, arm, self.measure) for arm in arms}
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
            reasons = "; ".join(dict.fromkeys(deciding))
            why = f"{len(deciding)} of {len(verdicts)} checks {verb[outcome]}: {reasons}"
        parts = [
            {"rule": str(rule), **vars(verdict)} for rule, verdict in zip(self.rules, verdicts, strict=True)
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
            "general": dict(vars(general)),
            "conditional": dict(vars(conditional)),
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
