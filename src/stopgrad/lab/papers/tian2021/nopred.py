"""Tian et al. 2021, after Theorem 2: without a predictor the encoder vanishes."""

from functools import partial

import numpy as np
from scipy.linalg import expm

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import traces
from stopgrad.lab.papers.tian2021.common import N1, ROUNDING, SIZE, random_flow


def without_predictor(stop_gradient: bool, eta: float, t_end: float = 30.0, seed: int = 0) -> Result:
    """No predictor (W_p = I, W_a = W) and two noisy views: W' = -W (m X' + eta I), so that W -> 0.

    m is 1 with stop-gradient and 2 without. Numbers: ``closed_form_error``, the largest relative distance
    from W(0) exp(-t (m X' + eta I)), and ``left``, ||W(t_end)|| / ||W(0)||.
    """
    flow = random_flow(
        np.random.default_rng(seed), target="same", predictor="none", stop_gradient=stop_gradient, eta=eta
    )
    path = flow.trajectory(np.linspace(0, t_end, 61))
    pull = (1 if stop_gradient else 2) * flow.X_prime + eta * np.eye(N1)
    exact = np.stack([flow.W @ expm(-t * pull) for t in path.t])
    gap = np.linalg.norm(path.W - exact, axis=(1, 2)) / np.linalg.norm(exact, axis=(1, 2))
    size = path.norm_W / path.norm_W[0]
    numbers = {"closed_form_error": float(gap.max()), "left": float(size[-1])}
    return Result(numbers, {"t": path.t.tolist(), "norm_W": size.tolist()})


ARMS = tuple(
    Arm(name + end, {"stop_gradient": stops, "eta": eta})
    for name, stops in (("stop-gradient", True), ("no stop-gradient", False))
    for end, eta in (("", 0.0), (", decay", 0.05))
)
LIMITS = {"closed_form_error": ROUNDING, "left": 1e-3}

NOPRED = Experiment(
    id="tian2021-nopred",
    section="section 2, after Theorem 2; appendix A, Eq. 57",
    title="Without a predictor the encoder vanishes",
    claim="With W_p = I and W_a = W, W' = -W (m X' + eta I), m = 1 with and 2 without stop-gradient, so that "
    "W -> 0 when both views are noisy.",
    function=without_predictor,
    picture=partial(
        traces.lines,
        y={"norm_W": SIZE},
        see="If both views are noisy, W goes to 0. Without stop-gradient, this happens faster.",
        log="y",
    ),
    arms=ARMS,
    rule=All(*(Always(arm.name, name, high=most) for arm in ARMS for name, most in LIMITS.items())),
)
