"""The eigenvalues of a linear predictor, and those of the correlation of its input.

A predictor that is a matrix, p = W_p z, has eigenvalues p_j with eigenvectors v_j. Along these, the
correlation F = E[z z^T] of its input has the values s_j = v_j^T F v_j. Tian et al. 2021 follow these pairs
during training (section 3, Fig. 2). Of W_p, only the symmetric part is used. F is uncentred and covers both
views, with batch normalisation in training mode, since the predictor learns from this z. An MLP has no such
pairs, and neither has a closed-form predictor before it is first set.

To predict a pair, theory needs two more numbers about the last linear layer of the projector, z = W y + b.
The first is how much of z_j = v_j^T z two views share. The second is how fast a step on W moves z_j. If g_j
is the gradient of the loss by z_j, W moves by -v_j E[g_j y^T] per unit of time, so z_j moves by
-E'[g_j' y'^T] y. If g_j is a multiple of z_j, the rate is l_j = |E[y z_j]|^2 / s_j. It equals the variance
l_s of the input if W^T v_j is an eigenvector of E[y y^T], as theory assumes. A bias counts as an input that
is always 1. Batch normalisation after the layer divides its outputs, and removes the mean of y.

Legend: N images, D width of z, Dy width of y, K = min(D, `KEPT`) pairs, the largest p_j first.
"""

import torch
from torch import Tensor, nn

from stopgrad.methods.method import Learner

KEPT = 16
"""Largest number of pairs in a row of the log."""

Views = tuple[Tensor, Tensor]


def last_linear(projector: nn.Module) -> nn.Linear | None:
    """Return the last linear layer of a projector, or None if it has none."""
    layers = [module for module in projector.modules() if isinstance(module, nn.Linear)]
    return layers[-1] if layers else None


def has_modes(learner: Learner) -> bool:
    """Whether the predictor is currently a matrix, and the projector has a linear layer."""
    return matrix_of(learner) is not None and last_linear(learner.projector) is not None


@torch.no_grad()
def measure_modes(learner: Learner, z: Views, p: Views, y: Views) -> dict[str, float | list[float]]:
    """Measure the pairs of eigenvalues of a learner, from two views of the same images.

    Args:
        learner: a learner for which `has_modes` returns True.
        z, p: projections and predictions of each view, batch normalisation in training mode. (N, D) each
        y: the inputs of the projector's last linear layer. (N, Dy) each

    Returns:
        ``p``: the largest eigenvalues of (W_p + W_p^T) / 2. (K,) ``s``: s_j = v_j^T F v_j, >= 0. (K,)
        ``shared``: v_j^T E[z1 z2^T] v_j / s_j, in [-1, 1], theory's l_d / l_s. (K,) ``pace``: l_j, theory's
        l_s. (K,) Both are NaN where s_j is 0. ``alignment``: the share of F in the predictor's eigenbasis,
        ||diag(V^T F V)|| / ||F||, in [0, 1]; 1 if W_p and F have the same eigenvectors. ``z_square``,
        ``p_square``: E|z|^2, the trace of F, and E|p|^2. The result is empty if a value is not finite.
    """
    weight = matrix_of(learner)
    assert weight is not None
    weight = weight.detach().cpu().double()
    if not all(bool(torch.isfinite(x).all()) for x in (weight, *z, *p, *y)):
        return {}
    values, vectors = torch.linalg.eigh((weight + weight.T) / 2)
    values, vectors = values.flip(0), vectors.flip(1)
    first, second = (x.double() for x in z)
    joint = torch.cat([first, second])
    turned = vectors.T @ (joint.T @ joint / len(joint)) @ vectors
    kept = vectors[:, :KEPT]
    s = turned.diagonal()[:KEPT].clamp(min=0)
    shared = ((first @ kept) * (second @ kept)).mean(dim=0)
    pull = _pull(learner.projector, torch.cat(y), joint @ kept, kept)
    return {
        "p": values[:KEPT].tolist(),
        "s": s.tolist(),
        "shared": (shared / s).clamp(-1, 1).tolist(),
        "pace": (pull / s).tolist(),
        "alignment": _ratio(turned.diagonal().norm(), turned.norm()),
        "z_square": float(turned.diagonal().sum()),
        "p_square": float(torch.cat(p).double().square().sum(dim=1).mean()),
    }


def matrix_of(learner: Learner) -> Tensor | None:
    """Return W_p (D, D) if the predictor is currently a matrix."""
    matrix = getattr(learner.predictor, "matrix", None)
    return matrix if isinstance(matrix, Tensor) else None


def _pull(projector: nn.Module, y: Tensor, along: Tensor, kept: Tensor) -> Tensor:
    """Return |E[y z_j]|^2 (K,) for inputs y (M, Dy) and z_j (M, K) along the columns of ``kept`` (D, K)."""
    layer = last_linear(projector)
    assert layer is not None
    norm = [module for module in projector.modules() if isinstance(module, nn.BatchNorm1d | nn.Linear)][-1]
    y = y.to(along)
    if not isinstance(norm, nn.BatchNorm1d):
        pull = (y.T @ along / len(y)).square().sum(dim=0)
        return pull if layer.bias is None else pull + along.mean(dim=0).square()
    y = y - y.mean(dim=0)
    outputs = y @ layer.weight.detach().cpu().to(along).T
    size = (outputs.square().mean(dim=0) + norm.eps).rsqrt()
    size = size if norm.weight is None else size * norm.weight.detach().cpu().to(along)
    pull = (y.T @ along / len(y)).square().sum(dim=0)
    return (kept * size[:, None]).square().sum(dim=0) * pull


def _ratio(part: Tensor, whole: Tensor) -> float:
    return float(part / whole) if whole > 0 else 1.0
