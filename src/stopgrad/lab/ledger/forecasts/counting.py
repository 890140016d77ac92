"""Counts the forecasts and outcomes in the stored trials."""

from pathlib import Path

from stopgrad.diagnostics.theory_record import Tally
from stopgrad.lab.ledger.schema import Result

STORE = Path("results/forecasts")


def tally_of(result: Result) -> Tally:
    """Count the runs of a trial. Each has a setting of its own."""
    runs = zip(result.series["theory.collapsed"], result.series["z.collapsed"], strict=True)
    return Tally.of([None if None in run else (bool(run[0]), bool(run[1]))] for run in runs)
