"""The first stages of a ResNet are a network of their own."""

from functools import cache

import pytest
import timm
import torch

from stopgrad.errors import UsageError
from stopgrad.networks import stages
from stopgrad.networks.encoders import EncoderSettings, build_encoder, timm_call
from stopgrad.networks.weights import fill_checked


@pytest.fixture(scope="module")
def published():
    """A whole network by its name, built once."""
    return cache(lambda name: timm.create_model(name, zero_init_last=False).eval())


@pytest.mark.parametrize(
    ("count", "width", "prefix"), [(1, 64, ""), (1, 64, "backbone."), (2, 128, "backbone."), (3, 256, "")]
)
def test_they_give_the_mean_of_the_whole_networks_stage(count, width, prefix, published):
    whole, images = published("resnet18"), torch.rand(2, 3, 32, 32)
    name = stages.with_stages("timm/resnet18", count)
    encoder = build_encoder(EncoderSettings(name=name), 3, 32).eval()
    _, doubts = fill_checked("file", encoder, {prefix + key: w for key, w in whole.state_dict().items()})
    (expected,) = whole.forward_intermediates(images, [count], intermediates_only=True)
    assert (encoder.width, doubts) == (width, ())
    torch.testing.assert_close(encoder(images), expected.mean((2, 3)))

    architecture, arguments = timm_call(name, 3, 32)
    of_timm = timm.create_model(architecture, **arguments)
    of_timm.load_state_dict(encoder.body.state_dict())
    assert of_timm.num_features == width


@pytest.mark.parametrize(
    ("name", "count", "why"),
    [("resnet18", 0, "from 1 to 4"), ("resnet18", "two", "from 1 to 4"), ("resnet-s", 2, "only ResNets")],
)
def test_what_cannot_be_cut_is_refused(name, count, why):
    with pytest.raises(UsageError, match=why):
        stages.with_stages(name, count)


@pytest.mark.parametrize(("network", "width"), [("resnet18", 128), ("resnet26", 512)])
def test_an_added_layer_changes_nothing_unless_the_weights_have_one(network, width, published):
    whole, images = published(network), torch.rand(2, 3, 32, 32)
    name = stages.with_linear(stages.with_stages(f"timm/{network}", 2))
    first, second = (build_encoder(EncoderSettings(name=name), 3, 32).eval() for _ in range(2))
    fill_checked("file", first, whole.state_dict())
    (expected,) = whole.forward_intermediates(images, [2], intermediates_only=True)
    torch.testing.assert_close(first(images), expected.mean((2, 3)))

    first.added_layer.reset_parameters()
    fill_checked("file", second, first.body.state_dict())
    assert torch.equal(second(images), first(images))
    assert (second.width, stages.whole(name)) == (width, f"timm/{network}")


def test_only_the_first_stages_can_have_an_added_layer():
    with pytest.raises(UsageError, match="is for the first stages"):
        build_encoder(EncoderSettings(name="timm/resnet18(linear=True)"), 3, 32)
