"""Validate the arguments of the theory: a `UsageError` of one line names the one outside its domain."""

import math
import operator
from contextlib import suppress
from typing import Any

import numpy as np
import torch
from torch import Tensor

from stopgrad.errors import UsageError

# (lower bound, whether the bound itself is allowed)
POSITIVE = (0.0, False)
NONNEGATIVE = (0.0, True)
REAL = (-math.inf, False)

# Rounding error allowed when a property of a matrix is checked, as a fraction of its largest entry
ROUNDING = 1e-10

DOMAINS: dict[str, tuple[float, bool]] = {
    "alpha_p": POSITIVE,
    "beta": NONNEGATIVE,
    "eta": NONNEGATIVE,
    "eta_p": NONNEGATIVE,
    "sigma2": NONNEGATIVE,
    "s0": NONNEGATIVE,
    "t_end": NONNEGATIVE,
    "p0": REAL,
    "tau": REAL,
    "tau0": REAL,
    "fixed_tau": REAL,
}


def reals(name: str, value: Any, domain: tuple[float, bool] | None = None) -> Tensor:
    """Validate a number or an array of numbers and return it as a float64 tensor.

    Args:
        name: name of the argument for error messages; its domain is ``DOMAINS[name]`` by default.
        value: a number, a (nested) sequence, an array or a tensor; its device is kept.
        domain: (lower bound, whether the bound itself is allowed); every value must also be finite.

    Raises:
        UsageError: naming the argument, the first value outside the domain and its index.

    >>> reals("eta", [0.0, 0.1])
    tensor([0.0000, 0.1000], dtype=torch.float64)
    """
    low, closed = domain or DOMAINS[name]
    try:
        numbers = torch.as_tensor(value, dtype=torch.float64)
    except (TypeError, ValueError, RuntimeError) as error:
        raise UsageError(f"{name}: {value!r} is not a number or an array of numbers") from error
    if numbers.numel() == 0:
        raise UsageError(f"{name}: empty; give at least one number")
    if not all(_inside(end.item(), low, closed) for end in numbers.aminmax()):  # nan if any value is nan
        first = [_inside(one, low, closed) for one in numbers.flatten().tolist()].index(False)
        index = ", ".join(map(str, np.unravel_index(first, numbers.shape)))
        place = f" (at index {index})" if index else ""
        bracket = "[" if closed else "("
        raise UsageError(
            f"{name}: {numbers.flatten()[first].item():g}{place} is outside its domain {bracket}{low:g}, inf)"
        )
    return numbers


def array(name: str, value: Any, domain: tuple[float, bool]) -> np.ndarray:
    """Validate like :func:`reals`, but return a float64 array."""
    is_ready = type(value) is np.ndarray and value.dtype == np.float64 and value.size > 0
    if is_ready and all(_inside(one, *domain) for one in value.ravel().tolist()):
        return np.asarray(value)  # without a tensor, since solvers call this in every step
    return reals(name, value, domain).numpy()


def _inside(value: float, low: float, closed: bool) -> bool:
    return math.isfinite(value) and (value >= low if closed else value > low)


def number(name: str, value: Any, domain: tuple[float, bool] | None = None) -> float:
    """Validate a single number and return it as a float; for the arguments see :func:`reals`."""
    if isinstance(value, float) and _inside(value, *(domain or DOMAINS[name])):
        return float(value)  # without a tensor, since solvers call this in every step
    values = reals(name, value, domain)
    if values.ndim:
        raise UsageError(f"{name}: one number is needed, this has shape {tuple(values.shape)}")
    return values.item()


def several(name: str, value: Any, of: str, most: int) -> list[float]:
    """Return the values as a list if they are 1 to ``most`` numbers in the domain of the quantity ``of``."""
    values = reals(name, value, DOMAINS[of]).reshape(-1).tolist()
    if len(values) > most:
        raise UsageError(f"{name}: {len(values)} values, at most {most} fit into the picture")
    return values


def span(name: str, value: Any) -> tuple[float, float]:
    """Return the value if it is two numbers, the lower one first."""
    values = reals(name, value, REAL).reshape(-1).tolist()
    if len(values) != 2 or values[0] >= values[1]:
        raise UsageError(f"{name}: {values} must be two numbers, the lower one first")
    return values[0], values[1]


def whole(name: str, value: Any, least: int = 1) -> int:
    """Return the value as an int if it is a whole number >= ``least``, of Python, NumPy or torch."""
    with suppress(TypeError):
        if not isinstance(value, bool) and (count := operator.index(value)) >= least:
            return count
    raise UsageError(f"{name}: {value!r} is no whole number >= {least}")


def increasing(times: Any) -> np.ndarray:
    """Validate times that must increase from 0, and return them as an array. (N,)"""
    t = reals("t", times, NONNEGATIVE).reshape(-1).numpy()
    if t[0] != 0 or (np.diff(t) < 0).any():
        raise UsageError("t: must increase from 0")
    return t


def together(**values: Tensor) -> dict[str, Tensor]:
    """Broadcast named tensors to one shape."""
    try:
        return dict(zip(values, torch.broadcast_tensors(*values.values()), strict=True))
    except RuntimeError as error:
        shapes = ", ".join(f"{name} {tuple(value.shape)}" for name, value in values.items() if value.ndim)
        raise UsageError(f"shapes do not broadcast together: {shapes}") from error


def matrix(name: str, value: Any, *, square: bool = False, symmetric: bool = False) -> np.ndarray:
    """Validate a matrix of finite numbers and return it as a float64 array. (rows, columns)"""
    try:
        numbers = np.asarray(value, dtype=np.float64)
    except (TypeError, ValueError) as error:
        raise UsageError(f"{name}: not a matrix of numbers with rows of equal length") from error
    if numbers.ndim != 2 or numbers.size == 0:
        raise UsageError(f"{name}: a matrix is needed, this has shape {numbers.shape}")
    if not np.isfinite(numbers).all():
        row, column = np.argwhere(~np.isfinite(numbers))[0]
        raise UsageError(f"{name}: the entry at ({row}, {column}) is not finite")
    if (square or symmetric) and numbers.shape[0] != numbers.shape[1]:
        raise UsageError(f"{name}: must be square, this has shape {numbers.shape}")
    gap = np.abs(numbers - numbers.T).max() if symmetric else 0.0
    if gap > ROUNDING * np.abs(numbers).max():
        raise UsageError(f"{name}: must be symmetric, it differs from its transpose by up to {gap:g}")
    return numbers


def of_shape(name: str, value: np.ndarray, shape: tuple[int, ...]) -> np.ndarray:
    """Return the matrix if it has the shape that the other matrices need."""
    if value.shape != shape:
        raise UsageError(f"{name}: has shape {value.shape}, the other matrices need {shape}")
    return value


def check_views(X: np.ndarray, X_prime: np.ndarray) -> None:
    """Check that X and X' can be moments of two exchangeable views.

    They must have one shape, and X' and 2 X + X' no negative eigenvalue: these are half the covariances of
    x1 - x2 and x1 + x2.
    """
    of_shape("X_prime", X_prime, X.shape)
    slack = ROUNDING * max(np.abs(X).max(), np.abs(X_prime).max())
    if (low := np.linalg.eigvalsh(X_prime)[0]) < -slack:
        raise UsageError(f"X_prime: has the eigenvalue {low:g}; a covariance, it may have no negative one")
    if (low := np.linalg.eigvalsh(2 * X + X_prime)[0]) < -slack:
        raise UsageError(
            f"X: no two views have it, 2 X + X_prime has the eigenvalue {low:g}, which must be >= 0"
        )
