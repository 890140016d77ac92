"""The quality without labels, against models in which the shared information is known."""

import math

import pytest
import torch
from hypothesis import given
from hypothesis import strategies as st

from stopgrad.diagnostics import quality, quality_by_image
from stopgrad.diagnostics.unlabelled import colour_share
from stopgrad.evaluation.intervals import interval_of_mean


def gaussian(seed, *shape):
    return torch.randn(*shape, dtype=torch.float64, generator=torch.Generator().manual_seed(seed))


def views(seed, noise, n=300, dim=8):
    signal = gaussian(seed, n, dim)
    return [signal + noise * gaussian(seed + i, n, dim) for i in (1, 2)]


@pytest.mark.parametrize("reach", [math.pi, 1.0, 0.3])
def test_it_is_the_mutual_information_of_angles_that_lie_within_a_reach(reach):
    """Uniform angles, and second ones anywhere within the reach: log2(2 pi / (2 reach)) bits."""
    generator = torch.Generator().manual_seed(0)
    angles = 2 * math.pi * torch.rand(4000, generator=generator, dtype=torch.float64)
    others = angles + reach * (2 * torch.rand(4000, generator=generator, dtype=torch.float64) - 1)
    found = quality_by_image(*(torch.stack([x.cos(), x.sin()], dim=1) for x in (angles, others)))
    assert float(found.mean()) == pytest.approx(math.log2(math.pi / reach), abs=0.1)


def test_gaussian_views_that_share_more_have_a_higher_quality():
    found = [quality(*views(0, noise)) for noise in (0.1, 0.3, 1.0, 3.0)]
    assert found == sorted(found, reverse=True)
    assert found[0] - found[-1] > 3


def test_from_nothing_shared_to_equal_views():
    x = gaussian(0, 256, 8)
    nothing = interval_of_mean(quality_by_image(x, gaussian(1, 256, 8)))
    assert abs(nothing.value) < 2 * (nothing.high - nothing.value)
    most = math.lgamma(257) / 256 / math.log(2)
    assert quality(x, x) == pytest.approx(most)
    collapsed = torch.ones(256, 8)
    assert quality(collapsed, collapsed) == pytest.approx(most - 8)  # the last place for every image


@given(st.integers(0, 2**31), st.floats(1e-3, 1e3))
def test_rotation_scale_shift_and_order_do_not_matter(seed, scale):
    first, second = views(seed, 0.5, n=40)
    turn, _ = torch.linalg.qr(gaussian(seed + 3, 8, 8))
    order = torch.randperm(40, generator=torch.Generator().manual_seed(seed))
    moved = (scale * (x @ turn + 0.1)[order] for x in (first, second))
    torch.testing.assert_close(quality_by_image(*moved), quality_by_image(first, second)[order])
    assert quality(second, first) == pytest.approx(quality(first, second))


def test_more_images_than_are_compared_at_once(monkeypatch):
    first, second = views(0, 1.0, n=100)
    whole = quality_by_image(first, second)
    monkeypatch.setattr("stopgrad.diagnostics.unlabelled.PAIRS_AT_ONCE", 7)
    torch.testing.assert_close(quality_by_image(first, second), whole)


def test_vectors_that_are_not_finite_have_none():
    first, second = views(0, 1.0)
    first[3, 2] = math.inf
    assert math.isnan(quality(first, second))


@pytest.mark.parametrize(
    "shapes", [((8, 3), (8, 4)), ((8, 3), (7, 3)), ((1, 3), (1, 3)), ((8, 2, 3), (8, 2, 3))]
)
def test_what_is_not_two_views_is_refused(shapes):
    with pytest.raises(ValueError, match="two views"):
        quality(*map(torch.zeros, shapes))


def plain_colours(count):
    """Images (count, 3, 8, 8) of one colour each, with noise."""
    generator = torch.Generator().manual_seed(0)
    colours = torch.randint(216, (count, 3, 1, 1), generator=generator)
    return (colours + torch.randint(40, (count, 3, 8, 8), generator=generator)).to(torch.uint8)


@pytest.mark.parametrize("count", [128, 1000])
@pytest.mark.parametrize("share", [0.0, 0.5, 1.0])
def test_the_colour_share_is_the_share_of_the_variance_that_comes_from_colours(count, share):
    """Without the adjustment, noise alone would have 30 / 127 with 128 images."""
    images = plain_colours(count)
    colours = images.double().mean((2, 3))
    colours = (colours - colours.mean(0)) / colours.var(0).sum().sqrt()
    noise = torch.randn(count, 400, generator=torch.Generator().manual_seed(1)) / 20
    large = torch.full((count, 1), 100.0)  # so that l2-normalisation scales all vectors alike
    vectors = torch.cat([share**0.5 * colours, (1 - share) ** 0.5 * noise, large], dim=1)
    assert colour_share(vectors, images) == pytest.approx(share, abs=0.02)


def test_the_colour_share_does_not_depend_on_where_the_pixels_are():
    images = torch.randint(256, (200, 3, 8, 8), generator=torch.Generator().manual_seed(0)).to(torch.uint8)
    corner = images[:, :, :4, :4].flatten(1).float()
    shuffled = images.flatten(2)[:, :, torch.randperm(64)].view_as(images)
    assert colour_share(corner, images) == pytest.approx(colour_share(corner, shuffled), abs=1e-6)
    assert colour_share(corner, images) < 0.1


def test_vectors_that_are_not_finite_have_no_colour_share():
    assert math.isnan(colour_share(torch.full((64, 4), math.nan), plain_colours(64)))
