"""`stopgrad reproduce table`: run the missing trials of the table of methods, and print it."""

from collections.abc import Callable, Mapping
from pathlib import Path

from stopgrad._utils.progress import warn
from stopgrad.cli.output import console, show, table
from stopgrad.errors import MissingExtra
from stopgrad.lab.figures import write_figure
from stopgrad.lab.ledger.comparison import Comparison, Line
from stopgrad.lab.ledger.runner import Finished, Job
from stopgrad.lab.ledger.store import RUNS, TrialStore
from stopgrad.lab.page import comparison as shown


def run_rounds(
    comparison: Comparison, store: TrialStore, run: Callable[[Mapping[str, Job]], Finished]
) -> Finished:
    """Run the short trials, and then the long ones of each method whose learning rate they have chosen."""
    short = run(comparison.search())
    long = run(comparison.long_runs(store))
    return Finished(
        short.jobs | long.jobs,
        short.reused | long.reused,
        short.attempts | long.attempts,
        short.older | long.older,
    )


def print_table(lines: list[Line], store: TrialStore, counts: Mapping[str, object], as_json: bool) -> None:
    """Print the table, and write its picture into the store. ``counts`` are added to the JSON."""
    picture = _write_picture(lines, store)
    if as_json:
        methods = [shown.to_dict(line) for line in lines]
        show({**counts, "methods": methods, "picture": picture and str(picture)}, True, [])
        return
    console().print(table(shown.HEAD, [shown.cells(line) for line in lines]))
    sentences = [shown.LEGEND, *shown.failures(lines), *shown.edges(lines), *shown.processors(lines)]
    if picture is not None:
        sentences.append(f"Open {picture} to see the accuracy during the training.")
    for sentence in sentences:
        console().print(sentence, markup=False, highlight=False, soft_wrap=True)


def _write_picture(lines: list[Line], store: TrialStore) -> Path | None:
    if not any(line.records for line in lines):
        return None
    path = store.folder / RUNS / "table.html"
    try:
        write_figure(shown.picture(lines).figure(), path)
    except MissingExtra as error:
        warn(f"no picture: {error}")
        return None
    return path
