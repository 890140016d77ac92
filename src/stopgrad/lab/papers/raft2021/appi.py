"""Appendix I of Shi et al. 2020: encoders that do not move under a linear predictor.

Symbols: theta (m, n) is the encoder and W (m, m) the predictor. A (n, n) is the correlation of a view with
itself, and B (n, n) that of two views of an image.
"""

import numpy as np

from stopgrad.lab.ledger.rules import All, Always, HoldsIf
from stopgrad.lab.ledger.schema import Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.theory import raft
from stopgrad.theory.flow import Flow
from stopgrad.theory.linear_algebra import symmetric_part
from stopgrad.theory.nonisotropic import additive_scrambling


def fixed_encoders(m: int = 3, n: int = 4, draws: int = 20, seed: int = 0) -> Result:
    """Appendix I: W theta = theta B A^{-1} has a theta != 0 exactly if W and B A^{-1} share an eigenvalue.

    The views have additive noise. W is random, but shares a chosen number of eigenvalues with B A^{-1}, from
    0 to m.

    Numbers:

    - ``miscounted``: the share of draws in which the number of independent solutions theta differs from the
      number of shared eigenvalues.
    - ``residual``: the largest entry of W theta - theta B A^{-1} for solutions of norm 1.
    - ``left_positive``: the final ||theta|| divided by the initial one, for a linear model on such data under
      gradient flow without weight decay. W starts near I / 2. This is the smallest value over the starts.
    - ``left``: the same, but over starts with W near -I too.
    """
    random = np.random.default_rng(seed)
    wrong: list[bool] = []
    residuals, positive, negative = list[float](), list[float](), list[float]()
    for draw in range(draws):
        base, other = random.standard_normal((2, n, n))
        b, a = additive_scrambling(base @ base.T / n, other @ other.T / n + 0.2 * np.eye(n))
        share = b @ np.linalg.inv(a)
        shared = draw % (m + 1)
        # the eigenvalues of B A^{-1} lie in (0, 1)
        values = np.concatenate([np.linalg.eigvals(share).real[:shared], 1.5 + np.arange(m - shared)])
        turn = random.standard_normal((m, m)) + 2 * np.eye(m)
        w = turn @ np.diag(values) @ np.linalg.inv(turn)
        basis = raft.fixed_encoders(w, b, a)
        wrong.append(len(basis) != shared)
        residuals += [float(np.abs(w @ theta - theta @ share).max()) for theta in basis]
        if draw < 5:
            for found, size in ((positive, 0.5), (negative, -1.0)):
                start = size * np.eye(m) + 0.05 * random.standard_normal((m, m))
                found.append(_left(b, a - b, start, random.standard_normal((m, n))))
    numbers = {
        "miscounted": float(np.mean(wrong)),
        "residual": max(residuals),
        "left_positive": min(positive),
        "left": min(positive + negative),
    }
    return Result(numbers)


def _left(X: np.ndarray, X_prime: np.ndarray, W_p: np.ndarray, direction: np.ndarray) -> float:
    """Return the final ||theta|| divided by the initial one, for a gradient flow from a small theta."""
    theta = 0.2 * direction / np.linalg.norm(direction)
    path = Flow(symmetric_part(X), symmetric_part(X_prime), theta, W_p, eta=0.0, target="same").trajectory(
        [0.0, 60.0]
    )
    return float(path.norm_W[-1] / path.norm_W[0])


EXIST = (Always("all", "miscounted", high=0.0), Always("all", "residual", high=1e-8))

APPI = Experiment(
    id="raft2021-appi",
    section="appendix I",
    title="Fixed points of the encoder for a linear predictor",
    claim="W theta = theta B A^-1 has a solution other than theta = 0 if and only if W and B A^-1 share an "
    "eigenvalue. This is what prevents collapse.",
    function=fixed_encoders,
    rule=HoldsIf(
        "the predictor starts positive; theta = 0 is a fixed point too, and negative starts end there",
        All(*EXIST, Always("all", "left", low=0.1)),
        All(*EXIST, Always("all", "left_positive", low=0.1)),
    ),
)
