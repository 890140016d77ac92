"""How often the theory's forecast of a collapse was right, and where it beats always answering "no"."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

LEVEL = 0.05
"""Significance level of `Tally.better`."""

Outcome = tuple[bool, bool]
"""Whether a collapse was forecast for a run, and whether it collapsed."""


@dataclass(frozen=True)
class Tally:
    """Forecasts and outcomes of some runs.

    Attributes:
        runs, collapses: number of runs, and of those that collapsed.
        hits, false_alarms: forecasts of a collapse that came, and of one that did not.
        wins, losses: settings in which the forecast was right more often than "no", and less often. The seeds
            of one setting count once here, because they are not independent.
        left_out: further runs, which diverged or for which the theory had no answer.
    """

    runs: int = 0
    collapses: int = 0
    hits: int = 0
    false_alarms: int = 0
    wins: int = 0
    losses: int = 0
    left_out: int = 0

    @classmethod
    def of(cls, settings: Iterable[Sequence[Outcome | None]]) -> "Tally":
        """Count the runs of each setting. None is a run that is left out."""
        each = [Counter(runs) for runs in settings]
        total = sum(each, Counter[Outcome | None]())
        gains = [own[True, True] - own[True, False] for own in each]
        return cls(
            runs=total.total() - total[None],
            collapses=total[True, True] + total[False, True],
            hits=total[True, True],
            false_alarms=total[True, False],
            wins=sum(gain > 0 for gain in gains),
            losses=sum(gain < 0 for gain in gains),
            left_out=total[None],
        )

    @property
    def always_no(self) -> int:
        """Number of runs in which the answer "no" is right."""
        return self.runs - self.collapses

    @property
    def right(self) -> int:
        """Number of runs in which the forecast is right."""
        return self.always_no + self.hits - self.false_alarms

    @property
    def p_value(self) -> float:
        """Chance of so many wins if wins and losses were equally likely: a one-sided exact sign test."""
        count = self.wins + self.losses
        return sum(math.comb(count, k) for k in range(self.wins, count + 1)) / (1 << count)

    @property
    def better(self) -> bool:
        """Whether the forecast is right more often than "no", with a `p_value` below `LEVEL`."""
        return self.right > self.always_no and self.p_value < LEVEL
