"""`stopgrad reproduce table`: run the missing trials of the table of methods, and print it."""

import math
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from stopgrad._utils.progress import note
from stopgrad.cli.output import console, show, table
from stopgrad.data.describe import describe
from stopgrad.lab.figures import write_figure
from stopgrad.lab.ledger.comparison import Comparison, Line, try_rate
from stopgrad.lab.ledger.runner import Finished
from stopgrad.lab.ledger.scores import SCORING
from stopgrad.lab.ledger.store import RUNS, TrialStore
from stopgrad.lab.ledger.table_images import TableImages
from stopgrad.lab.page import comparison as shown
from stopgrad.lab.sweeps import tables


def announce(images: TableImages, store: TrialStore) -> None:
    """Say on stderr what was read, and whether the store's trials are of no use for it."""
    for line in describe(images.read):
        note(line)
    stored = store.images_of(try_rate)
    if stored and images.scale.images not in stored:
        note("The store has a table only for other images, labels or splits, so all trials are new.")


def run_rounds(comparison: Comparison, store: TrialStore, run: Callable[..., Finished]) -> Finished:
    """Run the short trials, the long ones with the learning rates that these have chosen, and the scoring."""
    done = run(comparison.search()) | run(comparison.long_runs(store))
    return done.with_failures(run(comparison.scoring(store), deadline=math.inf, title=SCORING))


def print_table(
    lines: list[Line], read: dict[str, Any], store: TrialStore, counts: Mapping[str, object], as_json: bool
) -> None:
    """Print the table, and write its picture into the store. ``read`` and ``counts`` go into the JSON."""
    picture = _write_picture(lines, store)
    cautions = tables.cautions(lines, read)
    notes = [*cautions, *tables.failures(lines), *tables.unscored(lines), *shown.edges(lines)]
    files = {} if picture is None else tables.Table(lines).write(picture.parent, store, notes)
    if as_json:
        methods = [shown.to_dict(line) for line in lines]
        images = {"read": read, "cautions": cautions, "files": files}
        show({**counts, "methods": methods, "picture": picture and str(picture), **images}, True, [])
        return
    rows = [shown.cells(line) for line in lines]
    head = [title for title in rows[0] if title in shown.ALWAYS or any(row[title] != "-" for row in rows)]
    console().print(table(tuple(head), [tuple(row[title] for title in head) for row in rows]))
    sentences = [shown.LEGEND, *tables.about_solved(lines), *notes, *shown.processors(lines)]
    if picture is not None:
        sentences.append(f"Open {picture} to see the accuracy during the training.")
        sentences.append(f"Beside it are {', '.join(Path(path).name for path in files.values())}.")
    for sentence in sentences:
        console().print(sentence, markup=False, highlight=False, soft_wrap=True)


def _write_picture(lines: list[Line], store: TrialStore) -> Path | None:
    if not any(line.records for line in lines):
        return None
    path = store.folder / RUNS / "table.html"
    write_figure(shown.picture(lines).figure(), path)
    return path
