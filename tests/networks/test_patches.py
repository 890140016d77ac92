"""A teacher that is computed from images."""

import pytest
import torch

from stopgrad.networks.patches import SILENT, SOFT, PatchEncoder


@pytest.fixture
def stripes():
    """Sixty images of noise over stripes: those of the first half lie, those of the second stand."""
    torch.manual_seed(0)
    wave = torch.sin(torch.arange(20.0))
    lying = wave[:, None].expand(20, 20)
    images = torch.stack([lying] * 30 + [lying.T] * 30)[:, None]
    shifts = torch.randint(0, 7, (60,)).tolist()
    moved = torch.stack([x.roll((s, s), (1, 2)) for x, s in zip(images, shifts, strict=True)])
    return moved + 0.5 * torch.randn(60, 1, 20, 20)


def test_each_direction_keeps_the_square_root_of_its_variance_but_no_feature_is_one_direction(stripes):
    encoder = PatchEncoder(1, 20, filters=8, width=10)
    encoder.fit(stripes)
    answers, covariance = encoder.answers(stripes), encoder(stripes).T.cov(correction=0)
    expected = torch.linalg.eigvalsh(answers.T.cov(correction=0))[-10:].sqrt()
    torch.testing.assert_close(torch.linalg.eigvalsh(covariance), expected, rtol=1e-2, atol=1e-3)
    variances = covariance.diagonal()
    assert variances.max() / variances.min() < expected[-1] / expected[0] / 2


def test_filters_do_not_see_how_bright_an_image_is(stripes):
    encoder = PatchEncoder(1, 20, filters=8)
    encoder.fit(stripes)
    torch.testing.assert_close(encoder.answers(stripes), encoder.answers(stripes + 2), rtol=1e-3, atol=1e-3)


def test_the_weights_computed_from_images_tell_them_apart(stripes):
    encoder = PatchEncoder(1, 20, filters=8, width=100)  # wider than there are images
    encoder.fit(stripes[::2])
    vectors = torch.nn.functional.normalize(encoder(stripes[1::2]))
    similar = (vectors @ vectors.T).fill_diagonal_(-1)
    standing = torch.arange(30) >= 15
    assert (standing[similar.argmax(1)] == standing).all()


@pytest.mark.parametrize("size", [4, 5, 8, 12, 13, 16, 33, 64, 99])
def test_images_of_any_size_have_features(size, monkeypatch):
    monkeypatch.setattr("stopgrad.networks.patches.DRAWN", 1000)
    images = torch.rand(12, 3, size, size)
    encoder = PatchEncoder(3, size, filters=4, width=6)
    encoder.fit(images)
    features = encoder(images)
    assert features.shape == (12, 6)
    assert features.std(0).min() > 0


@pytest.mark.parametrize("size", [13, 32, 96])
def test_responses_are_those_to_each_patch_at_equal_brightness_and_contrast(size):
    encoder, images = PatchEncoder(3, size, filters=4).double(), torch.randn(2, 3, size, size).double()
    encoder.offset.normal_()
    filters = encoder.filters
    patches = torch.nn.functional.unfold(images, filters.kernel_size, stride=filters.stride)
    variance, mean = torch.var_mean(patches, dim=1, correction=0, keepdim=True)
    found = (
        filters.weight.flatten(1) @ ((patches - mean) / (variance + SOFT).sqrt()) + encoder.offset[:, None]
    )
    found = found.view_as(filters(images))
    cells = encoder.pool((torch.cat([found, -found], dim=1) - SILENT).relu())
    torch.testing.assert_close(encoder.answers(images), (cells.flatten(1) + 1e-4).sqrt())


@pytest.mark.parametrize("copies", [1, 3])
def test_few_images_give_only_the_directions_in_which_they_vary(copies):
    torch.manual_seed(0)
    encoder = PatchEncoder(1, 20, filters=8, width=40)
    encoder.fit(torch.randn(10, 1, 20, 20).repeat(copies, 1, 1, 1))
    assert torch.linalg.matrix_rank(encoder(torch.randn(60, 1, 20, 20)), rtol=1e-3) == 9
