"""Figures by name: those of the papers, and additional ones of the theory.

    figure = make_figure("tian2021-fig3", etas=[0, 0.05])
    figure.show()

A figure of a paper is in the file of its claim, such as ``lab/papers/tian2021/fig3.py``. Its parameters are
those of the function ``figure`` there. The ledger's page shows it too, with the default parameters.
"""

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from stopgrad.errors import UsageError, nearest, require, unknown
from stopgrad.lab.papers import EXPERIMENTS
from stopgrad.theory.figures import continuing, hyper_parameters, matrices, mode, pair, plane, sketch


@dataclass(frozen=True)
class Figure:
    """One figure.

    Attributes:
        name: name for :func:`make_figure`.
        title: what it shows, in one line.
        source: place in the paper; "" if it is not from a paper.
        draw: function that draws it; every parameter has a default.
    """

    name: str
    title: str
    source: str
    draw: Callable[..., sketch.Sketch]

    @property
    def parameters(self) -> dict[str, Any]:
        """Parameters that can be set: name -> default."""
        return {name: p.default for name, p in inspect.signature(self.draw).parameters.items()}


FIGURES: dict[str, Figure] = {
    figure.name: figure
    for figure in (
        *(
            Figure(claim.id, claim.title, f"{claim.paper}, {claim.section}", claim.figure)
            for claim in EXPERIMENTS.values()
            if claim.figure is not None
        ),
        Figure("basin-map", "Which starts collapse", "", plane.basin_map),
        Figure(
            "phase-diagram", "How a mode ends, over any two parameters", "", hyper_parameters.phase_diagram
        ),
        Figure("mode-plane", "One mode in the plane of p and s, from one start", "", mode.mode_plane),
        Figure("mode-course", "p, s, tau and k of one mode over time", "", mode.mode_course),
        Figure("two-eigenvalues", "Two eigenvalues of a representation", "", pair.two_eigenvalues),
        Figure(
            "continuing",
            "What training keeps of pretrained weights, and what it learns",
            "",
            continuing.continuing,
        ),
        Figure("matrix-flow", "Predictor and correlation as matrices", "", matrices.matrix_flow),
    )
}


def make_figure(name: str, **parameters: Any) -> sketch.Figure:
    """Draw a figure.

    Args:
        name: one of ``FIGURES``.
        parameters: values that replace the defaults, see :attr:`Figure.parameters`.

    Raises:
        UsageError: for an unknown name or parameter, or a value outside its domain.
        MissingExtra: if plotly is not installed.
    """
    require("plotly.graph_objects", "report")  # before anything is computed
    return make_sketch(name, **parameters).figure()


def make_sketch(name: str, **parameters: Any) -> sketch.Sketch:
    """Draw a figure as plain dicts, without plotly. This is fast enough to follow a slider.

    Raises:
        UsageError: as :func:`make_figure` does.
    """
    if name not in FIGURES:
        raise unknown("figure", name, list(FIGURES))
    known = list(FIGURES[name].parameters)
    for key in parameters:
        if key not in known:
            raise UsageError(f"{name}: unknown parameter '{key}'{nearest(key, known)}")
    return FIGURES[name].draw(**parameters)
