"""The first stages of a ResNet are a network of their own."""

import pytest
import timm
import torch

from stopgrad.errors import UsageError
from stopgrad.networks import stages
from stopgrad.networks.encoders import EncoderSettings, build_encoder, timm_call
from stopgrad.networks.weights import fill_checked


@pytest.mark.parametrize(("count", "width"), [(1, 64), (2, 128), (3, 256)])
@pytest.mark.parametrize("prefix", ["", "backbone."])
def test_they_give_the_mean_of_the_whole_networks_stage(count, width, prefix):
    whole, images = timm.create_model("resnet18", zero_init_last=False).eval(), torch.rand(2, 3, 32, 32)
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
