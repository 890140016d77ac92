"""BYOL' without a predictor and with a large beta, for docs/findings/delayed-collapse.md.

    python benchmarks/delayed_collapse.py --write

It reads trials in results/ledger, and prints the verdicts and the tables. `--write` also draws
docs/img/delayed-collapse.svg. Missing trials on digits are run first.
"""

import numpy as np
from numpy.typing import ArrayLike

from findings import completed, options, show, stored, verdict
from stopgrad.lab.ledger.rules import All, Within
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.papers.raft2021.common import ADAM, ALIGNMENT, START
from stopgrad.lab.papers.raft2021.fig5 import AGREE, FIG5
from stopgrad.lab.papers.raft2021.tbl3 import WEIGHTED, WITHOUT

ARMS = {beta: WEIGHTED["BYOL'", "none", beta] for beta in WITHOUT}
LARGE = (10.0, 100.0)


def expected(start: float, beta: float, tau: float, steps: ArrayLike) -> np.ndarray:
    """Return the alignment after some steps, if the network always minimises the loss for its target.

    Let n be the part of z that differs between views, and m that of the target. The loss has the terms
    2 |n|^2 + beta |n - m|^2, so n = m beta / (beta + 2). In each step, m moves towards n by 1 - tau of the
    way. The alignment is 2 |n|^2, and ``start`` is its value before training. This ignores that z has unit
    length, and that the target averages weights and not outputs.
    """
    return start * (beta / (beta + 2)) ** 2 * np.exp(-4 * (1 - tau) * np.asarray(steps) / (beta + 2))


# for CIFAR-10, where the untrained encoder has an alignment of 0.963
PREDICTED = {beta: float(expected(0.963, beta, 0.996, 936)) for beta in LARGE}

FORMULA = Trained(
    id="raft2021-formula",
    section=FIG5.section,
    title="A formula for the alignment of BYOL' without a predictor",
    claim="On CIFAR-10, the formula predicts the final alignment for beta 10 and 100 within a factor of 2.",
    base=ADAM,
    arms=(START, *ARMS.values()),
    rule=All(*(Within(ARMS[b].name, ALIGNMENT, low=a / 2, high=2 * a) for b, a in PREDICTED.items())),
)

FAST_TARGET = Trained(
    id="raft2021-delayed",
    section=FIG5.section,
    title="BYOL' without a predictor, with a faster target",
    claim="With a target that moves 10 times faster, the views of digits agree for beta 10 and 100 too.",
    base=ADAM,
    arms=tuple(
        Arm(ARMS[beta].name, {**ARMS[beta].changes, "target": {"kind": "ema", "tau": 0.9}}) for beta in LARGE
    ),
    rule=All(*(Within(ARMS[beta].name, ALIGNMENT, high=AGREE) for beta in LARGE)),
)


def main() -> None:
    parser = options(__doc__)
    show(parser, "\n".join([verdict(stored(FORMULA)), verdict(completed(FAST_TARGET))]), {})


if __name__ == "__main__":
    main()
