"""The recipe one-core: its encoder trains on small views, and is evaluated on whole images."""

import pytest
import torch

from stopgrad.config.resolve import resolve
from stopgrad.errors import UsageError
from stopgrad.networks.encoders import EncoderSettings, build_encoder
from stopgrad.runs.processes import launch
from stopgrad.training.pretrain import complete
from stopgrad.training.session import Session


def session_of(**changes):
    few = {"recipe": "one-core", "data": {"name": "digits", "limit": 8}, "batch_size": 4, "device": "cpu"}
    settings = complete(resolve(few | changes))
    return Session.open(settings, launch(settings))


@pytest.mark.parametrize("size", [8, 24, 33, 64])
def test_the_vector_of_convnet_m_has_the_four_quarters_of_an_image_of_any_size(size):
    encoder = build_encoder(EncoderSettings(name="convnet-m"), 3, 32).eval()
    assert encoder(torch.rand(2, 3, size, size)).shape == (2, encoder.width) == (2, 4 * 256)


def test_convnet_m_has_the_weights_of_the_stored_trials():
    encoder = build_encoder(EncoderSettings(name="convnet-m"), 3, 32)
    convolutions = 16 * 3 * 32 + 9 * 32 * 64 + 9 * 64 * 128 + 128 * 256
    assert sum(weight.numel() for weight in encoder.parameters()) == convolutions + 2 * (32 + 64 + 128 + 256)


@pytest.mark.parametrize(("whole", "view"), [(32, 24), (16, 12)])
def test_the_views_follow_the_size_of_whole_images(whole, view):
    session = session_of(view_size=whole)
    batches = session.batches()
    assert [one.shape[-2:] for one in next(batches.epoch(0)).views] == [(view, view)] * 2
    batches.close()
    assert session.embedder.size == whole
    assert all(module.training for module in session.learner.encoder.modules())


def test_an_encoder_for_one_size_refuses_smaller_views():
    with pytest.raises(UsageError, match=r"24 pixels, but convnet-s takes only .* --set views=moderate"):
        session_of(encoder={"name": "convnet-s"})
    assert session_of(encoder={"name": "convnet-s"}, views="moderate").views.size == 32
