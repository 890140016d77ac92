"""Fig. 5b of Zhang et al. 2022: de-correlation after a collapse.

Legend: m_r is the root mean square distance of the vectors z / ||z|| from their mean; 0 is a collapse.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

from torch import Tensor

from stopgrad.diagnostics import residual_norm
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.rules import All, HoldsIf, Within
from stopgrad.lab.ledger.schema import SEEDS, Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import traces
from stopgrad.lab.papers.zhang2022.common import ENDS, SHORT, ending_colours
from stopgrad.methods.distances import Cosine, Decorrelation
from stopgrad.theory.figures import style


def figure5b(
    normalise: Literal["batch", "l2"],
    final_bn: str,
    seed: int,
    learn: int = 5,
    collapse: int = 6,
    recover: int = 6,
    changes: Mapping[str, Any] | None = None,
    folder: Path | None = None,
) -> Result:
    """Train with SimSiam, then with a collapsing loss, then with de-correlation only.

    The three phases last ``learn``, ``collapse`` and ``recover`` epochs. The collapsing loss gets about as
    many steps as the paper's single epoch has. ``normalise`` is how the de-correlation loss normalises z:
    "batch" or "l2". ``changes`` are settings of the run.

    Numbers: m_r at the end of each phase, ``m_r_learnt``, ``m_r_collapsed`` and ``m_r_recovered``; ``gain``,
    the difference of the last two. Series: m_r of every step, as the mean of both views.
    """
    from stopgrad.lab.ledger.stages import Stages
    from stopgrad.lab.ledger.training import CONSTANT, Loss, Training

    own = {**CONSTANT, "epochs": learn + collapse + recover}
    training = Training.of("simsiam", final_bn, seed, {**(changes or {}), **own}, folder)
    decorrelation, cosine = Decorrelation(normalise=normalise), Cosine()
    phases: tuple[tuple[str, int, Loss | None], ...] = (
        ("learnt", learn, None),
        ("collapsed", collapse, lambda nodes: cosine(nodes.z[0], nodes.z[1])),
        ("recovered", recover, lambda nodes: decorrelation(nodes.z[0], nodes.z[1])),
    )

    def of_steps(loss: Loss | None) -> list[float]:
        return [sum(map(_m_r, nodes.z)) / len(nodes.z) for nodes in training.train(1, loss)]

    def of_validation() -> float:
        v = training.vectors()
        return (_m_r(v.z1) + _m_r(v.z2)) / 2

    stages, numbers, m_r = Stages(folder, training.trainer), {}, []
    for name, epochs, loss in phases:
        for _ in range(epochs):
            m_r += stages.run(of_steps, loss)
        numbers[f"m_r_{name}"] = stages.run(of_validation)
    numbers["gain"] = numbers["m_r_recovered"] - numbers["m_r_collapsed"]
    return Result(numbers, {"m_r": m_r})


def _m_r(z: Tensor) -> float:
    return float(residual_norm(z))


PHASES = (("SimSiam", 5), ("collapsing loss", 6), ("de-correlation alone", 6))
"""Phases of a training, with the default number of epochs in `figure5b`."""


def draw(row: Row) -> style.Sketch:
    """Draw m_r at every step, with one panel per kind of projector, and mark where the phases begin."""
    figure = style.sketch(
        "De-correlation after a collapse",
        "In the paper, the collapsing loss lowers m<sub>r</sub>, and de-correlation alone raises it again at "
        "once. For l2-normalised vectors, the de-correlation loss is also 0 after a "
        f"collapse.<br>{traces.SEE}",
        panels=list(ENDS.values()),
        height=320,
        share_y=True,
    )
    epochs = sum(length for _, length in PHASES)
    for col, final_bn in enumerate(ENDS, start=1):
        ending = ending_colours(row, final_bn)
        traces.draw_arms(figure, row, "m_r", ending, along=None, col=col)
        steps = max((len(s.get("m_r", [])) for arm in ending for s in row.series(arm)), default=0)
        begin = 0.0
        for name, length in PHASES if steps else ():
            style.text(figure, begin, 1.06, name, textposition="middle right", textfont={"size": 11}, col=col)
            begin += steps * length / epochs
            if begin < steps:
                style.line(figure, [begin] * 2, [0, 1], "next loss", style.GREY, col=col, dash="dot", width=1)
        style.axes(figure, "step", "m<sub>r</sub>" if col == 1 else "", col=col, y_range=(0, 1.12))
    figure.update_yaxes(showticklabels=True)
    return figure


READINGS = tuple(
    (f"{of}-normalised{end}", normalise, final_bn)
    for of, normalise in (("batch", "batch"), ("l2", "l2"))
    for end, final_bn in (("", "plain"), (", no final BN", "none"))
)

FIG5B = Experiment(
    id="zhang2022-fig5b",
    section="section 3.4, Conjecture 2, Fig. 5b; A.6, Algorithm 5",
    title="De-correlation after a collapse",
    claim="Once a collapsing loss has lowered m_r, a loss of the dimensions' covariance alone raises it.",
    function=figure5b,
    picture=draw,
    timed_as={"epochs": sum(epochs for _, epochs in PHASES)},
    quick={"learn": 2, "collapse": 3, "recover": 3},
    arms=tuple(
        Arm(name, {"normalise": normalise, "final_bn": final_bn}) for name, normalise, final_bn in READINGS
    ),
    seeds=SEEDS,
    rule=HoldsIf(
        "the covariance is that of z normalised over the batch; that of l2-normalised vectors is 0 in full "
        "collapse as well",
        All(*(Within(name, "gain", low=0.1) for name, _, _ in READINGS)),
        All(*(Within(name, "gain", low=0.1) for name, of, _ in READINGS if of == "batch")),
    ),
    cost_minutes=20 * 1.5 * SHORT,
)
