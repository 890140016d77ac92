"""Old figures, and the old arguments of `write_report`."""

import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from stopgrad._compat.calls import Function
from stopgrad._utils.files import JsonObject
from stopgrad.diagnostics.diagnosis import Diagnosis
from stopgrad.diagnostics.series import Series
from stopgrad.report.figures import curves
from stopgrad.report.figures.eigenvalues import Eigenvalues
from stopgrad.report.figures.style import REFERENCE_LINE, Figure, as_number
from stopgrad.report.html import render
from stopgrad.report.page import write_page
from stopgrad.stored.run import Run
from stopgrad.theory.figures.sketch import Sketch


def write_report(
    new: Function,
    run: Path,
    diagnosis: Diagnosis | None = None,
    series: Sequence[Series] = (),
    eigenvalues: Eigenvalues | None = None,
) -> Path:
    """Write the report with the caller's diagnosis instead of the run's own."""
    read = Run(run)
    if diagnosis is not None:
        read.diagnosis, read.series = diagnosis, tuple(series)
    write_page(read.folder.report, render(read, eigenvalues))
    return read.folder.report


def accuracy(epochs: Sequence[JsonObject], untrained_knn: float | None = None) -> Figure:
    """Draw the accuracies, with a line at the given accuracy of the untrained encoder."""
    figure = curves.accuracy(epochs)
    figure.layout.shapes = figure.layout.annotations = ()
    if figure.data and math.isfinite(level := 100 * as_number(untrained_knn)):
        figure.add_hline(level, line=REFERENCE_LINE, annotation_text=f"untrained kNN {level:.1f} %")
    return figure


def learning_rate(steps: Sequence[JsonObject]) -> Figure:
    """Draw the learning rate of each step."""
    return curves.single(steps, "lr", "learning rate", "learning rate (per step)", markers=False)


def throughput(steps: Sequence[JsonObject]) -> Figure:
    """Draw the images per second."""
    figure = curves.single(
        steps, "images_per_second", "images / s", "speed (images / s)", width=1, markers=False
    )
    return figure.update_yaxes(rangemode="tozero")


def add_scatter(self: Sketch, **trace: Any) -> None:
    """Add a scatter trace."""
    self.add("scatter", **trace)


def add_heatmap(self: Sketch, **trace: Any) -> None:
    """Add a heatmap trace."""
    self.add("heatmap", **trace)


def add_contour(self: Sketch, **trace: Any) -> None:
    """Add a contour trace."""
    self.add("contour", **trace)
