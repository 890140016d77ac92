"""A predictor of one bias finds c o_z by gradient descent (Zhang et al. 2022, section 4 and A.8).

The closed form puts the root mean square of ||Z + b|| for each length. Where all these lengths are equal it
is exact. They are for projections whose component along their centre does not vary, since
||Z + b||^2 = 1 + 2 Z . b + ||b||^2, and b lies along o_z; how they vary is the whole error.
"""

import pytest
import torch

from stopgrad.diagnostics import unit
from stopgrad.methods.method import Method
from stopgrad.methods.predictors import Bias
from stopgrad.theory.decomposition import bias_only

simsiam = Method(predictor=Bias())
DIM = 6


def views(seed, angle, noise, spread=0.0, opposite=True):
    """Unit vectors (80, DIM) of two views, ``angle`` from their centre, give or take ``spread``.

    ``opposite``: around the centre they come in opposite pairs, so that the mean is along it.
    """
    generator = torch.Generator().manual_seed(seed)

    def random(*shape):
        return torch.randn(*shape, dtype=torch.float64, generator=generator)

    image, basis = random(40, DIM - 1), torch.linalg.qr(random(DIM, DIM)).Q
    both = []
    for _ in range(2):
        around = unit(image + noise * random(40, DIM - 1))
        angles = angle + spread * random(40, 1)
        along, across = angles.cos(), angles.sin() * around
        both.append(
            torch.cat([torch.cat([along, sign * across], dim=1) for sign in ((1, -1) if opposite else (1,))])
            @ basis
        )
    return both


def train(z, rate=2.0, steps=300):
    """The bias after gradient descent on SimSiam's loss, all else fixed, and its gradient's length there."""
    predictor = simsiam.predictor.build(DIM).double()
    optimizer = torch.optim.SGD(predictor.parameters(), lr=rate, momentum=0.5)
    for _ in range(steps):
        optimizer.zero_grad()
        simsiam.loss(z, [predictor(zv) for zv in z], z).backward()
        if predictor.bias.grad.norm() < 1e-13:
            break
        optimizer.step()
    return predictor.bias.detach(), float(predictor.bias.grad.norm())


def closed_form(z):
    """c o_z of unit vectors, pair by pair, with c = (1 - rho) / (rho - ||o||^2)."""
    pairs = list(zip(*z, strict=True))
    center = sum(a + b for a, b in pairs) / (2 * len(pairs))
    rho = sum(float(a.dot(b)) for a, b in pairs) / len(pairs)
    return (1 - rho) / (rho - float(center.dot(center))) * center


@pytest.mark.parametrize(("angle", "noise"), [(0.3, 0.5), (1.0, 1.0)])
def test_where_lengths_are_equal_it_is_exact(angle, noise):
    z = views(0, angle, noise)
    found, slope = train(z)
    expected = closed_form(z)
    assert slope < 1e-12
    torch.testing.assert_close(found, expected, rtol=0, atol=1e-9)
    torch.testing.assert_close(bias_only(*z).bias, expected)
    lengths = torch.cat([(zv + found).norm(dim=1) for zv in z])
    assert lengths.std() < 1e-12
    assert found.norm() > 0.01


def relative_error(z, found):
    """Of the closed form, and the standard deviation of the lengths as a share of their mean."""
    expected = closed_form(z)
    lengths = torch.cat([(zv + expected).norm(dim=1) for zv in z])
    return float((found - expected).norm() / expected.norm()), float(lengths.std() / lengths.mean())


@pytest.mark.parametrize("spread", [0.05, 0.2])
def test_elsewhere_it_errs_as_far_as_lengths_vary(spread):
    """At most three times their relative standard deviation; 0.1 to 2.3 were seen. Never in direction."""
    z = views(1, 0.8, 0.5, spread)
    found, slope = train(z)
    error, varies = relative_error(z, found)
    assert slope < 1e-12
    assert 1e-6 < error < 3 * varies < 0.1
    assert torch.cosine_similarity(found, closed_form(z), dim=0) > 1 - 1e-12


def test_of_a_cloud_without_symmetry_it_finds_the_centre():
    """Whose residuals meet by chance: 1 / sqrt(40 images) times the noise is 0.08."""
    z = views(1, 0.8, 0.5, 0.1, opposite=False)
    found, _ = train(z)
    assert torch.cosine_similarity(found, closed_form(z), dim=0) > 0.99
    assert relative_error(z, found)[0] < 0.08
