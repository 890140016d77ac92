"""Fixed points of a mode with fixed tau (tian2021, section 3.2 and Fig. 4), see docs/theory/modes.md.

With eta > 0 they lie on the parabola alpha_p s = p^2, at p = 0 and at the two :func:`roots`. With eta = 0
there are whole lines of them, s = 0 and p = tau / (1 + sigma2). The functions then give the two points on the
parabola.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
import torch
from torch import Tensor

from stopgrad.theory.domain import number, reals


@dataclass(frozen=True)
class FixedPoint:
    """A fixed point of (p, s).

    Attributes:
        p, s: coordinates of the point.
        stable: whether solutions that start near the point stay near it.
        eigenvalues: eigenvalues of the Jacobian at the point, in increasing order.
    """

    p: float
    s: float
    stable: bool
    eigenvalues: tuple[float, float]


def roots(eta: Any, sigma2: Any, tau: Any) -> tuple[Tensor, Tensor]:
    """Return p- and p+, the roots of (1 + sigma2) p^2 - tau p + eta = 0, the one nearer to 0 first.

    They are nan if they do not exist. Arguments broadcast.

    Examples:
        >>> [round(float(p), 2) for p in roots(eta=0.09, sigma2=0.0, tau=1.0)]
        [0.1, 0.9]
    """
    eta, tau = torch.as_tensor(eta, dtype=torch.float64), torch.as_tensor(tau, dtype=torch.float64)
    kappa = 1 + torch.as_tensor(sigma2, dtype=torch.float64)
    # the product of the roots is eta / kappa, so the far root gives the near one without cancellation
    far = (tau + torch.copysign((tau**2 - 4 * eta * kappa).sqrt(), tau)) / (2 * kappa)
    near = torch.where(far == 0, 0.0, eta / (kappa * far))
    return near, far


def jacobian(p: float, s: float, alpha_p: float, eta: float, sigma2: float, tau: float) -> np.ndarray:
    """Derivatives of (p', s') by (p, s) with fixed tau. (2, 2)

    Examples:
        >>> jacobian(p=0.0, s=0.0, alpha_p=1.0, eta=0.1, sigma2=0.0, tau=1.0).tolist()
        [[-0.1, 1.0], [0.0, -0.2]]
    """
    kappa = 1 + sigma2
    return np.array([
        [-alpha_p * s * kappa - eta, alpha_p * (tau - kappa * p)],
        [2 * s * (tau - 2 * kappa * p), 2 * p * (tau - kappa * p) - 2 * eta],
    ])  # fmt: skip


def fixed_points(alpha_p: float, eta: float, sigma2: float, tau: float) -> list[FixedPoint]:
    """Return all fixed points in order of |p|; with eta = 0 only those on the parabola alpha_p s = p^2.

    Raises UsageError for an argument outside its domain.

    Examples:
        >>> points = fixed_points(alpha_p=1.0, eta=0.09, sigma2=0.0, tau=1.0)
        >>> [(round(point.p, 2), point.stable) for point in points]
        [(0.0, True), (0.1, False), (0.9, True)]
    """
    alpha_p, eta = number("alpha_p", alpha_p), number("eta", eta)
    sigma2, tau = number("sigma2", sigma2), number("tau", tau)
    near, far = (root.item() for root in roots(eta, sigma2, tau))
    found = [0.0] + [p for p in sorted({near, far}, key=abs) if p == p and p != 0]
    return [_point(p, far, alpha_p, eta, sigma2, tau) for p in found]


def collapse_unavoidable(eta: Any, sigma2: Any, tau: Any) -> Tensor:
    """Whether the trivial fixed point is the only one: eta > tau^2 / (4 (1 + sigma2)).

    Examples:
        >>> bool(collapse_unavoidable(eta=0.3, sigma2=0.0, tau=1.0))
        True
    """
    eta, sigma2, tau = reals("eta", eta), reals("sigma2", sigma2), reals("tau", tau)
    return 4 * eta * (1 + sigma2) > tau**2


def _point(p: float, far: float, alpha_p: float, eta: float, sigma2: float, tau: float) -> FixedPoint:
    s = p * p / alpha_p
    first, second = np.sort(np.linalg.eigvals(jacobian(p, s, alpha_p, eta, sigma2, tau)).real).tolist()
    # The double root p- = p+ attracts from one side only. With eta = 0 the origin repels along the parabola,
    # though its Jacobian is 0; p+ lies on a line of fixed points that attracts.
    double = 4 * eta * (1 + sigma2) == tau**2
    stable = eta > 0 if p == 0 else p == far and not double
    return FixedPoint(p, s, stable, (first, second))
