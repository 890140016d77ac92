"""Eqs. 11 to 13 of Tian et al. 2021: from an aligned start every mode develops on its own."""

from functools import partial

import numpy as np

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import traces
from stopgrad.lab.papers.tian2021.common import N1, N2, ROUNDING
from stopgrad.theory.figures import style
from stopgrad.theory.flow import Flow
from stopgrad.theory.linear_algebra import symmetric_part
from stopgrad.theory.modes import Modes
from stopgrad.theory.reduced import Reduced


def decoupled(target: str, t_end: float = 8.0, seed: int = 0) -> Result:
    """Eqs. 11-13: from an aligned start every mode of the matrices develops independently.

    ``target`` is "held", the reduced system of Eqs. 7 with W_a = tau W, or "ema", the flow of Eqs. 2-4 with a
    moving target, whose initial tau differs from mode to mode. Number: ``error``, the largest difference in
    p, s (and tau) between the matrices and the modes.
    """
    random = np.random.default_rng(seed)
    times = np.linspace(0, t_end, 41)
    alpha_p, beta, eta, sigma2 = 1.6, 0.4, 0.05, 0.3
    turn = np.linalg.qr(random.standard_normal((N2, N2)))[0]
    p, s = random.uniform(0.1, 1, N2), random.uniform(0.1, 1, N2)
    tau = np.full(N2, 0.8) if target == "held" else random.uniform(0.2, 1.0, N2)
    W_p, F = (symmetric_part((turn * values) @ turn.T) for values in (p, s))
    if target == "held":
        path = Reduced(W_p, F, 0.8, alpha_p, eta, sigma2).trajectory(times)
        found = {"p": _within(turn, path.W_p, turn), "s": _within(turn, path.F, turn)}
    else:
        side = np.linalg.qr(random.standard_normal((N1, N2)))[0]
        W, W_a = (turn * np.sqrt(s)) @ side.T, (turn * (tau * np.sqrt(s))) @ side.T
        whole = Flow(np.eye(N1), sigma2 * np.eye(N1), W, W_p, W_a, alpha_p, beta, eta, predictor="symmetric")
        course = whole.trajectory(times)
        weight, of_target = (_within(turn, w, side) for w in (course.W, course.W_a))
        found = {"p": _within(turn, course.W_p, turn), "s": weight**2, "tau": of_target / weight}
    gaps = []
    for j in range(N2):
        held = 0.8 if target == "held" else None
        mode = Modes(p[j], s[j], tau[j], alpha_p, beta, eta, sigma2, held).trajectory(times)
        gaps += [np.abs(values[:, j] - getattr(mode, name).numpy()).max() for name, values in found.items()]
    return Result({"error": float(max(gaps))}, {"t": times.tolist(), "p": found["p"].T.tolist()})


def _within(left: np.ndarray, matrices: np.ndarray, right: np.ndarray) -> np.ndarray:
    """Return the diagonals of left^T M right for N matrices M. (N, n2)"""
    return np.diagonal(left.T @ matrices @ right, axis1=1, axis2=2)


DECOUPLED = Experiment(
    id="tian2021-decoupled",
    section="section 3.1, Eqs. 11-13",
    title="Modes develop independently",
    claim="If the data are isotropic and the eigenspaces agree at the start, the matrices develop like "
    "independent modes (p, s, tau). This holds for a fixed tau and for one that changes.",
    function=decoupled,
    picture=partial(
        traces.eigenvalues,
        name="p",
        see="Each line is an eigenvalue of W<sub>p</sub> in the flow of the matrices. The independent modes "
        "give the same lines.",
        titles=(style.SYMBOLS["t"], style.SYMBOLS["p"]),
    ),
    arms=(Arm("tau held", {"target": "held"}), Arm("tau moving", {"target": "ema"})),
    rule=All(Always("tau held", "error", high=ROUNDING), Always("tau moving", "error", high=ROUNDING)),
)
