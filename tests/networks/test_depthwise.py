"""Padding first changes neither the output of a convolution nor its gradients."""

import copy

import pytest
import torch
from torch import nn

from stopgrad.networks.depthwise import PaddedFirst, speed_up_depthwise


@pytest.mark.parametrize("side", [3, 8])
@pytest.mark.parametrize(
    "options",
    [
        {"padding": 2},
        {"padding": (2, 1), "stride": 2},
        {"padding": 4, "dilation": 2},
        {"padding": "same"},
        {"padding": 2, "padding_mode": "reflect"},
    ],
)
def test_outputs_and_gradients_are_those_of_torch(side, options):
    plain = nn.Conv2d(4, 4, 5, groups=4, **options).double()
    ours = copy.deepcopy(plain)
    speed_up_depthwise(ours)
    assert isinstance(ours, PaddedFirst) == ("padding_mode" not in options)
    x = torch.randn(2, 4, side, side, dtype=torch.float64, requires_grad=True)

    def results(layer):
        y = layer(x)
        return y, *torch.autograd.grad(y.square().sum(), [x, *layer.parameters()])

    torch.testing.assert_close(results(ours), results(plain))
