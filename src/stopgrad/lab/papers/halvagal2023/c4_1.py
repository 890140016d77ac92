"""Appendix C.4.1 of Halvagal et al. 2023: two Euclidean IsoLosses with one gradient.

Legend: B pairs, M modes; z1, z2 (B, M) in the predictor's eigenbasis, lam (M,) its eigenvalues.
"""

import numpy as np
import torch
from torch import Tensor

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.halvagal2023.common import ROUNDING, M, apart, pair_rates


def isolosses(pairs: int = 50, seed: int = 0) -> Result:
    """Appendix C.4.1: the gradients of both Euclidean IsoLosses, and of ours, by zhat1.

    Numbers:

    - ``published_error``: distance of half the gradient of Eq. 15, sum_m (z1_m - sg(z2_m + z1_m - lam_m
      z1_m))^2, from that of ours, the plain loss of a straight-through predictor.
    - ``alternative_error``: the same for the gradient of the alternative, sum_m sg(lam_m z1_m - z2_m) (z1_m -
      sg(z2_m)).
    """
    random = np.random.default_rng(seed)
    lam = random.uniform(0.2, 1.8, M)
    z1, z2 = random.standard_normal((2, pairs, M))
    ours = pair_rates(z1, z2, lam, "euclidean", "isoloss")
    first, second, scale = torch.tensor(z1, requires_grad=True), torch.from_numpy(z2), torch.from_numpy(lam)
    published = (first - (second + first - scale * first).detach()).square().sum(dim=1)
    alternative = ((scale * first - second).detach() * (first - second)).sum(dim=1)
    return Result(
        {
            "published_error": apart(_down(published, first) / 2, ours),
            "alternative_error": apart(_down(alternative, first), ours),
        }
    )


def _down(loss: Tensor, z: Tensor) -> np.ndarray:
    """Return minus the gradient of each pair's loss. (B, M)"""
    return -torch.autograd.grad(loss.sum(), z)[0].numpy()


C41 = Experiment(
    id="halvagal2023-c4.1",
    section="appendix C.4.1, Eq. 15",
    title="Two Euclidean IsoLosses with one gradient",
    claim="The alternative Euclidean IsoLoss has its stop-gradients in other places, but the same gradient "
    "as Eq. 15, up to a factor of 2. Both have the gradient of the plain loss with a predictor that passes "
    "gradients straight through.",
    function=isolosses,
    rule=All(
        Always("all", "published_error", high=ROUNDING), Always("all", "alternative_error", high=ROUNDING)
    ),
)
