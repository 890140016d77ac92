import math

import pytest
import torch
from hypothesis import given
from hypothesis import strategies as st
from torch import nn

from stopgrad import diagnostics as d
from stopgrad.diagnostics import Gradient, unit
from stopgrad.diagnostics.step_measures import gradient_norms


def cloud(seed, n=40, dim=6):
    return torch.randn(n, dim, dtype=torch.float64, generator=torch.Generator().manual_seed(seed))


def test_norms_by_part():
    online, predictor, target = nn.Linear(4, 3), nn.Linear(3, 3), nn.Linear(4, 3)
    x = torch.randn(8, 4)
    (predictor(online(x)) - target(x).detach()).square().mean().backward()
    norms = gradient_norms({"online": online, "predictor": predictor, "target": target})
    assert norms.keys() == {"gradient_norm_online", "gradient_norm_predictor"}
    for name, part in (("online", online), ("predictor", predictor)):
        flat = torch.cat([parameter.grad.flatten() for parameter in part.parameters()])
        assert norms[f"gradient_norm_{name}"] == pytest.approx(float(flat.norm()), rel=1e-6)
    online.weight.grad[0, 0] = torch.nan
    assert math.isnan(gradient_norms({"online": online})["gradient_norm_online"])


def test_half_precision_gradients_do_not_overflow():
    part = nn.Linear(1000, 1, bias=False, dtype=torch.float16)
    part.weight.grad = torch.full_like(part.weight, 6e4)
    found = gradient_norms({"w": part})["gradient_norm_w"]
    assert found == pytest.approx(6e4 * math.sqrt(1000), rel=1e-3)


@given(st.integers(0, 2**31), st.integers(2, 30))
def test_decorrelation_pull_is_minus_the_gradient_of_the_off_diagonal_covariance(seed, n):
    z = cloud(seed, n) + 0.5
    rows = unit(z).requires_grad_()
    residual = rows - rows.mean(dim=0)
    covariance = residual.T @ residual / (n - 1)
    loss = (covariance.square().sum() - covariance.diagonal().square().sum()) / 6
    loss.backward()
    assert float(loss.detach()) == pytest.approx(float(d.off_diagonal_covariance(z)))
    torch.testing.assert_close(d.decorrelation_pull(z), -rows.grad)


def test_cosines_of_the_extra_gradient():
    z, p = cloud(0) + 0.5, cloud(1) + torch.tensor([1.0, 0, 0, 0, 0, 0])
    pull = d.decorrelation_pull(z)
    o_z, o_p = unit(z).mean(dim=0), unit(p).mean(dim=0)
    found = d.extra_cosines(Gradient(unit(p), -2 * o_z + 3 * pull), z)
    assert found.o_e_o_z == pytest.approx(-1)
    assert found.r_e_decorrelation == pytest.approx(1)
    simsiam = d.extra_cosines(Gradient(unit(p), unit(z) - unit(p)), z)
    assert simsiam.o_e_o_z == pytest.approx(float((o_z - o_p) @ o_z / ((o_z - o_p).norm() * o_z.norm())))


def test_decorrelation_needs_two_rows():
    with pytest.raises(ValueError, match="at least two rows"):
        d.decorrelation_pull(torch.ones(1, 3))
