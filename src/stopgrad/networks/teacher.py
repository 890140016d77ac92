"""The network of a teacher, which gets the images that were prepared for its student."""

from collections.abc import Sequence

import torch
from torch import Tensor
from torch.nn.functional import interpolate

from stopgrad.networks.encoders import Encoder

Statistics = Sequence[Sequence[float]]
"""Mean and standard deviation of the images, in [0, 1], each with a value for every channel."""


class TeacherEncoder(Encoder):
    """An encoder that accepts images normalised for another encoder, and of any size.

    Args:
        encoder: the network, which expects its own normalisation and image size.
    """

    scale: Tensor
    shift: Tensor

    def __init__(self, encoder: Encoder) -> None:
        super().__init__(encoder.body, encoder.settings, encoder.channels, encoder.image_size, encoder.width)
        self.register_buffer("scale", torch.ones(encoder.channels, 1, 1))
        self.register_buffer("shift", torch.zeros(encoder.channels, 1, 1))

    def normalise(self, own: Statistics, given: Statistics) -> None:
        """Set the statistics that the network expects (``own``) and those of the images (``given``)."""
        (mean, std), (given_mean, given_std) = torch.tensor([own, given])[..., None, None]
        self.scale.copy_(given_std / std)
        self.shift.copy_((given_mean - mean) / std)

    def forward(self, images: Tensor) -> Tensor:
        """Return features (B, D) of images (B, C, S, S) that are normalised for the other encoder."""
        images = images * self.scale + self.shift
        if images.shape[-1] != self.image_size:
            images = interpolate(
                images, self.image_size, mode="bilinear", align_corners=False, antialias=True
            )
        return super().forward(images)
