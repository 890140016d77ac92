"""The steps of the small network are those of autograd on the package's losses."""

import numpy as np
import pytest
import torch
from torch.nn.functional import normalize

from stopgrad.theory.raft import losses
from stopgrad.theory.sphere import RIDGE, centred_pull, descend, noisy_views, raft_pull

X = noisy_views((1.0, 0.5), 0.3, 10, seed=0)
W, W_P = (np.random.default_rng(1).standard_normal(shape) for shape in ((3, 3), (3, 3)))


def after_steps(loss, with_predictor, tau):
    """The unit predictions after three steps of SGD."""
    x, target = torch.tensor(X), torch.tensor(W)
    w, w_p = (torch.tensor(one, requires_grad=True) for one in (W, W_P if with_predictor else np.eye(3)))
    optimizer = torch.optim.SGD([w, w_p] if with_predictor else [w], lr=0.2)
    for _ in range(3):
        optimizer.zero_grad()
        loss(x @ w.T @ w_p.T, x @ target.T).backward()
        optimizer.step()
        target = tau * target + (1 - tau) * w.detach()
    return normalize(x @ w.T @ w_p.T, dim=2).detach()


@pytest.mark.parametrize("b", [0.7, -0.7])
@pytest.mark.parametrize("with_predictor", [True, False])
def test_raft(b, with_predictor):
    expected = after_steps(lambda p, t: losses(*p, *t).byol_prime(1.3, b), with_predictor, 0.9)
    found = descend(X, W, W_P if with_predictor else None, raft_pull(1.3, b), 4, 0.2, 0.9)
    np.testing.assert_allclose(found.p[-1], expected, atol=1e-10)


def test_the_extra_gradient_is_that_of_penalties_on_centre_and_covariance():
    def loss(z, _):
        unit = normalize(z, dim=2)
        rows = unit.flatten(0, 1)
        centre, covariance = rows.mean(dim=0), torch.cov(rows.T, correction=0)
        agreement = (unit[0] * unit[1]).sum(dim=1).mean()
        covariance = covariance + RIDGE * torch.eye(3)
        uneven = covariance.trace().log() - covariance.logdet() / 3
        return -agreement / 2 + 0.6 * centre.square().sum() / 2 + 1.5 * uneven / 2

    found = descend(X, W, None, centred_pull(0.6, 1.5), 4, 0.2)
    np.testing.assert_allclose(found.z[-1], after_steps(loss, False, 0), atol=1e-10)
