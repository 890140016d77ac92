"""Fig. 5a of Zhang et al. 2022: how much of the centre is in the extra gradient.

Legend: o_z and o_p are the mean rows of z / ||z|| and p / ||p||; o_e is the centre of the extra gradient.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch

from stopgrad.diagnostics import unit
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.rules import NARROWED, All, Always, Within
from stopgrad.lab.ledger.schema import SEEDS, Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.ledger.statistics import summarise
from stopgrad.lab.page import traces
from stopgrad.lab.papers.zhang2022.common import ROUNDING, SHORT
from stopgrad.theory.decomposition import zhang2022_fig5a
from stopgrad.theory.figures import style


def figure5a(
    final_bn: str, seed: int, changes: Mapping[str, Any] | None = None, folder: Path | None = None
) -> Result:
    """Train SimSiam, and compute the share of o_p in o_z - o_p and the share of o_z in o_p - o_z.

    ``changes`` are settings of the run.

    Numbers:

    - ``eta_p``, ``eta_z``: these shares, in closed form.
    - ``crossing_error``: the largest |cosine| of the figure's curves at these shares. It should be 0.
    - ``product_error``: the error of (1 + eta_p) (1 + eta_z) = cos^2(o_z, o_p).

    Series: the curves.
    """
    from stopgrad.lab.ledger.training import Training

    training = Training.of("simsiam", final_bn, seed, changes, folder)
    training.finish()
    v = training.vectors()
    p, z = torch.cat([v.p1, v.p2]).double(), torch.cat([v.z1, v.z2]).double()
    curves = zhang2022_fig5a(p, z)
    crossings = zhang2022_fig5a(p, z, [curves.eta_p, curves.eta_z])
    cosine = torch.cosine_similarity(unit(p).mean(dim=0), unit(z).mean(dim=0), dim=0)
    numbers = {
        "eta_p": curves.eta_p,
        "eta_z": curves.eta_z,
        "crossing_error": max(abs(float(crossings.simsiam[0])), abs(float(crossings.mirror[1]))),
        "product_error": abs((1 + curves.eta_p) * (1 + curves.eta_z) - float(cosine**2)),
    }
    series = {name: getattr(curves, name).tolist() for name in ("eta", "simsiam", "mirror")}
    return Result(numbers, series)


def draw(row: Row) -> style.Sketch:
    """Subtract a share of the centre from o_e, and draw the cosine of the result and the centre."""
    figure = style.sketch(
        "How much of the centre is in o<sub>e</sub>",
        "Each curve crosses 0 at the share η of the centre that o<sub>e</sub> contains. The squares are our "
        "mean shares. The paper has η<sub>p</sub> = −0.5 for SimSiam and η<sub>z</sub> = 0.2 for mirror "
        f"SimSiam (dotted).<br>{traces.SEE}",
        panels=row.arms,
        height=320,
        share_y=True,
    )
    curves = (
        ("simsiam", "p", "SimSiam: o<sub>z</sub> − o<sub>p</sub> and o<sub>p</sub>", style.BLUE),
        ("mirror", "z", "mirror: o<sub>p</sub> − o<sub>z</sub> and o<sub>z</sub>", style.ORANGE),
    )
    theirs = row.experiment.paper_numbers.get("SimSiam", {})
    for col, arm in enumerate(row.arms, start=1):
        for name, node, entry, colour in curves:
            share = f"eta_{node}"
            trace = traces.collect(row.series(arm), name, "eta")
            traces.draw(figure, trace, entry, colour, col=col)
            if len(trace.x) and share in theirs:
                entry = f"the paper's η<sub>{node}</sub>"
                style.line(figure, [theirs[share]] * 2, [-1, 1], entry, colour, col=col, dash="dot")
            if found := row.values(arm, share):
                ours, square = summarise(found), {"symbol": "square", "size": 9, "color": colour}
                bars = style.error_bars([ours.std])
                style.dots(figure, [ours.mean], [0], f"our η<sub>{node}</sub>", square, error_x=bars, col=col)
        style.axes(figure, "η, share of the centre", "cosine" if col == 1 else "", col=col)
    figure.update_yaxes(showticklabels=True)
    return figure


IDENTITIES = tuple(
    Always(arm, error, high=ROUNDING)
    for arm in ("SimSiam", "no final BN")
    for error in ("crossing_error", "product_error")
)

FIG5A = Experiment(
    id="zhang2022-fig5a",
    section="section 3.3, Fig. 5a",
    title="How much of the centre is in o_e",
    claim="SimSiam's o_e = o_z - o_p subtracts o_p (eta_p < 0), and that of mirror SimSiam adds o_z (eta_z > "
    "0). Both shares have closed forms, with (1 + eta_p)(1 + eta_z) = cos^2(o_z, o_p).",
    function=figure5a,
    picture=draw,
    quick={"changes": {"epochs": 3}},
    arms=(Arm("SimSiam", {"final_bn": "plain"}), Arm("no final BN", {"final_bn": "none"})),
    seeds=SEEDS,
    paper_data="an unnamed data set",
    paper_numbers={"SimSiam": {"eta_p": -0.5, "eta_z": 0.2}},
    corrected=NARROWED,
    rule=All(Within("SimSiam", "eta_p", high=0.0), Within("SimSiam", "eta_z", low=0.0), *IDENTITIES),
    cost_minutes=10 * SHORT,
)
