"""ResNet-18 with all its keys but few weights, for tests of checkpoints. tests/networks has the whole one."""

from functools import partial

import timm
from torchvision.models.resnet import BasicBlock, ResNet

CHANNELS = [64, 8, 16, 32]
"""Of the four stages. With fewer than 8, oneDNN crashes on AVX2."""


def narrowed(resnet):
    """Return the ResNet class of torchvision or of lightly with `CHANNELS`."""

    class Narrow(resnet):
        def _make_layer(self, block, planes, *arguments, **named):
            own = CHANNELS[[64, 128, 256, 512].index(planes)]
            return super()._make_layer(block, own, *arguments, **named)

    return Narrow


def of_torchvision():
    """Return torchvision's network. Its classifier does not fit: replace it."""
    return narrowed(ResNet)(BasicBlock, (2, 2, 2, 2), num_classes=1)


def narrow_timm(monkeypatch):
    """Let the name resnet18 stand for the narrow network. No other name has the stems for CIFAR."""
    monkeypatch.setattr(timm, "create_model", partial(timm.create_model, channels=CHANNELS))
