"""Small pictures of inputs that are no images, for reports. Shapes: N samples, V versions of each, S side."""

import numpy as np
import torch
from PIL import Image, ImageDraw
from torch import Tensor
from torch.nn.functional import interpolate

COLOURS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000", "#999999")


def drawings(samples: Tensor, side: int) -> Tensor:
    """Draw samples (N, V, *) as (N, V, 3, S, S) in [0, 1]. The versions of a sample share their scale.

    A few series become lines, and anything else a map of its last two axes.

    >>> drawings(torch.rand(5, 2, 3, 100), 16).shape
    torch.Size([5, 2, 3, 16, 16])
    """
    shape = [length for length in samples.shape[2:] if length > 1] or [1]
    low, high = (end[:, None, None] for end in samples.flatten(1).aminmax(dim=1))
    scaled = (samples.flatten(2) - low) / (high - low).clamp(min=torch.finfo(samples.dtype).tiny)
    planes = scaled.reshape(len(samples) * samples.shape[1], -1, *[1, *shape][-2:])
    if len(shape) <= 2 and min(planes.shape[2:]) <= len(COLOURS):
        series = planes[:, 0] if planes.shape[2] <= planes.shape[3] else planes[:, 0].mT
        pictures = torch.stack([_lines(one, side) for one in series])
    else:
        planes = planes if planes.shape[1] == 3 else planes.mean(dim=1, keepdim=True).expand(-1, 3, -1, -1)
        pictures = interpolate(planes, (side, side), mode="bilinear", antialias=True).clamp(0, 1)
    return pictures.unflatten(0, samples.shape[:2])


def _lines(series: Tensor, side: int) -> Tensor:
    """Draw rows with values in [0, 1], at twice the size so that the lines are smooth."""
    picture = Image.new("RGB", (2 * side, 2 * side), "white")
    x = torch.linspace(1, 2 * side - 2, series.shape[1])
    for row, colour in zip(series, COLOURS, strict=False):
        points = torch.stack([x, 2 + (1 - row) * (2 * side - 5)], dim=1).flatten().tolist()
        ImageDraw.Draw(picture).line(points, colour, width=2)
    return torch.from_numpy(np.array(picture.reduce(2))).permute(2, 0, 1) / 255
