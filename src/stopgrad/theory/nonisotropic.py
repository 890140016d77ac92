"""Data and views that are not isotropic (tian2021, appendix D).

Sigma_s = E[x1 x1^T] is the correlation of one view, and Sigma_d = E[x1 x2^T] is the correlation between two
views of an image. Fixed points without weight decay satisfy W_a = W and W_p W = W Sigma_d Sigma_s^{-1}.
docs/theory/nonisotropic.md explains them, says which are stable, and lists errors in the paper.

Shapes: n1 inputs, n2 outputs; W (n2, n1), W_p (n2, n2), Sigma (n1, n1). All float64.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import scipy.linalg

from stopgrad.errors import UsageError
from stopgrad.theory.domain import ROUNDING, matrix, number, of_shape


def additive_scrambling(sigma_x: Any, sigma_n: Any) -> tuple[np.ndarray, np.ndarray]:
    """Return the correlations of views x + noise: Sigma_d = Sigma_x, Sigma_s = Sigma_x + Sigma_n.

    Raises UsageError for matrices that are not symmetric, positive semidefinite and of one shape.

    Args:
        sigma_x: correlation of the data, symmetric. (n1, n1)
        sigma_n: covariance of the noise, symmetric. (n1, n1)

    Examples:
        >>> sigma_d, sigma_s = additive_scrambling(np.diag([3.0, 1.0]), np.eye(2))
        >>> sigma_s.tolist()
        [[4.0, 0.0], [0.0, 2.0]]
    """
    data, noise = _correlation("sigma_x", sigma_x), _correlation("sigma_n", sigma_n)
    return data, data + of_shape("sigma_n", noise, data.shape)


def multiplicative_scrambling(sigma_x: Any, u: Any) -> tuple[np.ndarray, np.ndarray]:
    """Return the correlations of views A x with A = P_c + U B U^T and P_c = I - U U^T.

    The entries of B are standard normal. Then Sigma_d = P_c Sigma_x P_c and Sigma_s = Sigma_d +
    tr(U^T Sigma_x U) U U^T, so Sigma_d Sigma_s^{-1} = P_c if Sigma_s is invertible. All directions that are
    not scrambled are learned, whatever their variance. Raises UsageError if sigma_x is not positive
    semidefinite, or the columns of u are not orthonormal.

    Args:
        sigma_x: correlation of the data, symmetric. (n1, n1)
        u: orthonormal columns that span the scrambled subspace. (n1, k)

    Examples:
        >>> sigma_d, sigma_s = multiplicative_scrambling(np.diag([3.0, 1.0]), u=[[1.0], [0.0]])
        >>> sigma_d.tolist()  # the views share only the second direction
        [[0.0, 0.0], [0.0, 1.0]]
    """
    data, u = _correlation("sigma_x", sigma_x), matrix("u", u)
    if len(u) != len(data):
        raise UsageError(f"u: has {len(u)} rows, sigma_x has {len(data)}")
    if np.abs(u.T @ u - np.eye(u.shape[1])).max() > ROUNDING:
        raise UsageError("u: its columns must be orthonormal")
    kept = np.eye(len(data)) - u @ u.T
    sigma_d = kept @ data @ kept
    return sigma_d, sigma_d + np.trace(u.T @ data @ u) * u @ u.T


def learnable_modes(sigma_d: Any, sigma_s: Any) -> tuple[np.ndarray, np.ndarray]:
    """Return eigenvalues and left eigenvectors of Sigma_d Sigma_s^{-1}.

    Raises UsageError if Sigma_s is singular, or a matrix does not have the properties below.

    Args:
        sigma_d: correlation of two views, symmetric. (n1, n1)
        sigma_s: correlation of one view, symmetric positive definite. (n1, n1)

    Returns:
        The eigenvalues rho in descending order (n1,); they are in [0, 1] if the matrices are statistics of
        real views. The eigenvectors v in the rows of a matrix (n1, n1), with v^T Sigma_s v = 1. Without a
        predictor (W_p = I) only the modes with rho = 1 do not collapse.

    Examples:
        >>> rho, rows = learnable_modes(np.diag([3.0, 1.0]), np.diag([4.0, 2.0]))
        >>> rho.round(2).tolist()
        [0.75, 0.5]
    """
    sigma_d, sigma_s = _statistics(sigma_d, sigma_s)
    values, vectors = scipy.linalg.eigh(sigma_d, sigma_s)
    return values[::-1].copy(), vectors.T[::-1].copy()


def fixed_point(
    sigma_d: Any, sigma_s: Any, modes: Sequence[int], mixing: Any = None
) -> tuple[np.ndarray, np.ndarray]:
    """Return the fixed point W_p, W (= W_a) without weight decay that contains the given modes.

    Raises UsageError if a mode does not exist or is repeated, or S is singular or of the wrong shape.

    Args:
        sigma_d, sigma_s: see :func:`learnable_modes`.
        modes: indices of the n2 modes in the order of :func:`learnable_modes`, without repetition.
        mixing: an invertible matrix S (n2, n2), by default the identity. W_p -> S W_p S^{-1} and W -> S W map
            solutions to solutions.

    Returns:
        W_p = S diag(rho) S^{-1} (n2, n2) and W = S V (n2, n1).

    Examples:
        >>> w_p, w = fixed_point(np.diag([3.0, 1.0]), np.diag([4.0, 2.0]), modes=[0])
        >>> w_p.round(2).tolist()
        [[0.75]]
    """
    values, vectors = learnable_modes(sigma_d, sigma_s)
    chosen = list(modes)
    if not chosen or len(set(chosen)) < len(chosen) or not all(0 <= mode < len(values) for mode in chosen):
        raise UsageError(f"modes: {chosen} must be different numbers in [0, {len(values)})")
    s = np.eye(len(chosen)) if mixing is None else matrix("mixing", mixing, square=True)
    if len(s) != len(chosen) or np.linalg.cond(s) > 1 / ROUNDING:
        raise UsageError(f"mixing: must be an invertible matrix of shape ({len(chosen)}, {len(chosen)})")
    return s * values[chosen] @ np.linalg.inv(s), s @ vectors[chosen]


def residual(w_p: Any, w: Any, sigma_d: Any, sigma_s: Any) -> np.ndarray:
    """R = W Sigma_d - W_p W Sigma_s, which is 0 at fixed points. (n2, n1)

    With W_a = W and no weight decay the flow is W' = W_p^T R and W_p' = alpha_p R W^T. Raises UsageError for
    shapes that do not match.

    Examples:
        >>> residual([[0.75]], [[1.0, 0.0]], np.diag([3.0, 1.0]), np.diag([4.0, 2.0])).tolist()
        [[0.0, 0.0]]
    """
    w_p, w, sigma_d, sigma_s = _network(w_p, w, sigma_d, sigma_s)
    return w @ sigma_d - w_p @ w @ sigma_s


def growth_rates(w_p: Any, w: Any, sigma_d: Any, sigma_s: Any, alpha_p: float = 1.0) -> np.ndarray:
    """Return the rates at which small deviations from a fixed point grow or decay, for W_a = W.

    Near a fixed point the residual obeys R' = -alpha_p R W^T W Sigma_s - W_p W_p^T R Sigma_s + W_p^T R
    Sigma_d. The rates are the eigenvalues of this linear map. A positive real part means growth. Deviations
    along the family of fixed points are left out, because they neither grow nor decay. Raises UsageError for
    weights that are not a fixed point, or alpha_p <= 0.

    Returns:
        n1 n2 complex rates in descending order of their real parts.

    Examples:
        >>> sigmas = np.diag([3.0, 1.0]), np.diag([4.0, 2.0])
        >>> weaker_mode = fixed_point(*sigmas, modes=[1])
        >>> round(float(growth_rates(*weaker_mode, *sigmas)[0].real), 2)  # positive, so it is unstable
        0.5
    """
    w_p, w, sigma_d, sigma_s = _network(w_p, w, sigma_d, sigma_s)
    alpha_p = number("alpha_p", alpha_p)
    gap = np.abs(w @ sigma_d - w_p @ w @ sigma_s).max()
    if gap > 1e-8 * max(np.abs(w @ sigma_d).max(), np.abs(w @ sigma_s).max()):
        raise UsageError(f"w_p, w: no fixed point, the residual is {gap:g}")
    same = np.eye(len(w_p))
    # row-major: vec(A R B) = kron(A, B^T) vec(R)
    operator = (
        np.kron(w_p.T, sigma_d) - np.kron(w_p @ w_p.T, sigma_s) - alpha_p * np.kron(same, sigma_s @ w.T @ w)
    )
    rates = np.linalg.eigvals(operator)
    return rates[np.argsort(-rates.real)]


def _correlation(name: str, value: Any) -> np.ndarray:
    sigma = matrix(name, value, symmetric=True)
    if np.linalg.eigvalsh(sigma)[0] < -ROUNDING * np.abs(sigma).max():
        raise UsageError(f"{name}: must be positive semidefinite")
    return sigma


def _statistics(sigma_d: Any, sigma_s: Any) -> tuple[np.ndarray, np.ndarray]:
    """Validate Sigma_d and Sigma_s; Sigma_s must be invertible."""
    sigma_d, sigma_s = matrix("sigma_d", sigma_d, symmetric=True), _correlation("sigma_s", sigma_s)
    of_shape("sigma_d", sigma_d, sigma_s.shape)
    if np.linalg.eigvalsh(sigma_s)[0] <= ROUNDING * np.abs(sigma_s).max():
        raise UsageError("sigma_s: must be invertible; leave out inputs that never vary")
    return sigma_d, sigma_s


def _network(
    w_p: Any, w: Any, sigma_d: Any, sigma_s: Any
) -> tuple[np.ndarray, np.ndarray, np.ndarray, np.ndarray]:
    w_p, w = matrix("w_p", w_p, square=True), matrix("w", w)
    sigma_d, sigma_s = _statistics(sigma_d, sigma_s)
    return w_p, of_shape("w", w, (len(w_p), len(sigma_d))), sigma_d, sigma_s
