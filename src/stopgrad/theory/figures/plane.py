"""The plane of a mode's two eigenvalues, p and s: flow, fixed points and basins."""

from dataclasses import dataclass
from typing import Any

import numpy as np

from stopgrad.theory.basins import collapses, separatrix
from stopgrad.theory.figures import style
from stopgrad.theory.fixed_points import fixed_points, roots
from stopgrad.theory.modes import Modes

EDGE = "edge of the basins"


@dataclass(frozen=True)
class Plane:
    """The hyper-parameters of a plane in which tau is held, and the part of the plane to show.

    Attributes:
        alpha_p, eta, sigma2, tau: see :class:`stopgrad.theory.modes.Modes`.
        p_range: lowest and highest p.
        s_max: highest s; the lowest is 0.
    """

    alpha_p: float
    eta: float
    sigma2: float
    tau: float
    p_range: tuple[float, float]
    s_max: float

    @property
    def kappa(self) -> float:
        """1 + sigma2."""
        return 1 + self.sigma2

    @property
    def ranges(self) -> dict[str, Any]:
        """The ranges of both axes, for :func:`stopgrad.theory.figures.style.axes`."""
        return {"x_range": self.p_range, "y_range": (-0.03 * self.s_max, self.s_max)}

    def axis(self, points: int) -> np.ndarray:
        """Values of p. (points,)"""
        return np.linspace(*self.p_range, points)

    def mesh(self, points: int) -> tuple[np.ndarray, np.ndarray]:
        """Return p and s of a grid; [i, j] has the i-th s and the j-th p. (points, points) each"""
        p, s = np.meshgrid(self.axis(points), np.linspace(0, self.s_max, points))
        return p, s

    def start(self, p0: Any, s0: Any) -> Modes:
        """Return modes that start at p0 and s0."""
        return Modes(p0=p0, s0=s0, alpha_p=self.alpha_p, eta=self.eta, sigma2=self.sigma2, fixed_tau=self.tau)

    def still_lines(self) -> list[tuple[np.ndarray, np.ndarray, bool]]:
        """Return the lines of fixed points for eta = 0: p, s, and whether the line is stable.

        On s = 0, deviations grow at the rate 2 p (tau - kappa p). p = tau / kappa is stable at every s > 0.
        """
        rest = self.tau / self.kappa
        low, high = sorted((0.0, rest))
        cuts = [self.p_range[0], *np.clip([low, high], *self.p_range), self.p_range[1]]
        lines = [
            (np.array([cuts[i], cuts[i + 1]]), np.zeros(2), i != 1) for i in range(3) if cuts[i] < cuts[i + 1]
        ]
        return [*lines, (np.full(2, rest), np.array([0.0, self.s_max]), True)]

    def edge(self, points: int) -> tuple[np.ndarray, np.ndarray]:
        """Return the curve above which starts do not collapse, empty if all do. p and s, (N,) each"""
        sign = -1.0 if self.tau < 0 else 1.0
        low, high = sorted(sign * p for p in self.p_range)
        tau, rest = abs(self.tau), abs(self.tau) / self.kappa
        if self.eta == 0:
            p = np.union1d(np.linspace(low, high, points), np.clip([0.0, rest], low, high))
            return sign * p, np.where(p < 0, p**2, (p**2 - rest**2).clip(min=0)) / self.alpha_p
        if 4 * self.eta * self.kappa > tau**2:
            return np.empty(0), np.empty(0)
        eps = min(self.eta * self.kappa / tau**2, 0.25)
        saddle = roots(eps, 0.0, 1.0)[0].item()
        ends = min(low / rest, 0.9 * saddle), max(high / rest, 1.1 * saddle)
        x, q = separatrix(eps, ends, rtol=1e-7)
        return sign * x * rest, q * rest**2 / self.alpha_p

    def p_nullcline(self, points: int) -> tuple[np.ndarray, np.ndarray]:
        """Return the curve p' = 0 for eta > 0, with p between 0 and tau / kappa. p and s, (points,) each"""
        share = np.linspace(0, 1, points + 2)[1:-1]
        return share * self.tau / self.kappa, self.eta * share / (self.alpha_p * self.kappa * (1 - share))

    def s_nullclines(self) -> list[float]:
        """Return the values of p at which s' = 0 for every s, for eta > 0."""
        return sorted({root.item() for root in roots(self.eta, self.sigma2, self.tau) if root == root})


