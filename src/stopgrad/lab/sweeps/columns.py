"""The measures that a sweep's tables can show, and their values in a line."""

from collections.abc import Iterable
from typing import NamedTuple

from stopgrad.evaluation import review
from stopgrad.evaluation.review import BALANCED, FEW, OVER_FOLDS
from stopgrad.lab.ledger.scores import SOLVED, TRANSFER, Scoring
from stopgrad.lab.ledger.sweep import Line


class Measure(NamedTuple):
    """A column: its heading, the names of its number in a trial by preference, and how it is printed.

    It is left out of the printed tables if they can show the column that it ``yields_to``.
    """

    title: str
    numbers: tuple[str, ...]
    scale: float = 100
    digits: int = 1
    yields_to: str = ""

    def of(self, line: Line) -> list[float]:
        """Return the value of each finished seed; none if a seed lacks it or has diverged."""
        return [] if line.has_diverged else line.numbers(*self.numbers)


def _accuracy(name: str, prefix: str = "", of: str = "") -> Measure:
    return Measure(f"{of}{review.title_of(name)}, %", (prefix + name + BALANCED, prefix + name))


PLAIN = ("knn", "linear_probe")
MEASURES = {
    **{name: _accuracy(name) for name in PLAIN},
    "validation_knn": Measure("validation kNN, %", ("validation_knn",)),
    "quality": Measure("quality, bits", ("quality",), 1, 2, "validation_knn"),
    "effective_rank": Measure("rank", ("h.effective_rank",), 1, 1),
    "centre": Measure("centre", ("spectra.centre_z",), 1, 2),
    "alignment": Measure("alignment", ("spectra.alignment",), 1, 2),
    **{f"solved_{name}": _accuracy(name, SOLVED, "solved layer: ") for name in PLAIN},
    "solved_quality": Measure("solved layer: quality, bits", (f"{SOLVED}quality",), 1, 2, "solved_knn"),
}
"""The columns of the first table, by their names in CSV and JSON."""


def further(scoring: Scoring) -> dict[str, Measure]:
    """Return the columns of the second table: folds and few labels, and all accuracies on further sets."""
    names: Iterable[str] = [*(OVER_FOLDS + name for name in PLAIN), *(FEW + one for one in scoring.asked.few)]
    found = {name: _accuracy(name) for name in names}
    for data in scoring.sets:
        for name in (*PLAIN, *names):
            own = _accuracy(name, f"{TRANSFER}{data}.", f"{data}: ")
            found[f"transfer_{data}_{name}"] = own._replace(yields_to=f"transfer_{data}_{OVER_FOLDS}{name}")
    return found
