"""Describe in words the regime that follows from a mode's hyper-parameters.

The regime depends on one number, r = eta (1 + sigma2) / tau^2 (tian2021, section 3.2 and Fig. 4). For a
target that follows the network, tau is its final value 1.

    unavoidable     r > 1/4          only the trivial fixed point exists, so every start collapses
    window          1/9 < r <= 1/4   a feature can be kept, and k > 0 on the whole parabola
    turning-away    0 < r <= 1/9     a feature can be kept, but k <= 0 for p in an interval between p- and p+
    no-decay        r = 0            whole lines are fixed points, and the start is never forgotten

While k > 0, the eigenspaces of predictor and data align (:func:`stopgrad.theory.modes.alignment`). On the
parabola alpha_p s = p^2, k = 3 (1 + sigma2) p^2 / 2 - tau p + 3 eta / 2. Its minimum is at p = tau / (3 (1 +
sigma2)). It does not depend on alpha_p, so the regime does not either.
"""

from typing import Literal

from stopgrad.errors import UsageError
from stopgrad.theory.basins import collapses
from stopgrad.theory.fixed_points import roots
from stopgrad.theory.modes import Modes

Name = Literal["unavoidable", "window", "turning-away", "no-decay", "frozen-target"]

# Limits of r: up to the first, k <= 0 somewhere on the parabola; above the second, every start collapses
WINDOW = (1 / 9, 1 / 4)


def regime(mode: Modes) -> tuple[Name, str]:
    """Return the regime of ONE mode: its name, and a sentence with the inequality that decides it.

    The name is "frozen-target" if the target never follows the network. Raises UsageError for several modes.

    >>> regime(Modes(p0=0.3, s0=0.09, eta=0.2, sigma2=0.5, fixed_tau=1.0))[1]
    'Collapse is unavoidable: η = 0.2 > τ² / (4 (1 + σ²)) = 0.1667.'
    """
    eta, kappa, tau = _numbers(mode)
    if not mode.held and mode.beta.item() == 0:
        return "frozen-target", "The target never moves (β = 0): it keeps its weights from the start."
    if eta == 0:
        return "no-decay", "No weight decay: whole lines are fixed points, and the start is never forgotten."
    low, most = (share * tau**2 / kappa for share in WINDOW)
    if eta > most:
        return "unavoidable", f"Collapse is unavoidable: η = {eta:.4g} > τ² / (4 (1 + σ²)) = {most:.4g}."
    if eta > low:
        return "window", (
            f"Alignment window: τ² / (9 (1 + σ²)) = {low:.4g} < η = {eta:.4g} ≤ τ² / (4 (1 + σ²)) = "
            f"{most:.4g}. A feature can be kept, and everywhere on the parabola the eigenvectors align."
        )
    root = (tau**2 - 9 * eta * kappa) ** 0.5
    from_, to = sorted((tau + sign * root) / (3 * kappa) for sign in (-1, 1))
    return "turning-away", (
        f"A feature can be kept, but η = {eta:.4g} ≤ τ² / (9 (1 + σ²)) = {low:.4g}: on the parabola the "
        f"eigenvectors can turn away from each other for p from {from_:.3g} to {to:.3g}."
    )


def fate(mode: Modes) -> str:
    """Say where the start of ONE mode ends. This takes seconds if tau is not fixed and eta is small.

    Raises UsageError for several modes.

    Examples:
        >>> fate(Modes(p0=0.5, s0=0.25, eta=0.09, sigma2=0.0, fixed_tau=1.0))
        'This start keeps a feature: p goes to 0.9, s to 0.81.'
    """
    eta, kappa, tau = _numbers(mode)
    if bool(collapses(mode)):
        return "This start collapses: s goes to 0."
    if not mode.held and mode.beta.item() == 0:
        return "This start does not collapse."
    if eta == 0:
        return f"This start keeps a feature: p goes to τ / (1 + σ²) = {tau / kappa:.4g}."
    far = roots(eta, kappa - 1, tau)[1].item()
    return f"This start keeps a feature: p goes to {far:.4g}, s to {far**2 / mode.alpha_p.item():.4g}."


def _numbers(mode: Modes) -> tuple[float, float, float]:
    """Return eta, 1 + sigma2 and the final value of tau."""
    if mode.p0.numel() != 1:
        raise UsageError(f"regime: needs one mode, but got {mode.p0.numel()}")
    return mode.eta.item(), mode.kappa.item(), mode.fixed_tau.item() if mode.held else 1.0
