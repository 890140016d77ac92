"""Eq. 107 of Tian et al. 2021: the energy that one mode descends while the target stands still."""

import numpy as np
import torch

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.theory.triplet import WeightTriplet, energy, slopes

L_D, L_S, W_A = 0.5, 1.0, 1.0
"""As in the left panel of Fig. 10."""


def descent(alpha_p: float = 1.0, starts: int = 16, t_end: float = 100.0, seed: int = 0) -> Result:
    """Eq. 107: E = l_s / 2 (w_a l_d / l_s - w_p w)^2 for a fixed target w_a, from random starts (w_p, w).

    Numbers:

    - ``gradient_error``: largest distance of (w_p', w') from minus the gradient of E, over the largest slope.
    - ``rescaled_error``: the same for the gradient by (w_p / sqrt(alpha_p), w).
    - ``saddle``: the product of the eigenvalues of E's second derivatives at the origin, over (w_a l_d)^2; -1
      is a saddle that leaves as fast as it attracts.
    - ``rise``: the largest increase of E between two times, over its initial value.
    - ``left``: the largest final value of E over the initial one.
    """
    random = np.random.default_rng(seed)
    points = torch.from_numpy(random.uniform(-1.5, 1.5, (starts, 2))).requires_grad_()
    (up,) = torch.autograd.grad(energy(points[:, 0], points[:, 1], W_A, l_d=L_D, l_s=L_S).sum(), points)
    w_p, w = points.detach().numpy().T
    found = np.stack(slopes(w_p, w, W_A, l_d=L_D, l_s=L_S, alpha_p=alpha_p)[:2], axis=1)
    bend = torch.autograd.functional.hessian(
        lambda at: energy(at[0], at[1], W_A, l_d=L_D, l_s=L_S), torch.zeros(2, dtype=torch.float64)
    )
    courses = [_energies(*start, alpha_p, t_end) for start in zip(w_p, w, strict=True)]
    return Result(
        {
            "gradient_error": _apart(found, -up.numpy()),
            "rescaled_error": _apart(found, -up.numpy() * [alpha_p, 1.0]),
            "saddle": float(torch.det(bend)) / (W_A * L_D) ** 2,
            "rise": max(float(np.diff(course).max() / course[0]) for course in courses),
            "left": max(float(course[-1] / course[0]) for course in courses),
        }
    )


def _energies(w_p: float, w: float, alpha_p: float, t_end: float) -> np.ndarray:
    """Return E over time, with a target that does not move. (T,)"""
    mode = WeightTriplet(w_p0=w_p, w0=w, w_a0=W_A, l_d=L_D, l_s=L_S, alpha_p=alpha_p, beta=0.0)
    path = mode.trajectory(np.linspace(0, t_end, 200))
    return np.asarray(energy(path.w_p, path.w, path.w_a, l_d=L_D, l_s=L_S))


def _apart(found: np.ndarray, expected: np.ndarray) -> float:
    return float(np.abs(found - expected).max() / np.abs(expected).max())


ARMS = {"alpha_p 1": 1.0, "alpha_p 3": 3.0}

EQ107 = Experiment(
    id="tian2021-eq107",
    section="appendix D.4, Eq. 107",
    title="The energy of one mode with a fixed target",
    claim="With a fixed target, predictor and encoder of a mode lower E = l_s / 2 (w_a l_d / l_s - w_p w)^2. "
    "For alpha_p = 1 they follow its plain gradient. The origin is a saddle point, and E falls to 0 from "
    "almost every start.",
    function=descent,
    arms=tuple(Arm(name, {"alpha_p": alpha_p}) for name, alpha_p in ARMS.items()),
    rule=All(
        Always("alpha_p 1", "gradient_error", high=1e-10),
        Always("alpha_p 3", "rescaled_error", high=1e-10),
        *(Always(arm, "saddle", low=-1 - 1e-9, high=-1 + 1e-9) for arm in ARMS),
        *(Always(arm, "rise", high=1e-10) for arm in ARMS),
        *(Always(arm, "left", high=1e-6) for arm in ARMS),
    ),
)
