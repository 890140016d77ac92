"""The record of the theory's forecasts, counted from the stored trials: for the package, and for its page."""

import json
from collections.abc import Sequence
from itertools import product
from pathlib import Path

from stopgrad.diagnostics.theory_record import FAMILIES, FILE, HEAD, Outcome, Tally, TheoryRecord, family_of
from stopgrad.errors import UsageError
from stopgrad.lab.ledger.forecasts.design import CHANGES, DRAWS, STORE, tally_of, trial_of
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.page import markdown, tables
from stopgrad.lab.page.theory_vs_runs.pairs import PredictedRun, collect, grouped

SHIPPED = Path("src/stopgrad/diagnostics") / FILE.name
PAGE = Path("docs/measurements/forecasts.md")
HEADING = "## Results\n"
"""All of `PAGE` after this heading is generated."""


def counted(rows: Sequence[Row], store: TrialStore) -> list[TheoryRecord]:
    """Count the trials on features in ``store``, and those of the ledger on digits and photographs.

    Raises:
        UsageError: if a trial on features is missing.
    """
    found: dict[str, dict[str, Tally]] = {family: {} for family in FAMILIES}
    for model, family in product(CHANGES, DRAWS):
        stored = store.get(trial_of(model, family, store.images_of_features))
        if stored is None:
            raise UsageError(
                f"{store.folder}: trials are missing; run `python -m stopgrad.lab.ledger.forecasts`"
            )
        found[family][model] = tally_of(stored.result)
    photographs = [row.photographs for row in rows if row.photographs is not None]
    for model, own in (("digits", rows), ("photographs", photographs)):
        for family, pairs in grouped(collect(own).pairs, _family):
            if family:
                arms = grouped(pairs, lambda pair: pair.settings.model_dump_json(exclude={"seed"}))
                found[family][model] = Tally.of([list(map(_outcome, runs)) for _, runs in arms])
    return [TheoryRecord(family, tallies) for family, tallies in found.items()]


def files(rows: Sequence[Row]) -> dict[Path, str]:
    """Return path -> text of the package's record and of its page; nothing outside of the repository."""
    if not PAGE.is_file():
        return {}
    records = counted(rows, TrialStore(STORE))
    counts = {one.family: {model: vars(tally) for model, tally in one.tallies.items()} for one in records}
    page = PAGE.read_text(encoding="utf-8").partition(HEADING)[0] + HEADING
    for record in records:
        table = markdown.table(tables.Table(HEAD, tuple(record.rows())))
        page += f"\n### Methods {FAMILIES[record.family]}\n\n{table}\n"
    return {SHIPPED: json.dumps(counts, indent=2) + "\n", PAGE: page}


def _family(pair: PredictedRun) -> str:
    return family_of(pair.settings.model_dump(mode="json")) or ""


def _outcome(pair: PredictedRun) -> Outcome | None:
    return (
        None if pair.observed == "diverged" else (pair.predicted == "collapsed", pair.observed == "collapsed")
    )
