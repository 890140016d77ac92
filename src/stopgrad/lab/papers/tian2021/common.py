"""What the exact claims of Tian et al. 2021 share: random matrices, times, and the allowed error.

Symbols: n1 inputs and n2 outputs (n if they are equal), W (n2, n1), W_p and F (n2, n2), X and X' (n1, n1), t
times (N,); p, s and tau of a mode; kappa = 1 + sigma2. All random numbers come from NumPy's default generator
with the ``seed`` of a claim's function.
"""

from typing import Any

import numpy as np

from stopgrad.theory.flow import Flow
from stopgrad.theory.linear_algebra import symmetric_part
from stopgrad.theory.modes import Trajectory

RTOL = 1e-8
"""Relative error allowed in a step of the solutions of Figs. 8 and 9."""

ROUNDING = 1e-8
"""Allowed error of an identity, for solutions with a relative error of 1e-12 per step."""

SIZE = "‖W(t)‖ / ‖W(0)‖"
"""Axis title for the size of the encoder's weights."""

N1, N2 = 4, 3
"""Numbers of inputs and outputs of the random networks."""

SIGMA2 = 0.0009
"""Variance of the noise in Figs. 5 and 7 to 9, where X = I and X' = sigma2 I. The paper has sigma = 0.03."""


def random_flow(random: np.random.Generator, **changes: Any) -> Flow:
    """Return a flow with random initial weights and random data, which are noisy and not isotropic."""
    A, B = random.standard_normal((2, N1, N1))
    X = symmetric_part(A @ A.T / N1 + 0.2 * np.eye(N1))
    X_prime = symmetric_part(B @ B.T / (2 * N1) + 0.2 * np.eye(N1))
    W, W_p = 0.5 * random.standard_normal((N2, N1)), 0.5 * random.standard_normal((N2, N2))
    return Flow(**{"X": X, "X_prime": X_prime, "W": W, "W_p": W_p, "alpha_p": 1.7, "eta": 0.05, **changes})


def arrival(path: Trajectory) -> float:
    """Return the time after which p stays within 5 % of its final value."""
    away = (path.p - path.p[-1]).abs() > 0.05 * path.p[-1]
    return path.t[int(away.nonzero().max()) + 1].item()
