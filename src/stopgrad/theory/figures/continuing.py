"""How the features of pretrained weights change when training continues."""

from functools import partial

import numpy as np

from stopgrad.theory.continuing import strength_after
from stopgrad.theory.domain import POSITIVE, number
from stopgrad.theory.figures import style

ABSENT = 0.1
"""Initial strength of a feature that the pretrained weights hardly have."""
FADED = 1e-6
"""A smaller strength is shown as 0."""


def continuing(
    strength: float = 1.0,
    alpha_p: float = 1.0,
    beta: float = 0.01,
    eta: float = 0.02,
    t_end: float = 200.0,
    points: int = 61,
) -> style.Sketch:
    """Plot the strength of features at ``t_end`` against what two views share of them, for three targets.

    Args:
        strength: initial weight of the features that the pretrained weights have, > 0.
    """
    strength, shared = number("strength", strength, POSITIVE), np.linspace(0.01, 1, points)
    targets = {
        "fixed target": style.BLUE,
        f"target follows, β = {beta:g}": style.GREEN,
        "no separate target": style.ORANGE,
    }
    # all targets, starts and points are solved together
    starts, rates = np.array([[strength], [ABSENT]]), np.array([0.0, beta])[:, None, None]
    solved = partial(strength_after, t_end, starts, shared, alpha_p=alpha_p, eta=eta, atol=FADED / 10_000)
    after = [strengths * (strengths >= FADED) for strengths in (*solved(beta=rates), solved())]
    kept, learned = (
        ", ".join(f"{float(strengths[row, column]):.2g}" for strengths in after)
        for row, column in ((0, points // 5), (1, -1))
    )
    figure = style.sketch(
        "Training from pretrained weights: what is kept, and what is learned",
        f"For a fixed target, one that follows, and none: a pretrained feature that the views hardly share "
        f"(λ<sub>d</sub> = {shared[points // 5]:.2g}) goes from {strength:g} to {kept}.<br>A new feature "
        f"that they share fully goes from {ABSENT:g} to {learned}.",
        panels=("a feature of the pretrained weights", "a new feature"),
        height=360,
        gap=0.12,
    )
    top = 1.05 * max(strength, ABSENT, *(float(strengths.max()) for strengths in after))
    for col, start in enumerate((strength, ABSENT), start=1):
        style.line(
            figure, [0.0, 1.0], [start, start], "at the start", style.GREY, col=col, dash="dot", width=1.5
        )
        for (name, colour), strengths in zip(targets.items(), after, strict=True):
            style.line(figure, shared, strengths[col - 1].numpy(), name, colour, col=col)
        style.axes(
            figure, "λ<sub>d</sub>, the part that two views share", "strength w at t" if col == 1 else "",
            col=col, x_range=(0, 1), y_range=(0, top),
        )  # fmt: skip
    return figure
