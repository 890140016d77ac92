"""The measures of blank and blurred images."""

import numpy as np
import pytest
from scipy.ndimage import gaussian_filter

from stopgrad.data.quality import quality_of


def blocks(side, bands=3):
    coarse = np.random.default_rng(0).integers(0, 256, (bands, 8, 8))
    return coarse.repeat(side // 8, 1).repeat(side // 8, 2).astype(np.uint8)


@pytest.mark.parametrize("side", [32, 128, 520])
def test_blur_lowers_the_sharpness_and_paleness_only_the_contrast(side):
    image = blocks(side)
    own, pale = quality_of(image), quality_of(image // 10 + 200)
    assert pale == pytest.approx((own.contrast / 10, own.sharpness), rel=0.05)
    blurred = quality_of(gaussian_filter(image, (0, side / 32, side / 32)))
    assert blurred.sharpness < own.sharpness / 2


def test_heavy_blur_does_not_look_sharp_for_the_noise_of_the_camera():
    image, noise = blocks(128), np.random.default_rng(0).normal(0, 3, (3, 128, 128))
    blurred = (gaussian_filter(image, (0, 12, 12)) + noise).clip(0, 255).astype(np.uint8)
    assert quality_of(blurred).sharpness < quality_of(image).sharpness / 2


def test_a_plain_colour_is_blank_and_one_band_with_content_is_not():
    colour = np.zeros((3, 32, 32), np.uint8) + np.array([250, 10, 90], np.uint8)[:, None, None]
    assert quality_of(colour) == pytest.approx((0, 1), abs=0.01)
    assert quality_of(np.concatenate([colour, blocks(32, 1)])).contrast == pytest.approx(blocks(32, 1).std())


@pytest.mark.parametrize("shape", [(1, 1, 1), (1, 11, 300), (5, 12, 13), (3, 401, 257)])
def test_any_shape_is_measured(shape):
    assert np.isfinite(quality_of(np.random.default_rng(0).integers(0, 256, shape, np.uint8))).all()
