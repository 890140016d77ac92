"""The square root of a positive semi-definite matrix, and its largest eigenvalue, by matrix products alone.

An eigendecomposition is accurate, but slow on devices with fast matrix products. Both functions accept stacks
of matrices (..., D, D), return the same bits on every rank for the same input, and never wait for the device.

How the root is computed: for a scalar s in [0, 1], start from x_0 = sqrt(s) and apply odd polynomials
x_{k+1} = x_k q_k(x_k^2) that move (0, 1] close to 1. Then sqrt(s) x_K approximates sqrt(s). For matrices,
this is the coupled iteration Y <- Y Q, Z <- Q Z with Q = q_k(Z Y), from Y = A and Z = I to Y = A^(1/2)
(Higham 2008, Functions of Matrices, section 6.7, where all q_k are Newton and Schulz's (3 - m) / 2).

Here the q_k are fitted to the error of the root itself: they minimise the largest sqrt(s) |1 - x_K| over
[0, 1]. So tiny eigenvalues need not reach 1, and zeros stay zeros. 6 quadratics (21 products) reach an error
of 1.7e-4 times the root of the largest eigenvalue. Newton and Schulz's iteration needs 14 (40 products).
"""

import torch
from torch import Tensor

QUADRATICS = (
    (8.559893052351605, -25.35000864341093, 18.80166550192028),
    (4.1988235716932785, -3.0450324712676915, 0.5559363127311892),
    (3.647203600330184, -2.6048825657128085, 0.4789588484441969),
    (3.081154937376741, -2.489765312566836, 0.5686460027233163),
    (2.2666682085378085, -1.7441900604048812, 0.501873080357504),
    (1.8425154153676413, -1.1824933319886435, 0.34011645057643725),
)
"""(a, b, c) of each q_k(m) = a + b m + c m^2. `tests/methods/test_square_root.py` checks their error."""

MARGIN = 1 + 1e-3
"""Factor from the estimated largest eigenvalue, which may be too low, to a safe upper bound. The polynomials
are fitted only up to this bound."""

KRYLOV = 32
LANCZOS_ON, SQUARED = ("cpu",), 1024
"""Width up to which other devices square the whole matrix: more arithmetic, in a tenth of the calls."""


def square_root(a: Tensor, top: Tensor) -> Tensor:
    """Return A^(1/2) of symmetric positive semi-definite matrices.

    Errors of eigenvalues are at most 1.7e-4 sqrt(top) in exact arithmetic. Rounding in float32 adds at most
    1e-4 at D = 2048. That is less than with an eigendecomposition, where sqrt magnifies the rounding errors
    of small eigenvalues.

    Args:
        a: (..., D, D).
        top: (...), the largest eigenvalue, with a relative error of at most 1e-3; see `top_eigenvalue`.
    """
    bound = (MARGIN * top).clamp(min=torch.finfo(a.dtype).tiny)[..., None, None]
    y = z = a / bound
    for k, (constant, linear, square) in enumerate(QUADRATICS):
        m = y if k == 0 else z @ y
        q = square * (m @ m) + linear * m
        q.diagonal(dim1=-2, dim2=-1).add_(constant)
        y = y @ q
        if k + 1 < len(QUADRATICS):
            z = q if k == 0 else q @ z
    return y * bound.sqrt()


def at_least(a: Tensor, floor: float, top: Tensor) -> Tensor:
    """Return positive semi-definite matrices (..., D, D) with their eigenvalues raised to ``floor``.

    This is (A + floor I + |A - floor I|) / 2. |X| is X times its sign, which the same polynomials give, so
    eigenvalues are wrong by at most 0.9e-4 ``top``. ``top`` (...) is as for `square_root`.
    """
    shifted = a.clone()
    shifted.diagonal(dim1=-2, dim2=-1).sub_(floor)
    sign = shifted / (MARGIN * top.clamp(min=floor))[..., None, None]
    for constant, linear, square in QUADRATICS:
        m = sign @ sign.mT
        q = square * (m @ m) + linear * m
        q.diagonal(dim1=-2, dim2=-1).add_(constant)
        sign = q @ sign
    return a + (shifted @ sign - shifted) / 2


def top_eigenvalue(a: Tensor) -> Tensor:
    """Return a lower bound (...) of the largest eigenvalue of positive semi-definite matrices (..., D, D).

    Uses the Lanczos method on A^2. Its relative error was below 1e-3 on all spectra tried, even the flattest
    (D = 2048). If the largest eigenvalue is far above the others, the result is exact up to rounding.
    """
    if a.device.type not in LANCZOS_ON and a.shape[-1] <= SQUARED:
        return top_by_squaring(a, 3)
    size = a.diagonal(dim1=-2, dim2=-1).sum(-1).clamp(min=torch.finfo(a.dtype).tiny)
    scaled = a / size[..., None, None]
    return size * top_by_squaring(_lanczos(scaled, min(KRYLOV, a.shape[-1]))).clamp(min=0).sqrt()


def _lanczos(a: Tensor, steps: int) -> Tensor:
    """Return the tridiagonal matrices (..., steps, steps) of A^2 on a Krylov space with a fixed start.

    Vectors are not reorthogonalised. This only repeats eigenvalues, and only the largest one is needed.
    """
    tiny = torch.finfo(a.dtype).tiny
    t = a.new_zeros(*a.shape[:-2], steps, steps)
    # cosines of multiples of the golden angle: not orthogonal to any eigenvector that real data have
    start = torch.arange(a.shape[-1], device=a.device).mul(2.399963).cos().to(a.dtype)
    v = (a @ start).unsqueeze(-1)
    v = v / v.norm(dim=-2, keepdim=True).clamp(min=tiny)
    before, beta = torch.zeros_like(v), v.new_zeros(())
    for i in range(steps):
        w = a @ (a @ v) - beta * before
        alpha = (w * v).sum(dim=-2, keepdim=True)
        t[..., i, i] = alpha[..., 0, 0]
        if i + 1 < steps:
            w = w - alpha * v
            beta = w.norm(dim=-2, keepdim=True)
            t[..., i, i + 1] = t[..., i + 1, i] = beta[..., 0, 0]
            before, v = v, w / beta.clamp(min=tiny)
    return t


def top_by_squaring(t: Tensor, at_once: int = 1) -> Tensor:
    """Return the largest eigenvalue (...) of small symmetric matrices (..., k, k).

    They must be positive semi-definite, or nearly so. The result is the mean of the eigenvalues, weighted by
    their 2^16th powers. It is too low by a relative error of at most ln(k) / 2^17. The matrices are
    squared ``at_once`` times between two rescalings; k^(2^at_once) must not overflow.
    """
    tiny = torch.finfo(t.dtype).tiny
    power = t
    for done in range(16):
        if done % at_once == 0:
            power = power / power.abs().amax(dim=(-2, -1), keepdim=True).clamp(min=tiny)
        power = power @ power
    return (power * t).sum(dim=(-2, -1)) / power.diagonal(dim1=-2, dim2=-1).sum(-1).clamp(min=tiny)
