"""Fig. 5 of Halvagal et al. 2023: ten neurons with ReLU learn like linear ones."""

from typing import Any

import numpy as np

from stopgrad.lab.ledger.rules import All, Always, DecisionRule, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.halvagal2023.common import EIGENVALUE, TIME
from stopgrad.theory.domain import whole
from stopgrad.theory.figures import style
from stopgrad.theory.representation import Activation, Correlation, Loss, Siamese, Variant, WeightTrajectory

STEPS, BATCH, SEED = 750, 200, 2


def descend(
    loss: Loss,
    variant: Variant,
    activation: Activation = "relu",
    correlation: Correlation = "weights",
    *,
    steps: int = STEPS,
    batch: int = BATCH,
    seed: int = SEED,
) -> WeightTrajectory:
    """Train ten neurons on 15 inputs by gradient descent. Time ends at 15, as in the figure.

    The initial weights have variance 1/15; the published value is not known.
    """
    w0 = np.random.default_rng(seed).standard_normal((10, 15)) / 15**0.5
    options: dict[str, Any] = {"activation": activation, "correlation": correlation, "seed": seed}
    return Siamese(loss, variant).descend(w0, steps, 15 / steps, batch, every=10, **options)


def figure5(
    loss: Loss,
    variant: Variant = "plain",
    correlation: Correlation = "weights",
    steps: int = STEPS,
    seed: int = SEED,
) -> Result:
    """Fig. 5: ReLU neurons against linear ones, by gradient descent from one start, see `descend`.

    Numbers: ``alike``, the cosine between the changes of the ordered eigenvalues of both networks; ``pace``,
    the length of the ReLU network's change over that of the linear one; ``moved``, the largest change of an
    eigenvalue of the ReLU network over its largest initial eigenvalue.
    """
    both: tuple[Activation, Activation] = ("relu", "linear")
    relu, linear = (descend(loss, variant, name, correlation, steps=steps, seed=seed) for name in both)
    change, reference = relu.s[-1] - relu.s[0], linear.s[-1] - linear.s[0]
    lengths = np.linalg.norm(change), np.linalg.norm(reference)
    numbers = {
        "alike": float(change @ reference / (lengths[0] * lengths[1])),
        "pace": float(lengths[0] / lengths[1]),
        "moved": float(np.abs(change).max() / relu.s[0].max()),
    }
    return Result(numbers)


PANELS: dict[str, tuple[Loss, Variant]] = {
    "Euclidean, plain": ("euclidean", "plain"),
    "Euclidean, no stop-gradient": ("euclidean", "no-stop-gradient"),
    "Euclidean, no predictor": ("euclidean", "no-predictor"),
    "Euclidean, IsoLoss": ("euclidean", "isoloss"),
    "cosine, plain": ("cosine", "plain"),
    "cosine, no stop-gradient": ("cosine", "no-stop-gradient"),
    "cosine, no predictor": ("cosine", "no-predictor"),
    "cosine, IsoLoss": ("cosine", "isoloss"),
}


def figure(steps: int = STEPS, batch: int = BATCH, seed: int = SEED) -> style.Sketch:
    """Plot the eigenvalues of ten ReLU neurons for both losses, and for each variant.

    Args:
        steps: number of steps, at least 300, since fewer are too long for the descent to be stable.
        batch: pairs of views in a step.
    """
    steps = whole("steps", steps, 300)
    figure = style.sketch(
        "Ten ReLU neurons learn as linear ones do",
        "Each line is an eigenvalue of W W<sup>T</sup> during gradient descent on noisy Gaussian views. They "
        "come closer with the plain loss and with IsoLoss.<br>Without stop-gradient, they fall (Euclidean) "
        "or move apart (cosine). Without a predictor, they hardly change.",
        panels=list(PANELS),
        rows=2,
        height=250,
        gap=0.045,
        row_gap=0.16,
    )
    for i, (loss, variant) in enumerate(PANELS.values()):
        row, col = i // 4 + 1, i % 4 + 1
        course = descend(loss, variant, steps=steps, batch=batch, seed=seed)
        for values in course.s.T[1:-1]:
            style.line(figure, course.t, values, "between", style.GREY, width=1, row=row, col=col)
        for name, colour, values in (
            ("smallest", style.ORANGE, course.s[:, 0]), ("largest", style.BLUE, course.s[:, -1]),
        ):  # fmt: skip
            style.line(figure, course.t, values, name, colour, row=row, col=col)
        style.axes(figure, TIME if row == 2 else "", EIGENVALUE if col == 1 else "", row=row, col=col)
    figure.update_yaxes(rangemode="tozero")
    return figure


OWN = tuple(f"{loss}, plain, W_p from the representation" for loss in ("Euclidean", "cosine"))
STILL = tuple(name for name, (_, variant) in PANELS.items() if variant == "no-predictor")
MOVING = tuple(name for name in PANELS if name not in STILL)


def _as_linear(*arms: str) -> tuple[DecisionRule, ...]:
    """Return rules: with ReLU, eigenvalues change in the same direction as without, at a similar speed."""
    alike = (Always(arm, "alike", low=0.8) for arm in arms)
    return (*alike, *(Always(arm, "pace", low=0.25, high=4) for arm in arms))


FIG5 = Experiment(
    id="halvagal2023-fig5",
    section="appendix A, Fig. 5",
    title="Ten neurons with ReLU",
    claim="With ReLU on the representation eigenvalues learn as in the linear network, under both losses, "
    "without stop-gradient or predictor, and with IsoLoss.",
    function=figure5,
    figure=figure,
    arms=(
        *(Arm(name, {"loss": loss, "variant": variant}) for name, (loss, variant) in PANELS.items()),
        Arm(OWN[0], {"loss": "euclidean", "correlation": "representation"}),
        Arm(OWN[1], {"loss": "cosine", "correlation": "representation"}),
    ),
    rule=HoldsIf(
        "the predictor is set from W W^T, as in the published code, and the loss is not the cosine IsoLoss, "
        "under which ReLU neurons' eigenvalues grow",
        All(*_as_linear(*MOVING, *OWN), *(Always(arm, "moved", high=0.05) for arm in STILL)),
        All(
            *_as_linear(*(arm for arm in MOVING if arm != "cosine, IsoLoss")),
            *(Always(arm, "moved", high=0.05) for arm in STILL),
        ),
    ),
    cost_minutes=0.2,
)
