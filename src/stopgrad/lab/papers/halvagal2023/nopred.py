"""Appendix C.3 of Halvagal et al. 2023: what happens without a predictor."""

from functools import partial

import numpy as np

from stopgrad.lab.ledger.rules import All, Always, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import traces
from stopgrad.lab.papers.halvagal2023.common import ROUNDING, TIME, M, N, apart, rates, views


def without_predictor(q: float, k: float = 0.01, steps: int = 500, lr: float = 0.05, seed: int = 0) -> Result:
    """Appendix C.3: gradient descent of a linear network under the Euclidean loss with W_p = I.

    Numbers: ``left``, the final ||W|| over the initial one; ``moved``, the largest change of an entry of W
    over its largest initial entry; ``closed_form_error``, the distance of W from W(0) (1 - lr q)^steps.
    """
    random = np.random.default_rng(seed)
    x1, x2 = views(random, q, k)
    start = random.standard_normal((M, N)) / N**0.5
    w, path = start.copy(), [1.0]
    for _ in range(steps):
        w += lr * rates(w, np.ones(M), x1, x2, "euclidean", "no-predictor")
        path.append(float(np.linalg.norm(w) / np.linalg.norm(start)))
    numbers = {
        "left": path[-1],
        "moved": apart(w, start),
        "closed_form_error": apart(w, start * (1 - lr * q) ** steps),
    }
    return Result(numbers, {"t": (lr * np.arange(steps + 1)).tolist(), "norm_W": path})


NOPRED = Experiment(
    id="halvagal2023-nopred",
    section="appendix C.3",
    title="Without a predictor under the Euclidean loss",
    claim="With W_p = I, a linear network does not learn: on average, its weights do not change.",
    function=without_predictor,
    picture=partial(
        traces.lines,
        y={"norm_W": "‖W(t)‖ / ‖W(0)‖"},
        see="If the view with the gradient has no noise, W does not change. With noise, W decays.",
        x=("t", TIME),
    ),
    arms=(Arm("clean query", {"q": 0.0, "k": 0.2}), Arm("both views noisy", {"q": 0.2, "k": 0.2})),
    rule=HoldsIf(
        "the view that the gradient passes through is clean; noise of variance q on it makes W decay at the "
        "rate q",
        All(
            Always("clean query", "moved", high=ROUNDING),
            Always("both views noisy", "moved", high=ROUNDING),
        ),
        All(
            Always("clean query", "moved", high=ROUNDING),
            Always("both views noisy", "closed_form_error", high=ROUNDING),
            Always("both views noisy", "left", high=0.05),
        ),
    ),
)
