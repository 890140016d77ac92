"""The table of methods in words, as JSON and as a picture. `stopgrad.lab.ledger.comparison` has its runs."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from stopgrad.lab.ledger.comparison import METHODS, POINT_IMAGES, REFERENCES, RIVALS, Line
from stopgrad.lab.ledger.scores import SOLVED, UNTRAINED
from stopgrad.lab.ledger.statistics import summarise
from stopgrad.lab.page import traces
from stopgrad.lab.sweeps.tables import NAMES
from stopgrad.theory.figures import style

COLOURS = traces.colours((*METHODS, *RIVALS)) | dict(zip(REFERENCES, (style.INK, style.GREY), strict=True))
ALWAYS = ("method", "seeds", "rate", "minutes")
"""The columns that are shown even if they are empty."""
OF_ENCODER = {
    "knn": "knn",
    "linear_probe": "linear_probe",
    "effective_rank": "h.effective_rank",
    "knn_balanced": "knn_balanced",
    "linear_probe_balanced": "linear_probe_balanced",
}
MEASURES = {
    **{name: name for name in ("features", "minutes", "validation_knn")},
    **OF_ENCODER,
    **{f"solved_{name}": SOLVED + number for name, number in OF_ENCODER.items()},
}
"""Name in JSON -> the number of a trial."""
LEGEND = (
    "Accuracies are the mean and standard deviation over the seeds, on test images. The validation kNN has "
    f"at most {POINT_IMAGES:,} labels. The rate is the learning rate, the rank is the effective rank of the "
    "embeddings, and the minutes are those of the first seed's training, by the clock. A run uses a second "
    "core if there are two for each job."
)


def cells(line: Line) -> dict[str, str]:
    """Return a line of the table, by the headings of its columns."""

    def accuracy(name: str) -> str:
        return _percent(_values(line, f"{name}_balanced") or _values(line, name))

    wanted = len(line.records) + line.missing
    return {
        "method": NAMES[line.name],
        "seeds": f"{len(line.records)} of {wanted}" if line.missing else str(wanted),
        "rate": "-" if line.rate is None else f"{line.rate:g}",
        "features": _mean(_values(line, "features")),
        "kNN, %": accuracy("knn"),
        "linear, %": accuracy("linear_probe"),
        "validation kNN, %": _percent(_values(line, "validation_knn")),
        "rank": _mean(_values(line, "effective_rank")),
        "solved layer: kNN, %": accuracy("solved_knn"),
        "solved layer: linear, %": accuracy("solved_linear_probe"),
        "minutes": "-" if line.name == UNTRAINED else _mean(_values(line, "minutes")[:1]),
    }


def edges(lines: Sequence[Line]) -> list[str]:
    """Return a sentence about the methods that might do better with a rate outside the search."""
    chosen = [line for line in lines if line.rate is not None]
    names = [NAMES[line.name] for line in chosen if line.rate in (min(line.tried), max(line.tried))]
    if not names:
        return []
    return [f"The best rate was the lowest or the highest that was tried for: {', '.join(names)}."]


def processors(lines: Sequence[Line]) -> list[str]:
    """Return a sentence if the first seeds ran on several kinds of machine, which differ in speed."""
    timed = [next(iter(line.records.values())) for line in lines if line.records and line.name != UNTRAINED]
    kinds = sorted({str(record.hardware) for record in timed})
    if len(kinds) < 2:
        return []
    return [
        f"The minutes cannot be compared, because the runs ended on several machines: {'; '.join(kinds)}."
    ]


def to_dict(line: Line) -> dict[str, Any]:
    """Return a line for JSON. A measure is None unless all finished seeds have it."""
    values = {name: _values(line, name) for name in MEASURES}
    return {
        "method": line.name,
        "seeds": list(line.records),
        "missing": line.missing,
        "lr": line.rate,
        "tried": [{"lr": rate, "validation": accuracy} for rate, accuracy in line.tried.items()],
        **{name: asdict(summarise(own)) if own else None for name, own in values.items()},
    }


def picture(lines: Sequence[Line]) -> style.Sketch:
    """Draw the accuracy on validation images against the number of images seen."""
    figure = style.sketch("The methods in one set-up", traces.SEE, height=400)
    for line in lines:
        if line.name == UNTRAINED:
            continue
        traces.draw(figure, curve(line), NAMES[line.name], COLOURS[line.name])
    style.axes(figure, "images seen", "kNN accuracy on a sample of the validation images, as trained, %")
    return figure


def curve(line: Line) -> traces.Band:
    """Return the validation kNN in % by the images seen, at the points that all finished seeds have."""
    seeds = []
    for record in line.records.values():
        series = record.result.series
        points = zip(series.get("images", []), series.get("knn", []), strict=False)
        seeds.append({images: 100 * knn for images, knn in points if knn is not None})
    shared = sorted({images for own in seeds for images in own if all(images in other for other in seeds)})
    in_percent = [{"images": shared, "knn": [own[images] for images in shared]} for own in seeds]
    return traces.collect(in_percent, "knn", along="images", since=1)


def _values(line: Line, measure: str) -> list[float]:
    """Return a measure of each seed; none if a seed lacks it, because the mean of the rest would flatter."""
    if measure in ("minutes", "validation_knn") and any(
        own.result.numbers.get("diverged") for own in line.records.values()
    ):
        return []  # it ended early
    return line.numbers(MEASURES[measure])


def _percent(values: list[float]) -> str:
    if not values:
        return "-"
    found = summarise(values)
    return f"{100 * found.mean:.1f}" + (f" ± {100 * found.std:.1f}" if found.n > 1 else "")


def _mean(values: list[float]) -> str:
    return f"{summarise(values).mean:.0f}" if values else "-"
