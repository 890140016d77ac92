"""Fig. 5 of Tian et al. 2021: how weight decay and a slow target change k."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from stopgrad.lab.ledger.rules import All, Always, Greater
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.tian2021.common import SIGMA2, arrival
from stopgrad.theory.domain import POSITIVE, number, several
from stopgrad.theory.figures import style
from stopgrad.theory.modes import Modes, Trajectory

ETAS, BETAS = (0.04, 0.12, 0.24), (0.4, 0.1)
P0, T_END, POINTS = 0.3, 120.0, 1201


def course(mode: Modes, t_end: float, points: int = POINTS) -> Trajectory:
    """Solve a mode at evenly spaced times from 0 to ``t_end``."""
    return mode.trajectory(np.linspace(0, t_end, points), rtol=1e-9)


def figure5(
    eta: float, beta: float | None = None, p0: float = P0, sigma2: float = SIGMA2, t_end: float = T_END
) -> Result:
    """Fig. 5: how the weight decay and the target's rate change k and p, from p(0) = ``p0`` on the parabola.

    If ``beta`` is None, tau stays at 1; otherwise it starts at 0. Numbers: ``min_k``, the smallest k on the
    path; ``final_p``, p at ``t_end``; ``time``, the time after which p stays within 5 % of it.
    """
    target = {"fixed_tau": 1.0} if beta is None else {"beta": beta}
    path = course(Modes(p0, p0**2, eta=eta, sigma2=sigma2, **target), t_end)
    return Result({"min_k": path.k.min().item(), "final_p": path.p[-1].item(), "time": arrival(path)})


def figure(
    etas: Sequence[float] = ETAS,
    betas: Sequence[float] = BETAS,
    p0: float = P0,
    s0: float | None = None,
    sigma2: float = SIGMA2,
    alpha_p: float = 1.0,
    eta: float = 0.04,
    fixed_tau: float | None = 1.0,
    beta: float = 0.4,
    t_end: float = T_END,
    points: int = POINTS,
) -> style.Sketch:
    """Plot the effect of weight decay (top row) and of the target's rate (bottom row) on p, tau and k.

    Args:
        etas: up to 6 weight decays for the top row. There tau is held at ``fixed_tau``; if that is None, the
            target follows at the rate ``beta``.
        betas: up to 6 rates for the bottom row. There the weight decay is ``eta``, and tau starts at 0.
        s0: initial s; None starts on the parabola, at p0^2 / alpha_p.
    """
    t_end = number("t_end", t_end, POSITIVE)
    same: dict[str, Any] = {
        "p0": p0, "s0": p0**2 / alpha_p if s0 is None else s0, "sigma2": sigma2, "alpha_p": alpha_p,
    }  # fmt: skip
    rows = (
        {f"η = {one:g}": Modes(**same, eta=one, beta=beta, fixed_tau=fixed_tau) for one in etas},
        {f"β = {one:g}": Modes(**same, eta=eta, beta=one) for one in several("betas", betas, "beta", 6)},
    )
    target = f"β = {beta:g}" if fixed_tau is None else f"τ held at {fixed_tau:g}"
    figure = style.sketch(
        "Weight decay and a slow target both raise k",
        "k is the mode's eigenvalue of K in Theorem 3. If it is positive for all modes, the eigenspaces of "
        "predictor and data align.<br>More weight decay (top) also lowers p or causes a collapse. A slower "
        f"target (bottom) also delays learning. p(0) = {p0:g}, σ² = {sigma2:g}, α<sub>p</sub> = {alpha_p:g}.",
        panels=[
            f"{what} {row}" for row in (f"({target})", f"(η = {eta:g}, τ(0) = 0)") for what in ("p", "τ", "k")
        ],
        rows=2,
        height=260,
        row_gap=0.16,
    )
    for row, modes in enumerate(rows, start=1):
        _draw_row(figure, {label: course(mode, t_end, points) for label, mode in modes.items()}, row)
    return figure


def _draw_row(figure: style.Sketch, paths: Mapping[str, Trajectory], row: int) -> None:
    """Draw p, tau and k of each path. The labels also name its lowest k and last p."""
    named = {
        f"{label}: lowest k {path.k.min():+.3f}, p = {path.p[-1]:.3f} at the end": path
        for label, path in paths.items()
    }
    for col, quantity in enumerate(("p", "tau", "k"), start=1):
        courses = {name: getattr(path, quantity).numpy() for name, path in named.items()}
        for (name, values), colour in zip(courses.items(), style.SERIES, strict=False):
            t = named[name].t
            style.line(figure, t, values, name, colour, dash=("solid", "dash")[row - 1], row=row, col=col)
        every = np.stack(list(courses.values()))
        span = None if quantity == "k" else 1.08 * np.array([min(0.0, np.nanmin(every)), np.nanmax(every)])
        title = style.SYMBOLS["t"] if row == 2 else ""
        style.axes(figure, title, {"tau": "τ"}.get(quantity, quantity), row=row, col=col, y_range=span)
    ends = next(iter(named.values())).t[[0, -1]]
    style.line(figure, ends, [0, 0], "k = 0", style.INK, width=1, dash="dot", row=row, col=3)


FIG5 = Experiment(
    id="tian2021-fig5",
    section="section 3.2, Fig. 5",
    title="What weight decay and a slow target do to k",
    claim="More weight decay raises k above 0, but makes p smaller or causes a collapse. A slower target "
    "also raises k, but training takes longer.",
    function=figure5,
    figure=figure,
    arms=(
        *(Arm(f"eta {eta:g}, no EMA", {"eta": eta}) for eta in ETAS),
        *(Arm(f"eta 0.04, beta {beta:g}", {"eta": 0.04, "beta": beta}) for beta in BETAS),
    ),
    rule=All(
        Always("eta 0.04, no EMA", "min_k", high=0.0),
        Always("eta 0.12, no EMA", "min_k", low=0.0),
        Always("eta 0.12, no EMA", "final_p", low=0.5),
        Greater("eta 0.04, no EMA", "eta 0.12, no EMA", "final_p"),
        Always("eta 0.24, no EMA", "min_k", low=0.0),
        Always("eta 0.24, no EMA", "final_p", high=1e-3),
        Always("eta 0.04, beta 0.4", "min_k", high=0.0),
        Greater("eta 0.04, beta 0.4", "eta 0.04, no EMA", "min_k"),
        Always("eta 0.04, beta 0.1", "min_k", low=0.0),
        Greater("eta 0.04, beta 0.1", "eta 0.04, beta 0.4", "time"),
    ),
)
