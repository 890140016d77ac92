import pytest
import torch

from stopgrad.networks._unset import unset_encoder
from stopgrad.networks.encoders import EncoderSettings, build_encoder


@pytest.mark.parametrize("name", ["convnet-s", "timm/test_resnet", "timm/test_vit", "timm/test_convnext"])
def test_nothing_is_drawn_and_loaded_weights_give_the_same_vectors(name):
    unset, drawn = (
        build(EncoderSettings(name=name), 3, 32).eval() for build in (unset_encoder, build_encoder)
    )
    assert not max(unset.parameters(), key=torch.numel).any()
    assert max(drawn.parameters(), key=torch.numel).any()
    unset.load_state_dict(drawn.state_dict())
    images = torch.rand(2, 3, 32, 32)
    assert torch.equal(unset(images), drawn(images))
