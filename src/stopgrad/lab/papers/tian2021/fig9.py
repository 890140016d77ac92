"""Fig. 9 of Tian et al. 2021: the commutator of F and W_p can grow.

The paper does not give the size of the matrices or the scale of their initial values; we chose them.
"""

from collections.abc import Sequence

import numpy as np

from stopgrad.lab.ledger.rules import All, Always, Greater
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.tian2021.common import ROUNDING, RTOL, SIGMA2
from stopgrad.theory.figures import style
from stopgrad.theory.reduced import Reduced, ReducedTrajectory, log_times, nearly_aligned

ETAS, TAUS = (0.0, 0.01, 0.05), (0.2, 1.0)
N, P_RANGE, ANGLE, T_END, POINTS = 8, (0.02, 0.1), 0.01, 300.0, 200


def growth(path: ReducedTrajectory) -> np.ndarray:
    """Return ||F W_p - W_p F|| divided by its value at t = 0. (T,)"""
    return path.commutator_norm / path.commutator_norm[0]


def figure9(
    eta: float, tau: float, n: int = N, angle: float = ANGLE, t_end: float = T_END, seed: int = 0
) -> Result:
    """Fig. 9: the commutator of F and W_p, from eigenspaces that nearly agree and small eigenvalues.

    The eigenvalues of W_p start in [0.02, 0.1] and those of F at their squares. The eigenvectors differ by an
    angle of about ``angle``. Numbers: ``growth``, the largest norm relative to the initial one; ``lowest_K``,
    the smallest eigenvalue of Theorem 3's K on the path.
    """
    system = Reduced(*nearly_aligned(n, P_RANGE, angle, seed), tau=tau, eta=eta, sigma2=SIGMA2)
    path = system.trajectory(log_times(t_end, POINTS), rtol=RTOL)
    return Result({"growth": float(growth(path).max()), "lowest_K": float(path.lowest_K.min())})


def figure(
    etas: Sequence[float] = ETAS,
    taus: Sequence[float] = TAUS,
    sigma2: float = SIGMA2,
    n: int = N,
    p_range: tuple[float, float] = P_RANGE,
    angle: float = ANGLE,
    seed: int = 0,
    t_end: float = T_END,
    points: int = POINTS,
) -> style.Sketch:
    """Plot the norm of the commutator of F and W_p relative to its initial value.

    Args:
        p_range: range of the initial eigenvalues of W_p, drawn uniformly; those of F are their squares.
        angle: size of the rotation between the eigenvectors of W_p and F at the start.
        t_end: end of the time axis, > 0.01.
    """
    W_p, F = nearly_aligned(n, p_range, angle, seed)
    t = log_times(t_end, points)
    figure = style.sketch(
        "Eigenspaces that nearly agree can drift apart before they align",
        "Norm of the commutator F W<sub>p</sub> − W<sub>p</sub> F, divided by its initial value. With a "
        "small η and a large τ, K has negative eigenvalues,<br>and the norm can grow (above the dotted "
        f"line). It falls after the features are learned or have collapsed. n = {n}, σ² = {sigma2:g}.",
        panels=[f"η = {eta:g}" for eta in etas],
        share_y=True,
        gap=0.045,
    )
    for col, eta in enumerate(etas, start=1):
        for colour, tau in zip(style.SERIES, taus, strict=False):
            path = Reduced(W_p, F, tau=tau, eta=eta, sigma2=sigma2).trajectory(t, rtol=RTOL)
            style.line(figure, t[1:], growth(path)[1:], f"τ = {tau:g}", colour, col=col)
        style.line(figure, t[[1, -1]], [1, 1], "as at the start", style.INK, dash="dot", width=1, col=col)
        title = "‖[F, W<sub>p</sub>]‖ / its start" if col == 1 else ""
        style.axes(figure, style.SYMBOLS["t"], title, col=col)
    figure.update_xaxes(type="log", dtick=1)
    figure.update_yaxes(type="log", dtick=1, range=[-3, 1.2])
    return figure


FIG9 = Experiment(
    id="tian2021-fig9",
    section="appendix B, Fig. 9",
    title="The commutator can grow",
    claim="With little decay and a large tau the commutator of F and W_p can grow many times over, even from "
    "eigenspaces that nearly agree; with more decay it does not.",
    function=figure9,
    figure=figure,
    arms=tuple(Arm(f"eta {eta:g}, tau {tau:g}", {"eta": eta, "tau": tau}) for eta in ETAS for tau in TAUS),
    rule=All(
        Always("eta 0, tau 1", "growth", low=2.0),
        Always("eta 0.01, tau 1", "growth", low=2.0),
        Greater("eta 0, tau 1", "eta 0, tau 0.2", "growth"),
        Greater("eta 0, tau 1", "eta 0.01, tau 1", "growth"),
        # if K has no negative eigenvalue, the norm can only fall
        Always("eta 0.01, tau 0.2", "lowest_K", low=0.0),
        Always("eta 0.01, tau 0.2", "growth", high=1 + ROUNDING),
        Always("eta 0.05, tau 0.2", "growth", high=1 + ROUNDING),
        Always("eta 0.05, tau 1", "growth", high=1 + ROUNDING),
    ),
)
