"""Pooling, names, and the layers that are read from each family of networks."""

import pytest
import torch
from torch.nn.functional import avg_pool2d

from stopgrad.errors import UsageError
from stopgrad.networks.adapted import pool
from stopgrad.networks.encoders import EncoderSettings, build_encoder


def built(name, size=64):
    return build_encoder(EncoderSettings(name=name), 3, size).eval()


@pytest.mark.parametrize(("side", "cells"), [(8, 2), (7, 3), (1, 4), (5, 1)])
def test_cells_average_by_area(side, cells):
    maps = torch.randn(2, 3, side, side, generator=torch.Generator().manual_seed(0))
    fine, quarter = maps.repeat_interleave(4 * cells, 2).repeat_interleave(4 * cells, 3), side * cells
    middle = fine[..., quarter:-quarter, quarter:-quarter]
    torch.testing.assert_close(pool(maps, False, cells), avg_pool2d(fine, 4 * side).flatten(1))
    torch.testing.assert_close(pool(maps, True, cells), avg_pool2d(middle, 2 * side).flatten(1))


@pytest.mark.parametrize(
    ("network", "family"),
    [
        ("timm/test_vit", "transformer"),
        ("timm/test_efficientnet", "convolutional"),
        ("timm/test_convnext", "convolutional"),
        ("(timm/swin_tiny_patch4_window7_224(embed_dim=8,num_heads=[1, 1, 2, 2]))", "convolutional"),
        ("resnet-s", "convolutional"),
        ("convnet-s", "convolutional"),
        ("patches", "patches"),
    ],
)
def test_every_family_gives_its_own_vector_and_its_maps(network, family):
    (source,) = built(f"adapted/5/{network}@64[out,1a1,1a2,4a1]").body.sources
    images = torch.randn(2, 3, 64, 64)
    own, mean, grid, _ = source(images)
    assert source.family == family
    torch.testing.assert_close(own, source.network(images))
    torch.testing.assert_close(mean, grid.view(2, -1, 4).mean(2))


def test_the_depths_of_a_resnet_are_its_stages():
    (source,) = built("adapted/5/resnet18~cifar@16[1a1,2a1,3c2,4a1,out]", 16).body.sources
    assert source.widths() == [64, 128, 4 * 256, 512, 512]
    torch.testing.assert_close(*source(torch.randn(2, 3, 16, 16))[3:])


def test_a_name_builds_the_network_with_that_name():
    name = "adapted/3/(adapted/5/convnet-s@16[2c2]+patches@32[out])@32[out]+patches@64[1a6]"
    encoder = built(name)
    assert (encoder.body.name, encoder.width, len(encoder.body.centre)) == (name, 3, 5 + 128 * 36)


@pytest.mark.parametrize("name", ["adapted/", "adapted/x/patches@64[out]", "adapted/3/patches@64[5a1]"])
def test_other_names_are_refused(name):
    with pytest.raises(UsageError, match="not a name"):
        built(name)
