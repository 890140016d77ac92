"""The record of the theory's forecasts, counted from the stored trials: for the package, and for its page."""

import json
from collections.abc import Sequence
from itertools import product
from pathlib import Path

import numpy as np
from scipy.stats import spearmanr

from benchmarks.forecasts import normalised
from benchmarks.forecasts.design import BASE, CHANGES, DRAWS, STORE, tally_of, trial_of
from benchmarks.forecasts.pairs import PredictedRun, collect, grouped
from stopgrad.diagnostics.theory_record import FAMILIES, FILE, HEAD, Outcome, Tally, TheoryRecord, family_of
from stopgrad.errors import UsageError
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.spec import Result, Trial
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.page import markdown, tables

SHIPPED = Path("src/stopgrad/diagnostics") / FILE.name
PAGE = Path("benchmarks/forecasts/README.md")
HEADING = "## Results\n"
"""All of `PAGE` after this heading is generated."""


def counted(rows: Sequence[Row], store: TrialStore) -> list[TheoryRecord]:
    """Count the trials on features in ``store``, and those of the ledger on digits and photographs.

    Raises:
        UsageError: if a trial on features is missing.
    """
    found: dict[str, dict[str, Tally]] = {family: {} for family in FAMILIES}
    images = store.images_of_features
    for model, family in product(CHANGES, DRAWS):
        found[family][model] = tally_of(_stored(trial_of(model, family, images), store))
    # this case has equations of its own, and the record must describe what users get
    own_equations = normalised.trial_of(BASE["batch_size"], images)
    found["linear"]["normalised"] = tally_of(_stored(own_equations, store), "normalised")
    photographs = [row.photographs for row in rows if row.photographs is not None]
    for model, own in (("digits", rows), ("photographs", photographs)):
        for family, pairs in grouped(collect(own).pairs, _family):
            if family:
                arms = grouped(pairs, lambda pair: pair.settings.model_dump_json(exclude={"seed"}))
                found[family][model] = Tally.of([list(map(_outcome, runs)) for _, runs in arms])
    return [TheoryRecord(family, tallies) for family, tallies in found.items()]


def files(rows: Sequence[Row]) -> dict[Path, str]:
    """Return path -> text of the package's record and of its page, from the root of the repository."""
    store = TrialStore(STORE)
    records = counted(rows, store)
    counts = {one.family: {model: vars(tally) for model, tally in one.tallies.items()} for one in records}
    page = PAGE.read_text(encoding="utf-8").partition(HEADING)[0] + HEADING
    for record in records:
        table = markdown.table(tables.Table(HEAD, tuple(record.rows())))
        page += f"\n### Methods {FAMILIES[record.family]}\n\n{table}\n"
    page += f"\n### Normalised loss\n\n{markdown.table(_comparison(store))}\n"
    return {SHIPPED: json.dumps(counts, indent=2) + "\n", PAGE: page}


def scores(result: Result, forecast: str) -> tuple[str, ...]:
    """Return a forecast's false alarms and misses, and the correlation and mean error of its ranks."""
    tally = tally_of(result, forecast)
    both = np.array([result.series[f"{forecast}.rank"], result.series["z.effective_rank"]], dtype=float)
    said, measured = both[:, np.isfinite(both).all(axis=0)]
    correlation, error = spearmanr(said, measured).statistic, np.abs(said - measured).mean()
    return str(tally.false_alarms), str(tally.collapses - tally.hits), f"{correlation:.2f}", f"{error:.1f}"


def _comparison(store: TrialStore) -> tables.Table:
    """Return the table of both kinds of equations and the answer "no", on the same runs."""
    rows = []
    for size in normalised.SEEDS:
        result = _stored(normalised.trial_of(size, store.images_of_features), store)
        for name, forecast in (("normalised", "normalised"), ("Euclidean", "theory")):
            rows.append((str(size), str(tally_of(result, forecast).runs), name, *scores(result, forecast)))
        outcomes = tally_of(result, "z")
        rows.append((str(size), str(outcomes.runs), '"no"', "0", str(outcomes.collapses), "", ""))
    head = ("batch", "runs", "forecast", "false alarms", "missed", "rank: Spearman", "rank: mean error")
    return tables.Table(head, tuple(rows))


def _stored(trial: Trial, store: TrialStore) -> Result:
    stored = store.get(trial)
    if stored is None:
        raise UsageError(f"{store.folder}: trials are missing; run `python -m benchmarks.forecasts`")
    return stored.result


def _family(pair: PredictedRun) -> str:
    return family_of(pair.settings.model_dump(mode="json")) or ""


def _outcome(pair: PredictedRun) -> Outcome | None:
    return (
        None if pair.observed == "diverged" else (pair.predicted == "collapsed", pair.observed == "collapsed")
    )
