"""Continue training from pretrained weights: which features are kept, and which are learned.

A feature of the network is a `stopgrad.theory.triplet.WeightTriplet` whose weight w is not near 0 when
training begins. Its target network starts as a copy, w_a(0) = w(0). After that, the target stays fixed
(beta = 0), follows at the rate beta, or is the network itself. In the new photographs, l_s is the variance of
the feature, and l_d is the part of it that two views of a photograph share. docs/theory/continuing.md
compares the targets, and has the final states. They follow from Eqs. 104-106 of Tian et al. 2021.

Shapes: arguments are numbers or arrays, broadcast to one shape, float64. `WeightTriplet` explains l_d, l_s,
alpha_p and eta.
"""

from typing import Any

import torch
from torch import Tensor

from stopgrad.theory.domain import NONNEGATIVE, POSITIVE, reals, together
from stopgrad.theory.fixed_points import roots
from stopgrad.theory.triplet import WeightTriplet


def strength_with_held_target(w_a: Any, l_d: Any, *, l_s: Any = 1.0, alpha_p: Any = 1.0, eta: Any) -> Tensor:
    """Return the final |w| if the target stays fixed at w_a; 0 for a feature that is lost.

    w^2 = (sqrt(alpha_p) w_a l_d - eta) / (alpha_p l_s), or 0 if this is negative. Raises UsageError for an
    argument outside its domain.

    Args:
        w_a: the feature's weight in the target network, >= 0.

    >>> strength_with_held_target([1.0, 0.0], 0.5, eta=0.01)
    tensor([0.7000, 0.0000], dtype=torch.float64)
    """
    w_a, l_d, l_s, alpha_p, eta = _checked(w_a=w_a, l_d=l_d, l_s=l_s, alpha_p=alpha_p, eta=eta)
    return ((alpha_p.sqrt() * w_a * l_d - eta) / (alpha_p * l_s)).clamp(min=0).sqrt()


def strength_with_free_target(l_d: Any, *, l_s: Any = 1.0, alpha_p: Any = 1.0, eta: Any) -> Tensor:
    """Return the final |w| of a feature that is kept, if the target follows; 0 if it must collapse.

    w = p / sqrt(alpha_p), with the larger root p of l_s p^2 - l_d p + eta = 0, for l_d > 0. Raises UsageError
    for an argument outside its domain.

    >>> strength_with_free_target([0.5, 0.1], eta=0.01)
    tensor([0.4791, 0.0000], dtype=torch.float64)
    """
    l_d, l_s, alpha_p, eta = _checked(l_d=l_d, l_s=l_s, alpha_p=alpha_p, eta=eta)
    p = roots(eta / l_d, l_s / l_d - 1, 1.0)[1]
    return torch.where(p.isnan(), 0.0, p / alpha_p.sqrt())


def strength_after(
    t: Any,
    w: Any,
    l_d: Any,
    *,
    beta: Any = None,
    w_p: Any = 0.1,
    l_s: Any = 1.0,
    alpha_p: Any = 1.0,
    eta: Any,
    atol: float | None = None,
) -> Tensor:
    """Return |w| at time t for features with initial weights w, by solving their equations.

    l_d must be above 0. Raises UsageError for an argument outside its domain.

    Args:
        t: the time, learning rate x steps.
        w: the features' initial weights in both the network and its target, > 0.
        beta: rate at which the target follows the network; 0 keeps it fixed. None: the network is its own
            target.
        w_p: the predictor's initial weight.
        atol: an error of a step that does not matter. With it, a few features are solved much faster.

    Examples:
        >>> round(float(strength_after(500.0, w=1.0, l_d=0.5, eta=0.01)), 2)
        0.48
    """
    target = {} if beta is None else {"w_a0": w, "beta": beta}
    modes, pace = WeightTriplet(w_p, w, l_d=l_d, l_s=l_s, alpha_p=alpha_p, eta=eta, **target).as_isotropic()
    end = reals("t", t, NONNEGATIVE) * pace
    return (modes.final(end) if atol is None else modes.final(end, atol=atol, stiff=True)).s.sqrt()


def _checked(**values: Any) -> list[Tensor]:
    """Validate the arguments and return them in order, broadcast to one shape."""
    domains = {"w_a": NONNEGATIVE, "l_d": NONNEGATIVE, "l_s": POSITIVE}
    checked = together(**{name: reals(name, value, domains.get(name)) for name, value in values.items()})
    return list(checked.values())
