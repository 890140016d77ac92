"""Lemmas 2 and 3 of Halvagal et al. 2023: how representations move together, by the neural tangent kernel.

Legend: D images, n inputs, M outputs; x1, x2 (D, n) the views; theta all weights. The predictor is U
diag(lam) U^T, and zhat = U^T z. For each pair of images the kernel is the matrix (M, M)
Theta_ij = (d zhat_i / d theta) (d zhat_j / d theta)^T.
"""

from itertools import pairwise
from typing import Literal

import numpy as np
import torch
from torch import Tensor, nn
from torch.func import functional_call, jacrev

from stopgrad.lab.ledger.rules import All, Always, DecisionRule, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.halvagal2023.common import ROUNDING, M, apart, pair_rates

IMAGES, INPUTS, HIDDEN = 12, 16, 8
Layers = Literal["one", "two", "relu"]


def kernel(
    layers: Layers = "one", clusters: int | None = IMAGES, noise: float = 0.2, seed: int = 0
) -> Result:
    """Lemmas 2 and 3 for the Euclidean loss, summed over the images, and Eq. 21 for clusters.

    Args:
        layers: one or two linear layers, or two with a ReLU between.
        clusters: number of groups of equal images; images of different groups are orthogonal, and all have
            length 1. None: images are random, so that they overlap.
        noise: variance of the noise in the view without predictor.

    Numbers, where errors are relative to the largest expected entry:

    - ``dynamics_error``: error of Lemma 2, zhat_i' = -sum_j Theta_ij grad_j, for gradient descent of theta.
    - ``invariance_error``: error of Lemma 3, by which Theta is the same for zhat and for z.
    - ``image_error``: error of Eq. 21 with clusters, zhat_i' = -P_i grad_i, for P_i images in the cluster.
    - ``cluster_error``: the same for the means of the clusters.
    """
    random = np.random.default_rng(seed)
    group = np.arange(IMAGES) % (clusters or IMAGES)
    if clusters is None:
        x = random.standard_normal((IMAGES, INPUTS)) / INPUTS**0.5
    else:
        x = np.linalg.qr(random.standard_normal((INPUTS, IMAGES)))[0].T[group]
    x1, x2 = (torch.from_numpy(view) for view in (x, x + noise**0.5 * random.standard_normal(x.shape)))
    network = _network(layers, torch.Generator().manual_seed(seed))
    basis = torch.from_numpy(np.linalg.qr(random.standard_normal((M, M)))[0])
    lam = random.uniform(0.2, 1.8, M)

    with torch.no_grad():
        z1, z2 = (network(view) @ basis for view in (x1, x2))
    down = torch.from_numpy(pair_rates(z1.numpy(), z2.numpy(), lam, "euclidean", "plain"))
    theta, plain = (_kernel(network, x1, turn) for turn in (basis, torch.eye(M, dtype=torch.float64)))
    moved = _velocity(network, x1, basis, down)
    size = torch.from_numpy(np.bincount(group)[group])[:, None]
    means = torch.from_numpy((group[:, None] == np.unique(group)).astype(float)).T
    return Result(
        {
            "dynamics_error": _apart(moved, torch.einsum("imjn,jn->im", theta, down)),
            "invariance_error": _apart(theta, plain),
            "image_error": _apart(moved, size * down),
            "cluster_error": _apart(means @ moved, means @ (size * down)),
        }
    )


def _network(layers: Layers, random: torch.Generator) -> nn.Module:
    """Return a network without biases, INPUTS to M."""
    widths = (INPUTS, M) if layers == "one" else (INPUTS, HIDDEN, M)
    network = nn.Sequential()
    for inputs, outputs in pairwise(widths):
        network.extend([nn.ReLU()] if layers == "relu" and len(network) else [])
        network.append(nn.Linear(inputs, outputs, bias=False, dtype=torch.float64))
    for weight in network.parameters():
        nn.init.normal_(weight, std=weight.shape[1] ** -0.5, generator=random)
    return network


def _kernel(network: nn.Module, x: Tensor, basis: Tensor) -> Tensor:
    """Return Theta for the outputs in a basis. (D, M, D, M)"""
    jacobian = jacrev(lambda theta: functional_call(network, theta, (x,)) @ basis)(_weights(network))
    rows = torch.cat([part.flatten(2) for part in jacobian.values()], dim=2)
    return torch.einsum("imp,jnp->imjn", rows, rows)


def _velocity(network: nn.Module, x: Tensor, basis: Tensor, down: Tensor) -> Tensor:
    """Return zhat' (D, M) while theta descends the loss, of which ``down`` is minus the gradient by zhat."""
    theta = _weights(network)
    steps = torch.autograd.grad((network(x) @ basis * down).sum(), list(network.parameters()))

    def outputs(*weights: Tensor) -> Tensor:
        return functional_call(network, dict(zip(theta, weights, strict=True)), (x,)) @ basis

    return torch.autograd.functional.jvp(outputs, tuple(theta.values()), steps)[1]


def _weights(network: nn.Module) -> dict[str, Tensor]:
    return {name: weight.detach() for name, weight in network.named_parameters()}


def _apart(found: Tensor, expected: Tensor) -> float:
    return apart(found.numpy(), expected.numpy())


ONE_LAYER = ("orthogonal images", "clusters", "random images")
TWO_LAYERS = ("two linear layers", "two layers with ReLU")
_DYNAMICS: tuple[DecisionRule, ...] = tuple(
    Always(arm, "dynamics_error", high=ROUNDING) for arm in (*ONE_LAYER, *TWO_LAYERS)
)
_INVARIANT: tuple[DecisionRule, ...] = tuple(
    Always(arm, "invariance_error", high=ROUNDING) for arm in ONE_LAYER
)
_ALONE = Always("orthogonal images", "image_error", high=ROUNDING)

NTK = Experiment(
    id="halvagal2023-ntk",
    section="appendix B, Lemmas 2 and 3, Eqs. 6, 19 and 21",
    title="Representations move by the tangent kernel, alone or in clusters",
    claim="Gradient descent moves the representations by the tangent kernel times the gradients of the loss. "
    "For a linear network, the kernel is the same in every basis of the outputs. So orthogonal images move "
    "independently, and a cluster of P images moves P times as fast.",
    function=kernel,
    arms=(
        Arm("orthogonal images"),
        Arm("clusters", {"clusters": 3}),
        Arm("random images", {"clusters": None}),
        Arm("two linear layers", {"layers": "two"}),
        Arm("two layers with ReLU", {"layers": "relu"}),
    ),
    rule=HoldsIf(
        "the linear network has one layer, and we look at the mean of a cluster, because its images move "
        "each other",
        All(
            *_DYNAMICS,
            *_INVARIANT,
            _ALONE,
            Always("two linear layers", "invariance_error", high=ROUNDING),
            Always("clusters", "image_error", high=ROUNDING),
        ),
        All(
            *_DYNAMICS,
            *_INVARIANT,
            _ALONE,
            *(Always(arm, "invariance_error", low=0.01) for arm in TWO_LAYERS),
            Always("clusters", "cluster_error", high=ROUNDING),
            Always("random images", "image_error", low=0.01),
        ),
    ),
)
