"""The fast kernels give the features of PyTorch's usual ones, up to the rounding of their precision."""

import pytest
import torch
from torch import nn
from torch.nn.functional import scaled_dot_product_attention

from stopgrad.networks.adapted import set_precision
from stopgrad.networks.encoders import EncoderSettings, build_encoder
from stopgrad.networks.kernels import fast_kernels

CPU = torch.device("cpu")
on_x86 = pytest.mark.skipif("AVX" not in torch.backends.cpu.get_cpu_capability(), reason="kernels for x86")


@pytest.fixture(autouse=True)
def _seeded():
    torch.manual_seed(0)


def error(found, exact):
    return float((found - exact).norm() / exact.norm())


def built(sources, size=32):
    return build_encoder(EncoderSettings(name=f"adapted/5/{sources}"), 3, size).eval().requires_grad_(False)


@pytest.mark.parametrize(
    "network",
    [
        "timm/test_vit@32", "timm/test_convnext@32", "timm/test_efficientnet@32",
        "timm/test_resnet@8",  # its last strides get one pixel, where bfloat16 has wrong gradients
        "(timm/swin_tiny_patch4_window7_224(embed_dim=8,depths=[2, 1, 1, 1],num_heads=[1, 1, 2, 2]))@64",
    ],
)  # fmt: skip
def test_every_family_keeps_its_features(network):
    encoder, images = built(f"{network}[out,1a2,4a1]"), torch.rand(3, 3, 32, 32)
    exact, errors = encoder.body.sources(images), {}
    for precision in ("fp32", "bf16", None):
        set_precision(encoder, precision)
        errors[precision] = error(encoder.body.sources(images), exact)
    assert errors[None] == 0
    assert errors["fp32"] < 1e-5 < errors["bf16"] < 0.02


def test_patch_features_and_all_heads_stay_in_float32():
    encoder, images = built("(adapted/4/patches@32[1a2])@32[out]+patches@32[1a1]"), torch.rand(2, 3, 32, 32)
    exact = encoder(images)
    set_precision(encoder, "bf16")
    assert torch.equal(encoder(images), exact)


@on_x86
def test_float32_uses_the_linear_layers_of_onednn(monkeypatch):
    monkeypatch.setattr(torch.ops.mkldnn, "_linear_pointwise", lambda *_: "oneDNN")
    with fast_kernels("fp32", CPU):
        assert nn.Linear(2, 2)(torch.ones(1, 2)) == "oneDNN"


def test_float32_does_without_the_private_operator(monkeypatch):
    monkeypatch.setattr(torch.ops, "mkldnn", object())
    layer, x = nn.Linear(2, 2), torch.ones(1, 2)
    with fast_kernels("fp32", CPU):
        found = layer(x)
    assert torch.equal(found, layer(x))


@pytest.mark.parametrize("processor", ["AVX2", "SVE256"])
def test_faint_details_pass_the_first_convolution(processor, monkeypatch):
    monkeypatch.setattr(torch.backends.cpu, "get_cpu_capability", lambda: processor)
    edges, images = nn.Conv2d(1, 4, 3, bias=False).requires_grad_(False), 2 + 0.01 * torch.rand(1, 1, 8, 8)
    edges.weight -= edges.weight.mean((2, 3), keepdim=True)
    with fast_kernels("bf16", CPU):
        first, later = edges(images), edges(images)
    assert error(first, edges(images)) < 1e-3
    assert later.dtype == torch.bfloat16


@pytest.mark.parametrize(
    "options", [{}, {"is_causal": True}, {"scale": 0.1}, {"attn_mask": torch.eye(20, dtype=torch.bool)}]
)
def test_attention_is_exact_enough_for_keys_with_a_large_mean(options):
    query, key, value = torch.randn(3, 2, 2, 20, 16).bfloat16()
    key += 30
    exact = scaled_dot_product_attention(query.float(), key.float(), value.float(), **options)
    with fast_kernels("bf16", CPU):
        found = torch.nn.functional.scaled_dot_product_attention(query, key, value, **options)
    assert error(found, exact) < 0.02
