"""The fixed points and the planes of one triplet of weights (Tian et al. 2021, appendix D)."""

from typing import Any, NamedTuple

import numpy as np

from stopgrad._compat.calls import Function
from stopgrad._compat.warning import deprecated
from stopgrad.errors import UsageError
from stopgrad.theory import triplet
from stopgrad.theory.domain import POSITIVE, reals
from stopgrad.theory.fixed_points import roots
from stopgrad.theory.triplet import _domain, slopes


class Stability(triplet.Stability):
    """The stability of a point, with the point's coordinates as attributes."""

    point: dict[str, float]

    def __getattr__(self, name: str) -> float:
        if name not in ("w_p", "w", "w_a"):
            raise AttributeError(f"'Stability' object has no attribute '{name}'")
        deprecated(f"triplet_stability(...).{name}")
        return self.point[name]


def with_point(new: Function, w_p: float, w: float, w_a: float, **numbers: Any) -> Stability:
    """Let the result of `triplet_stability` remember its point."""
    found = Stability(*new(w_p, w, w_a, **numbers))
    found.point = {"w_p": w_p, "w": w, "w_a": w_a}
    return found


class TripletPoint(NamedTuple):
    """A fixed point of (w_p, w, w_a).

    ``stable``: whether what starts near it stays near it; ``eigenvalues``: of the Jacobian there, in
    descending order of their real parts.
    """

    w_p: float
    w: float
    w_a: float
    stable: bool
    eigenvalues: tuple[complex, ...]


def triplet_fixed_points(
    *, l_d: float, l_s: float, alpha_p: float, beta: float, eta: float
) -> list[TripletPoint]:
    """All fixed points for eta > 0: the origin, and w_p = p+-, w = w_a = +- w_p / sqrt(alpha_p).

    p+- are the roots of l_s p^2 - l_d p + eta = 0; there are none for eta > l_d^2 / (4 l_s), where everything
    collapses.

    Raises:
        UsageError: if an argument is outside its domain; for eta = 0 see :func:`triplet_stability`.
    """
    numbers = _single(l_d=l_d, l_s=l_s, alpha_p=alpha_p, beta=beta, eta=eta)
    if numbers["eta"] == 0:
        raise UsageError("eta: 0 gives whole lines of fixed points; needs eta > 0")
    near, far = (root.item() for root in roots(eta / l_d, l_s / l_d - 1, 1.0))
    points = [(0.0, 0.0)]
    points += [(p, sign * p / alpha_p**0.5) for p in sorted({near, far}) if p == p for sign in (1, -1)]
    found = [(w_p, w, triplet.triplet_stability(w_p, w, w, **numbers)) for w_p, w in points]
    return [
        TripletPoint(w_p, w, w, stable, tuple(map(complex, values))) for w_p, w, (stable, values) in found
    ]


class Plane(NamedTuple):
    """One panel of Figure 10 of tian2021: a flow in a plane.

    Attributes:
        axes: names of the horizontal and the vertical coordinate.
        x, y: the grid, (N,) each.
        dx, dy: direction of the flow, of unit length (0 where nothing moves), [i, j] at y[i] and x[j]. (N, N)
        curves: named curves of shape (2, K), x over y.
        points: fixed points x, y and whether they are stable.
    """

    axes: tuple[str, str]
    x: np.ndarray
    y: np.ndarray
    dx: np.ndarray
    dy: np.ndarray
    curves: dict[str, np.ndarray]
    points: tuple[tuple[float, float, bool], ...]


def tian2021_fig10(
    l_d: float = 0.5, l_s: float = 1.0, alpha_p: float = 1.0, beta: float = 1.0, points: int = 21
) -> tuple[Plane, Plane, Plane]:
    """The three panels of Figure 10 of tian2021, at its parameters by default; the plotted range is ours.

    Left: w and w_p with the target held at w_a = 1; all but the starts on w_p = -sqrt(alpha_p) w leave the
    origin. Middle: w and w_a on the invariant w_p = sqrt(alpha_p) w; the origin repels w > 0 and attracts
    w < 0. Right: w and w_a without a predictor, w_p = 1; everything collapses.

    Args:
        l_d, l_s: eigenvalues of Sigma_d and Sigma_s, 0 < l_d < l_s.
        alpha_p, beta: see :class:`Triplet`; beta > 0.
        points: grid points along an axis.

    Raises:
        UsageError: if an argument is outside its domain.
    """
    numbers = _single(l_d=l_d, l_s=l_s, alpha_p=alpha_p, beta=beta, eta=0.0)
    ratio, root = l_d / l_s, alpha_p**0.5
    wide, narrow = np.linspace(-2, 2, points), np.linspace(-1, 1, points)
    branch = np.geomspace(ratio / 2, 2, 100)
    hyperbola = np.stack([branch, ratio / branch])

    w, w_p = np.meshgrid(wide, wide)
    change = slopes(w_p, w, 1.0, **numbers)
    left = Plane(
        ("w", "w_p"), wide, wide, *_unit(change[1], change[0]),
        {"w_p w = w_a l_d / l_s": np.concatenate([-hyperbola[:, ::-1], [[np.nan]] * 2, hyperbola], axis=1)},
        ((0.0, 0.0, False),),
    )  # fmt: skip

    w, w_a = np.meshgrid(narrow, narrow)
    change = slopes(root * w, w, w_a, **numbers)
    fine = np.linspace(-1, 1, 200)
    rest = ratio / root
    middle = Plane(
        ("w", "w_a"), narrow, narrow, *_unit(change[1], change[2]),
        {"w_a' = 0": np.stack([fine, fine]), "w' = 0": np.stack([fine, fine**2 * root / ratio])},
        ((0.0, 0.0, False), (rest, rest, True)),
    )  # fmt: skip

    change = slopes(1.0, w, w_a, **numbers)
    right = Plane(
        ("w", "w_a"), narrow, narrow, *_unit(change[1], change[2]),
        {"w_a' = 0": np.stack([fine, fine]), "w' = 0": np.stack([fine, fine / ratio])},
        ((0.0, 0.0, True),),
    )  # fmt: skip
    return left, middle, right


def _unit(dx: np.ndarray, dy: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    length = np.hypot(dx, dy)
    length = np.where(length > 0, length, 1.0)
    return dx / length, dy / length


def _single(**values: float) -> dict[str, float]:
    """The same of single numbers, for fixed points: l_d > 0 and beta > 0."""
    for name in ("l_d", "beta"):
        reals(name, values[name], POSITIVE)
    return {name: value.item() for name, value in _domain(**values).items()}