def basin_map(
    alpha_p: float = 1.0,
    eta: float = 0.04,
    sigma2: float = 0.5,
    fixed_tau: float | None = 1.0,
    beta: float = 0.4,
    tau0: float = 0.0,
    p_range: tuple[float, float] = (-1.0, 1.5),
    s_max: float = 1.5,
    points: int = 161,
) -> style.Sketch:
    """Plot which starts (p0, s0) collapse."""
    # a moving target ends equal to the online network, so the plane is that of tau = 1
    plane = Plane(alpha_p, eta, sigma2, 1.0 if fixed_tau is None else fixed_tau, p_range, s_max)
    p0, s0 = plane.mesh(points)
    modes = Modes(p0, s0, tau0, alpha_p, beta, eta, sigma2, fixed_tau)
    if modes.held:
        name, dash, setting = EDGE, "solid", held_text(plane)
    else:
        name, dash = f"{EDGE} if τ were 1 throughout", "dot"
        setting = f"τ from {tau0:g} at β = {beta:g}, α<sub>p</sub> = {alpha_p:g}, σ² = {sigma2:g}."
    edge = plane.edge(points)
    figure = style.sketch(
        "Which starts collapse",
        f"Red starts end at s = 0. {_reading(modes, plane, edge[0])}<br>η = {plane.eta:g}, {setting}",
        height=480,
    )
    style.regions(figure, p0[0], s0[:, 0], collapses(modes).numpy())
    draw_parabola(figure, plane, points)
    if modes.held or beta > 0:
        style.line(figure, *edge, name, style.RED, dash=dash)
        draw_fixed(figure, plane)
    style.axes(figure, style.SYMBOLS["p0"], style.SYMBOLS["s0"], **plane.ranges)
    return figure


def _reading(modes: Modes, plane: Plane, edge: np.ndarray) -> str:
    """Return the explanation of a basin map."""
    if not modes.held and not modes.beta.any():
        return "The target never moves."
    if not edge.size:
        return "The weight decay is so large that every start collapses."
    if not modes.held:
        return "Their border differs from the dotted line because the target lags behind."
    if plane.eta == 0:
        return "Without decay the edge is known in closed form."
    return "The edge is the solution that runs into the unstable fixed point."


def held_text(plane: Plane) -> str:
    """Return the settings of a plane with constant tau as text."""
    return f"τ = {plane.tau:g}, α<sub>p</sub> = {plane.alpha_p:g}, σ² = {plane.sigma2:g}."


def draw_basin(figure: style.Sketch, plane: Plane, points: int, col: int = 1) -> None:
    """Shade the starts that collapse: those below the edge, or all if there is no edge."""
    p, s = plane.edge(points)
    name = "below, starts collapse"
    if not p.size:
        p, s, name = np.array(plane.p_range), np.full(2, plane.s_max), "every start collapses"
    style.line(figure, p, s, name, style.RED, col=col)
    style.band(figure, p, np.zeros_like(p), s, name, style.RED, col=col)


def draw_parabola(figure: style.Sketch, plane: Plane, points: int, col: int = 1) -> None:
    """Draw the parabola, where the integral s - p^2 / alpha_p is 0."""
    p = plane.axis(points)
    style.line(
        figure,
        p,
        p**2 / plane.alpha_p,
        "parabola α<sub>p</sub> s = p²",
        style.INK,
        dash="dash",
        width=1.5,
        col=col,
    )


def draw_nullclines(figure: style.Sketch, plane: Plane, points: int, col: int = 1) -> None:
    """Draw the curves on which p or s does not change."""
    if plane.eta == 0:  # they are the lines of fixed points
        return
    style.line(figure, *plane.p_nullcline(points), "p' = 0", style.ORANGE, width=1.5, col=col)
    for p in plane.s_nullclines():
        style.line(figure, [p, p], [0, plane.s_max], "s' = 0", style.GREEN, width=1.5, col=col)


def draw_fixed(figure: style.Sketch, plane: Plane, col: int = 1) -> None:
    """Draw the fixed points, or, without weight decay, the lines of fixed points."""
    if plane.eta > 0:
        for fixed in fixed_points(plane.alpha_p, plane.eta, plane.sigma2, plane.tau):
            style.point(figure, fixed.p, fixed.s, fixed.stable, col=col)
        return
    for p, s, stable in plane.still_lines():
        name, dash = (
            ("line of stable fixed points", "solid") if stable else ("line of unstable fixed points", "dot")
        )
        style.line(figure, p, s, name, style.INK, dash=dash, width=4, col=col)
