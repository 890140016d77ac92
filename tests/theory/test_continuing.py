"""Features of good weights: their ends in closed form against the equations solved for a long time."""

import pytest
import torch

from stopgrad.errors import UsageError
from stopgrad.theory.continuing import strength_after, strength_with_free_target, strength_with_held_target

SHARED = torch.linspace(0.02, 1, 25, dtype=torch.float64)


def test_with_a_target_that_stays_features_end_where_they_are_said_to():
    """For 40 random settings at once: solving them one by one takes minutes."""
    torch.manual_seed(0)
    low, high = torch.tensor([[0.2, 0.3, 0.03, 1.0], [2.0, 3.0, 0.2, 2.0]], dtype=torch.float64)
    w, alpha_p, eta, l_s = (low + (high - low) * torch.rand(40, 1, 4, dtype=torch.float64)).unbind(-1)
    said = strength_with_held_target(w, SHARED, l_s=l_s, alpha_p=alpha_p, eta=eta)
    found = strength_after(500.0, w, SHARED, beta=0.0, l_s=l_s, alpha_p=alpha_p, eta=eta)
    clear = (alpha_p**0.5 * w * SHARED - eta).abs() > 0.02  # at the edge itself they are slow
    assert clear.float().mean() > 0.8
    torch.testing.assert_close(found[clear], said[clear], atol=1e-4, rtol=0)


@pytest.mark.parametrize("beta", [None, 0.3])
def test_with_a_target_that_follows_the_start_makes_no_difference(beta):
    said = strength_with_free_target(SHARED, eta=0.04)
    clear = (SHARED - 2 * 0.04**0.5).abs() > 0.04
    starts = [[0.6], [1.5]]
    for found in strength_after(500.0, starts, SHARED, beta=beta, w_p=starts, eta=0.04):
        torch.testing.assert_close(found[clear], said[clear], atol=1e-4, rtol=0)
    assert said[SHARED < 0.36].eq(0).all()
    assert said[SHARED > 0.44].gt(0).all()


def test_a_target_that_stays_teaches_nothing_new():
    assert float(strength_with_held_target(0.0, 1.0, eta=0.01)) == 0
    new = strength_after(600.0, 0.05, 0.9, beta=torch.tensor([0.0, 0.1]), eta=0.02)
    assert new[0] < 0.25 < 0.8 < new[1]


def test_what_is_outside_the_domain_is_named():
    with pytest.raises(UsageError, match="w_a"):
        strength_with_held_target(-1.0, 0.5, eta=0.1)
    with pytest.raises(UsageError, match="l_d"):
        strength_after(1.0, 1.0, 2.0, eta=0.1)
