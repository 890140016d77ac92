"""Fig. 4 of Zhang et al. 2022: gradients along the centre and along the residual.

Legend: N images, D width, Z = z / ||z|| (N, D), o the mean row of Z and r the rest, m_o = ||o||, m_r^2 = 1 -
m_o^2.
"""

from collections.abc import Mapping
from pathlib import Path
from statistics import fmean
from typing import Any

import torch
from torch import Tensor

from stopgrad.diagnostics import center_norm, decompose, residual_norm, unit
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.rules import All, DecisionRule, Greater, HoldsIf, Within
from stopgrad.lab.ledger.schema import SEEDS, Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import traces
from stopgrad.lab.papers.zhang2022.common import ENDS, SHORT, ending_colours
from stopgrad.methods.method import Nodes
from stopgrad.theory.figures import style

EPOCHS = 4


def figure4(
    component: str,
    final_bn: str,
    seed: int,
    epochs: int = EPOCHS,
    changes: Mapping[str, Any] | None = None,
    folder: Path | None = None,
) -> Result:
    """Train with only one component of the gradient Z, and measure how m_o changes.

    The loss of both views is -<Z, sg(c)>. ``component`` selects c: "o" is the centre o, "r" the residual r.
    "random" is a Gaussian vector for every image, drawn again at every step, with the expected length of r.
    ``changes`` are settings of the run.

    Number: ``m_o_change``, the mean m_o of the last 16 steps minus that of the first. Series: m_o and m_r of
    every step.
    """
    from stopgrad.lab.ledger.stages import Stages
    from stopgrad.lab.ledger.training import CONSTANT, Training

    training = Training.of("simsiam-naive", final_bn, seed, {**(changes or {}), **CONSTANT}, folder)
    noise = torch.Generator().manual_seed(seed)

    def push(nodes: Nodes) -> Tensor:
        terms = [
            -(Z * _component(component, Z.detach(), noise)).sum(dim=1).mean() for Z in map(unit, nodes.z)
        ]
        return torch.stack(terms).mean()

    def epoch() -> list[list[float]]:
        return [
            [float(torch.stack([size(z) for z in nodes.z]).mean()) for size in (center_norm, residual_norm)]
            for nodes in training.train(1, push)
        ]

    stages = Stages(folder, training.trainer, noise)
    steps = [step for _ in range(epochs) for step in stages.run(epoch)]
    m_o, m_r = (list(column) for column in zip(*steps, strict=True))
    return Result({"m_o_change": fmean(m_o[-16:]) - m_o[0]}, {"m_o": m_o, "m_r": m_r})


def _component(name: str, Z: Tensor, noise: torch.Generator) -> Tensor:
    """Return the vectors c towards which Z is pushed, see `figure4`. (N, D)"""
    o, r = decompose(Z)
    if name == "random":
        rows = torch.randn(Z.shape, generator=noise, dtype=Z.dtype).to(Z.device)
        return rows * r.square().mean().sqrt()
    return {"o": o.expand_as(r), "r": r}[name]


def draw(row: Row) -> style.Sketch:
    """Draw m_o and m_r at every step, with one column per kind of projector."""
    figure = style.sketch(
        "Gradients along the centre and along the residual",
        "In the paper, a gradient along the centre o raises m<sub>o</sub> and lowers m<sub>r</sub>. One "
        f"along the residual r does the opposite. A random one has little effect.<br>{traces.SEE}",
        panels=[*ENDS.values(), "", ""],
        rows=2,
        height=240,
        row_gap=0.12,
        share_y=True,
    )
    for c, final_bn in enumerate(ENDS, start=1):
        for r, name in enumerate(("m_o", "m_r"), start=1):
            traces.draw_arms(figure, row, name, ending_colours(row, final_bn), along=None, row=r, col=c)
            axis = {"m_o": "m<sub>o</sub> = ‖o‖", "m_r": "m<sub>r</sub>"}[name] if c == 1 else ""
            style.axes(figure, "step" if r == 2 else "", axis, row=r, col=c)
    figure.update_yaxes(showticklabels=True)
    return figure


def _pushed(end: str) -> DecisionRule:
    """Return Conjecture 1 as a rule, for one kind of projector."""
    return All(
        Within(f"o{end}", "m_o_change", low=1e-3),
        Within(f"r{end}", "m_o_change", high=-1e-3),
        Greater(f"o{end}", f"random{end}", "m_o_change"),
        Greater(f"random{end}", f"r{end}", "m_o_change"),
    )


FIG4 = Experiment(
    id="zhang2022-fig4",
    section="section 3.1, Conjecture 1, Fig. 4",
    title="Gradients along the centre and along the residual",
    claim="A gradient along the centre o of Z raises m_o and so lowers m_r, one along the residual r does "
    "the opposite, and a random one less than either.",
    function=figure4,
    picture=draw,
    timed_as={"epochs": EPOCHS},
    quick={"epochs": 2},
    arms=tuple(
        Arm(component + end, {"component": component, "final_bn": final_bn})
        for end, final_bn in (("", "plain"), (", no final BN", "none"))
        for component in ("o", "r", "random")
    ),
    seeds=SEEDS,
    rule=HoldsIf(
        "the projector does not end with batch normalisation, which keeps the mean of z at 0",
        All(_pushed(""), _pushed(", no final BN")),
        _pushed(", no final BN"),
    ),
    cost_minutes=30 * SHORT,
)
