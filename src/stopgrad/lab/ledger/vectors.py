"""What claims read of a network in training, on images and on features."""

from typing import NamedTuple

from torch import Tensor


class Vectors(NamedTuple):
    """Projections and predictions of two views, (N, D) each."""

    z1: Tensor
    z2: Tensor
    p1: Tensor
    p2: Tensor
