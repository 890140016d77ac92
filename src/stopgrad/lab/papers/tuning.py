"""What claims share that compare methods at the best of several settings, by the rule `Tuned`."""

from collections.abc import Mapping
from typing import Any

from stopgrad.lab.ledger.schema import Arm
from stopgrad.lab.ledger.spec import Result

CHOSEN_ON = "60000 images, 10 classes, 82b20c4594c0"
"""The JPEG copy of CIFAR-10 that the stored trials use."""


def candidate(name: str, changes: Mapping[str, Any], seeds: int, stored: int) -> Arm:
    """Return one of the settings among which `validation_knn` chooses.

    On `CHOSEN_ON`, the first seed has made the choice, so the arm needs only its ``stored`` seeds there. On
    other images any candidate may win, so each has all ``seeds``.
    """
    return Arm(name, changes, seeds=seeds, seeds_on={CHOSEN_ON: stored})


def validation_knn(result: Result) -> float:
    """Return the last kNN accuracy on the validation images; 0 if the run diverged."""
    return 0.0 if result.numbers["diverged"] else float(result.series["knn"][-1])
