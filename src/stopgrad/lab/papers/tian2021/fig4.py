"""Fig. 4 of Tian et al. 2021: the fixed points of a mode, and the threshold of the weight decay."""

from collections.abc import Sequence

import numpy as np

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.theory.domain import POSITIVE, number
from stopgrad.theory.figures import style
from stopgrad.theory.fixed_points import fixed_points, roots
from stopgrad.theory.modes import Modes, slopes

TAUS, SIGMA2S = (0.5, 1.0), (0.2, 1.0)


def figure4(taus: Sequence[float] = TAUS, sigma2s: Sequence[float] = SIGMA2S) -> Result:
    """Fig. 4: on the parabola, p has two fixed points besides 0 exactly if eta < tau^2 / (4 kappa).

    Numbers over the grid of tau and sigma2: ``points_below`` and ``points_above``, how many fixed points
    there are at 0.99 and 1.01 times the threshold; ``residual`` of Eq. 16 at these points.
    ``basin_agreement``: of the starts 2 % below and 2 % above p-, at half the threshold, the share that ends
    as in the figure, at 0 and at p+.
    """
    below, above, residuals, right = [], [], [], []
    for tau in taus:
        for sigma2 in sigma2s:
            kappa = 1 + sigma2
            threshold = tau**2 / (4 * kappa)
            few, many = (fixed_points(1.0, share * threshold, sigma2, tau) for share in (1.01, 0.99))
            below.append(len(many))
            above.append(len(few))
            eta = 0.99 * threshold
            residuals += [abs(q.p**2 * (tau - kappa * q.p) - eta * q.p) for q in many]
            near, far = (root.item() for root in roots(threshold / 2, sigma2, tau))
            p = near * np.array([0.98, 1.02])
            end = (
                Modes(p, p**2, eta=threshold / 2, sigma2=sigma2, fixed_tau=tau)
                .final(500 * kappa / tau**2)
                .p.numpy()
            )
            right += [abs(end[0]) < 1e-6, abs(end[1] - far) < 1e-6]
    numbers = {
        "points_below": float(min(below)),
        "points_above": float(max(above)),
        "residual": max(residuals),
        "basin_agreement": float(np.mean(right)),
    }
    return Result(numbers)


def figure(
    etas: Sequence[float] = (0.0, 0.1, 0.25),
    tau: float = TAUS[-1],
    sigma2: float = SIGMA2S[0],
    p_range: Sequence[float] = (-0.2, 0.9),
    points: int = 401,
) -> style.Sketch:
    """Plot p' against p on the parabola for several ``etas``, and its zeros against eta; ``tau`` is > 0."""
    (low, high), tau = p_range, number("tau", tau, POSITIVE)
    figure = style.sketch(
        "Three fixed points or one: the flow on the parabola",
        "On the parabola α<sub>p</sub> s = p², p alone describes a mode. It grows where p' > 0 (arrows). "
        "Starts below the unstable p₋ go to 0.<br>With more weight decay, p₋ and p₊ come closer (right). "
        f"After they meet, every start collapses. τ = {tau:g}, σ² = {sigma2:g}; α<sub>p</sub> has no "
        "effect.",
        panels=(*(f"η = {eta:g}" for eta in etas), "all η"),
        height=320,
        gap=0.055,
    )
    p, few = np.linspace(low, high, points), np.linspace(low, high, 12)
    for col, eta in enumerate(etas, start=1):
        style.line(figure, [low, high], [0, 0], "p' = 0", style.GREY, width=1, col=col)
        rate = rate_on_parabola(p, eta, sigma2, tau)
        style.line(figure, p, rate, "p' on the parabola", style.BLUE, col=col)
        way = np.sign(rate_on_parabola(few, eta, sigma2, tau)) * (high - low) / 25
        style.field(figure, few, 0.0, way, 0.0, (high - low, np.ptp(rate)), "direction", col=col)
        for fixed in fixed_points(1.0, eta, sigma2, tau):
            style.point(figure, fixed.p, 0.0, fixed.stable, col=col)
        style.axes(figure, "p", "p', its rate of change" if col == 1 else "", col=col, x_range=(low, high))
    _draw_roots(figure, etas, sigma2, tau, points, len(etas) + 1)
    return figure


def rate_on_parabola(p: np.ndarray, eta: float, sigma2: float, tau: float) -> np.ndarray:
    """Return p' on the parabola alpha_p s = p^2 for constant tau (tian2021, Eq. 16). (N,)"""
    modes = Modes(p0=p, s0=p**2, eta=eta, sigma2=sigma2, fixed_tau=tau)
    return slopes(modes.p0, modes.s0, modes.fixed_tau, modes)[0].numpy()


def _draw_roots(
    figure: style.Sketch, decays: Sequence[float], sigma2: float, tau: float, points: int, col: int
) -> None:
    """Draw the fixed points against eta, beyond the threshold."""
    threshold = tau**2 / (4 * (1 + sigma2))
    eta = np.linspace(0, threshold, points)
    near, far = (root.numpy() for root in roots(eta, sigma2, tau))
    most = max(1.5 * threshold, 1.05 * max(decays))
    style.line(figure, eta, far, "p₊ (stable)", style.INK, col=col)
    style.line(figure, eta, near, "p₋ (unstable)", style.INK, dash="dot", col=col)
    style.line(figure, [0, most], [0, 0], "p = 0 (stable for η > 0)", style.RED, width=3, col=col)
    style.line(
        figure, [threshold] * 2, [0, 1.1 * far[0]], f"η = τ² / (4 (1 + σ²)) = {threshold:.4g}",
        style.RED, dash="dash", width=1.5, col=col,
    )  # fmt: skip
    style.axes(
        figure, style.SYMBOLS["eta"], "p at the fixed points", col=col,
        x_range=(0, most), y_range=(-0.05 * far[0], 1.1 * far[0]),
    )  # fmt: skip


FIG4 = Experiment(
    id="tian2021-fig4",
    section="section 3.2, Eq. 16, Fig. 4",
    title="Threshold of the weight decay",
    claim="On the parabola, p has the fixed points 0, p- and p+ if eta < tau^2 / (4 (1 + sigma^2)). With a "
    "larger eta, only 0 is left. p- separates the starts that end at 0 from those that end at p+.",
    function=figure4,
    figure=figure,
    rule=All(
        Always("all", "points_below", low=3),
        Always("all", "points_above", high=1),
        Always("all", "residual", high=1e-12),
        Always("all", "basin_agreement", low=1.0),
    ),
)
