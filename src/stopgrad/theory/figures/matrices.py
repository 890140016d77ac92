"""Predictor and correlation as matrices, to test the theorem behind the modes (tian2021, Theorem 3)."""

import numpy as np

from stopgrad.errors import UsageError
from stopgrad.theory.figures import style
from stopgrad.theory.fixed_points import roots
from stopgrad.theory.reduced import Reduced, ReducedTrajectory, log_times, nearly_aligned

LARGEST = 16  # matrix size up to which the curves of all eigenvalues can be distinguished
ERROR = 1e-8  # of a step of the solver, relative to the size of the matrices
VANISHED = 1e-3  # a mode has collapsed below this share of the strength that a mode which is kept has
FADED = 100  # times 1 / eta, when weight decay has long settled the outcome. Later, numbers may underflow


def matrix_flow(
    alpha_p: float = 1.0,
    eta: float = 0.04,
    sigma2: float = 0.5,
    tau: float = 1.0,
    n: int = 6,
    p_range: tuple[float, float] = (0.05, 0.5),
    angle: float = 0.2,
    seed: int = 0,
    t_end: float = 200.0,
    points: int = 120,
) -> style.Sketch:
    """Plot the eigenvalues of predictor and correlation matrix, and how well their eigenvectors agree.

    ``n``, ``p_range``, ``angle`` and ``seed`` choose the start, see
    :func:`stopgrad.theory.reduced.nearly_aligned`. ``n`` is 2 to 16, and ``t_end`` is above 0.01.
    """
    if n > LARGEST:
        raise UsageError(f"n: {n} is outside its domain [2, {LARGEST}]")
    W_p, F = nearly_aligned(n, p_range, angle, seed)
    system = Reduced(W_p, F, tau, alpha_p, eta, sigma2)
    path = system.trajectory(log_times(min(t_end, FADED / eta) if eta else t_end, points), rtol=ERROR)
    if path.t[-1] < t_end and _alive(path)[-1].any():
        path = system.trajectory(log_times(t_end, points), rtol=ERROR)
    t, alignment = path.t, np.where(_alive(path).any(axis=1), path.alignment, np.nan)
    sizes = np.linalg.norm(path.W_p, axis=(1, 2)) * np.linalg.norm(path.F, axis=(1, 2))
    exact = path.commutator_norm > 100 * ERROR * sizes
    with np.errstate(over="ignore"):
        commutator, bound = (
            np.where(exact, one, np.nan) for one in (path.commutator_norm, path.theorem3_bound)
        )
    figure = style.sketch(
        "Do the eigenvectors of predictor and correlation align?",
        f"{_outcome(path)}<br>"
        "Top: each line is an eigenvalue of W<sub>p</sub> or of F = W X W<sup>T</sup>. The alignment is the "
        "mean cosine of u and W<sub>p</sub> u over the eigenvectors u of F,<br>weighted by their "
        "eigenvalues, so collapsed modes do not count. Theorem 3 bounds the norm of the commutator,<br>"
        "which is drawn while it exceeds the solver's error.",
        panels=("eigenvalues of W<sub>p</sub>", "eigenvalues of F", "alignment", "‖[F, W<sub>p</sub>]‖"),
        rows=2,
        height=220,
        gap=0.12,
        row_gap=0.24,
    )
    for one in path.eigenvalues_W_p.T:
        style.line(figure, t[1:], one[1:], "of W<sub>p</sub>", style.BLUE, width=1.5, col=1)
    for one in path.eigenvalues_F.T:
        style.line(figure, t[1:], one[1:], "of F", style.GREEN, width=1.5, col=2)
    style.line(figure, t[1:], alignment[1:], "alignment", style.PURPLE, row=2)
    style.line(figure, t[1:], commutator[1:], "commutator", style.ORANGE, row=2, col=2)
    style.line(figure, t[1:], bound[1:], "Theorem 3's bound", style.INK, dash="dot", row=2, col=2)
    for panel, title in enumerate(("eigenvalue", "eigenvalue", "mean cosine", "Frobenius norm")):
        row, col = panel // 2 + 1, panel % 2 + 1
        style.axes(figure, style.SYMBOLS["t"] if row == 2 else "", title, row=row, col=col)
    figure.update_xaxes(type="log", dtick=1)
    figure.update_yaxes(range=[0, 1.03], row=2, col=1)
    figure.update_yaxes(type="log", exponentformat="power", row=2, col=2)
    return figure


def _alive(path: ReducedTrajectory) -> np.ndarray:
    """Return whether each eigenvalue of F is still above `VANISHED`. (N, n)"""
    system, usual = path.reduced, path.eigenvalues_F[0].max()
    kept = roots(system.eta, system.sigma2, abs(system.tau))[1].item() ** 2 / system.alpha_p
    return path.eigenvalues_F >= VANISHED * (min(usual, kept) if kept > 0 else usual)  # nan: none is kept


def _outcome(path: ReducedTrajectory) -> str:
    """Say how many modes collapse, and how the others align."""
    system, alive = path.reduced, _alive(path)
    end, left, n = path.t[-1], alive[-1].sum(), alive.shape[1]
    most = system.tau**2 / (4 * system.kappa)
    if system.eta > most:
        first, last = path.eigenvalues_F[[0, -1], -1]
        return (
            f"Every mode collapses, because η > τ² / (4 (1 + σ²)) = {most:.4g}. By t = {end:g}, the largest "
            f"eigenvalue of F goes from {first:.2g} to {last:.2g}."
        )
    if not left:
        return f"By t = {end:g}, all {n} modes have collapsed."
    lost = (
        f"{n - left} of {n} modes have"
        if left < n - 1
        else f"1 of {n} modes has"
        if left < n
        else "no mode has"
    )
    first, last = path.alignment[[0, -1]]
    return f"By t = {end:g}, {lost} collapsed, and the alignment goes from {first:.3f} to {last:.3f}."
