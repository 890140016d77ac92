"""A user's own network: its kinds of output, a head that was left on, and frozen weights."""

import pytest
import timm
import torch
from torch import nn
from torchvision import models

from stopgrad.errors import UsageError
from stopgrad.networks._backbones import doubts_about, vectors_in
from stopgrad.networks._given import template_of

POOLED, TOKENS, MAPS = torch.rand(2, 5), torch.rand(2, 7, 5), torch.rand(2, 5, 3, 3)


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        (POOLED[..., None, None], POOLED),
        ({"last_hidden_state": MAPS, "pooler_output": POOLED[..., None, None]}, POOLED),
        ({"last_hidden_state": TOKENS, "pooler_output": None}, TOKENS.mean(1)),
        ({"last_hidden_state": TOKENS, "image_embeds": POOLED}, POOLED),
        ({"features": POOLED}, POOLED),
        ((TOKENS, POOLED), POOLED),
        ([torch.rand(2, 3, 6, 6), MAPS], MAPS.mean((2, 3))),
    ],
)
def test_the_vectors_in_an_output(output, expected):
    assert torch.equal(vectors_in(output), expected)


def test_an_unclear_output_is_refused():
    with pytest.raises(UsageError, match="must return a tensor"):
        vectors_in({"a": POOLED, "b": POOLED})


@pytest.mark.slow
def test_a_model_of_transformers_gives_its_pooled_output():
    library, images = pytest.importorskip("transformers"), torch.rand(2, 3, 16, 16)
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2}
    model = library.ViTModel(library.ViTConfig(image_size=16, patch_size=8, **sizes)).eval()
    torch.testing.assert_close(template_of(model)(images), model(images).pooler_output)


@pytest.mark.parametrize(
    ("build", "advice"),
    [
        (lambda: models.shufflenet_v2_x0_5(), "model.fc = nn.Identity()"),
        (lambda: models.mobilenet_v3_small(num_classes=3), "model.classifier = nn.Identity()"),
        (lambda: timm.create_model("test_vit", num_classes=40), "model.reset_classifier(0)"),
        (lambda: nn.Sequential(nn.Flatten(), nn.Linear(12, 3)), "model[1] = nn.Identity()"),
    ],
)
def test_the_advice_removes_a_head(build, advice):
    with torch.device("meta"):
        model = build()
    (doubt,) = doubts_about(model)
    assert doubt.endswith(advice)
    exec(advice, {"model": model, "nn": nn})
    assert doubts_about(model) == []


def test_only_a_wholly_frozen_network_is_doubted():
    model = nn.Sequential(nn.Conv2d(3, 4, 3), nn.Flatten(), nn.Linear(4, 64))
    model[0].requires_grad_(False)
    assert doubts_about(model) == []
    assert "frozen" in doubts_about(model.requires_grad_(False))[0]
