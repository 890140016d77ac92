"""How often the theory's forecast of a collapse was right, and where it beats always answering "no".

`python -m benchmarks.forecasts --write` counts the stored trials into `FILE`. Reading it needs no torch.
"""

import json
import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

FILE = Path(__file__).with_suffix(".json")
FAMILIES = {
    "naive": "that lack a predictor or a stop-gradient",
    "linear": "with a learned linear predictor",
    "spectral": "with DirectPred's predictor",
    "mlp": "with an MLP predictor",
}
"""Families of methods. They are counted apart, so that the easy first one does not hide errors in others."""
MODELS = {
    "linear": "one linear layer",
    "normalised": "+ normalised loss",
    "batch-norm": "+ batch norm",
    "hidden-layer": "+ hidden layer",
    "momentum": "+ momentum",
    "digits": "deep, on digits",
    "photographs": "deep, on photographs",
}
HEAD = ("network", "runs", "collapses forecast", "false alarms", "right", '"no" is right', 'beats "no"')
LEGEND = (
    'To beat "no", the lead must be significant. Networks that are not deep learned from frozen features '
    "of photographs, with random settings."
)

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

    def to_dict(self) -> dict[str, Any]:
        """Return the counts and what follows from them, for JSON."""
        return vars(self) | {
            name: getattr(self, name) for name in ("right", "always_no", "p_value", "better")
        }

    def cells(self) -> tuple[str, ...]:
        """Return a row of a table, for the columns of `HEAD` after the first."""
        found = f"{self.hits} of {self.collapses}"
        counts = (self.runs, found, self.false_alarms, self.right, self.always_no)
        return (*map(str, counts), "yes" if self.better else "no")

    def __str__(self) -> str:
        alarms = f"{self.false_alarms} false alarm{'' if self.false_alarms == 1 else 's'}"
        return f"{self.hits} of {self.collapses} collapses in {self.runs} runs, with {alarms}"


@dataclass(frozen=True)
class TheoryRecord:
    """The record for one of `FAMILIES`. ``tallies`` has those of `MODELS` that were measured, in order."""

    family: str
    tallies: Mapping[str, Tally]

    @property
    def deep(self) -> str:
        """The model that stands for a user's run: photographs if they were measured, or else digits.

        Forecasts on photographs that are all right, but too few to be significant, do not overrule digits.
        """
        if (tally := self.tallies.get("photographs")) is None:
            return "digits"
        too_few = tally.hits > 0 and tally.right == tally.runs and not tally.better
        return "digits" if too_few and self.forecasts("digits") else "photographs"

    def forecasts(self, model: str) -> bool:
        """Return whether a forecast is made for a model: only if it was measured to be better than "no"."""
        return self.tallies.get(model, Tally()).better

    def of_deep_networks(self) -> str:
        """Return the forecast for a deep network, or that there is none, and the numbers behind this."""
        tally = self.tallies[self.deep]
        what = f"the theory forecast {tally}" if tally.collapses else f"none of {tally.runs} runs collapsed"
        found = f"For deep networks {FAMILIES[self.family]}, trained by SGD on {self.deep}, {what}."
        if not self.forecasts(self.deep):
            return f'{found} The theory did not beat always answering "no", so no forecast is made for them.'
        expected = ": expect a collapse" if self.family == "naive" else ""
        return f'{found} That beats always answering "no"{expected}.'

    def rows(self) -> list[tuple[str, ...]]:
        """Return the rows of a table under `HEAD`."""
        return [(MODELS[model], *tally.cells()) for model, tally in self.tallies.items()]

    def to_dict(self) -> dict[str, Any]:
        """Return ``family``, and the tallies under ``models``, for JSON."""
        return {"family": self.family, "models": {name: own.to_dict() for name, own in self.tallies.items()}}


@cache
def shipped() -> dict[str, TheoryRecord]:
    """Return family -> its record, from `FILE`."""
    return {
        family: TheoryRecord(family, {model: Tally(**counts) for model, counts in own.items()})
        for family, own in json.loads(FILE.read_text(encoding="utf-8")).items()
    }


def record_of(parts: Mapping[str, Any]) -> TheoryRecord | None:
    """Return the record that applies to a method or a run, if there is one. See `family_of`."""
    return shipped().get(family_of(parts) or "")


def family_of(parts: Mapping[str, Any]) -> str | None:
    """Return the family of a method, from its complete settings or those of a run, as in JSON.

    None if it is in none of `FAMILIES`, or if the settings are incomplete.
    """
    try:
        target, predictor = parts["target"], parts["predictor"]["kind"]
        pairs = {(pair["query"], pair["key"], pair["weight"]) for pair in parts["pairing"]}
        covered = (
            pairs == {("p1", "t2", 0.5), ("p2", "t1", 0.5)}
            and predictor in ("identity", "linear", "spectral", "mlp")
            and parts["distance"]["kind"] in ("euclidean", "cosine", "squared-l2")
            and parts["gradient"]["kind"] in ("exact", "straight-through")
            and target["kind"] in ("same", "ema")
            and target.get("centring") is None
            and parts.get("teacher") is None
            and parts.get("terms") is None
            and parts.get("view_roles") is None
        )
    except (KeyError, TypeError):
        return None
    if not covered:
        return None
    return "naive" if predictor == "identity" or not target.get("stop_gradient", True) else str(predictor)
