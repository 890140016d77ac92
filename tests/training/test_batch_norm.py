"""What replaces batch normalisation for several processes. tests/contracts trains with it."""

import copy
from types import SimpleNamespace

import pytest
import timm
import torch
from timm.layers import EvoNorm2dB0
from torch import nn

from stopgrad.diagnostics.preflight import _normalisation
from stopgrad.training.batch_norm import JointBatchNorm, join_batch_norm


def joined(network, device):
    return join_batch_norm(copy.deepcopy(network), SimpleNamespace(world_size=2, device=torch.device(device)))


@pytest.mark.parametrize(("device", "kind"), [("cpu", JointBatchNorm), ("cuda", nn.SyncBatchNorm)])
@pytest.mark.parametrize("activation", ["silu", "prelu"])
def test_activations_inside_batch_norm_are_kept(device, kind, activation):
    # without a group of processes, SyncBatchNorm also trains on a CPU
    network = timm.create_model("test_efficientnet", act_layer=activation).train(device == "cuda")
    joint, images = joined(network, device), torch.randn(4, 3, 32, 32)
    assert {isinstance(layer, kind) for layer in joint.modules() if hasattr(layer, "running_var")} == {True}
    assert torch.equal(joint(images), network(images))
    torch.testing.assert_close(joint.state_dict(), network.state_dict())


class Doubled(nn.BatchNorm2d):
    def forward(self, x):
        return 2 * super().forward(x)


@pytest.mark.parametrize("device", ["cpu", "cuda"])
def test_unknown_layers_stay_and_are_named(device, caplog):
    network, images = nn.Sequential(Doubled(3), EvoNorm2dB0(3)), torch.randn(4, 3, 2, 2)
    assert torch.equal(joined(network, device)(images), network(images))
    assert "Doubled, EvoNorm2dB0: each process" in caplog.text


def test_preflight_advises_the_conversion_that_keeps_them(monkeypatch):
    monkeypatch.setitem(_normalisation.__globals__, "world_size", lambda: 2)
    (finding,) = _normalisation(timm.create_model("test_efficientnet"), None, None)
    assert finding.fix == "timm.layers.convert_sync_batchnorm(model)"
