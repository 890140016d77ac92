"""Faster gradients of depthwise convolutions on a CPU, for networks such as EfficientNet on small images.

PyTorch uses a slow general algorithm for these gradients if the input is smaller than the kernel. In the last
layers of a network that sees 64 pixels, it is. An input that is padded beforehand gets the fast algorithm,
and the same result. `benchmarks/training/depthwise.py` measures the gain.
"""

import torch
from torch import Tensor, nn
from torch.nn.functional import conv2d, pad


class PaddedFirst(nn.Conv2d):
    """A convolution that pads a small input itself while it is trained."""

    def forward(self, x: Tensor) -> Tensor:
        """Convolve (B, C, H, W) as `torch.nn.Conv2d` does."""
        trained = self.training and torch.is_grad_enabled()
        if not trained or isinstance(self.padding, str) or x.shape[-2] >= self.kernel_size[0]:
            return super().forward(x)
        rows, columns = self.padding
        padded = pad(x, (columns, columns, rows, rows))
        return conv2d(padded, self.weight, self.bias, self.stride, 0, self.dilation, self.groups)


def speed_up_depthwise(network: nn.Module) -> None:
    """Turn the plain depthwise convolutions of a network into `PaddedFirst`. They keep their weights."""
    for layer in network.modules():
        if (
            type(layer) is nn.Conv2d
            and layer.padding_mode == "zeros"
            and 1 < layer.groups == layer.in_channels
        ):
            layer.__class__ = PaddedFirst
