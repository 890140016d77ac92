"""Resampling of a batch, with a different geometry for each image.

Legend: B images, C channels, H W source, S target size.
"""

import torch
from torch import Tensor
from torch.nn.functional import grid_sample

from stopgrad._utils.devices import send


def centres(start: Tensor, length: Tensor, target: int, mirror: Tensor) -> Tensor:
    """Return the positions (B, S) of S target pixels in a crop of ``length`` pixels from ``start`` on.

    They are in source pixels, as in torch's ``interpolate(align_corners=False)``: the outermost may be up to
    half a pixel outside the crop. The order is reversed where ``mirror`` (bool (B,)) is set.
    """
    place = torch.arange(target, device=start.device, dtype=torch.float32) + 0.5
    place = torch.where(mirror.unsqueeze(1), target - place, place)
    return place * (length / target).unsqueeze(1) + (start - 0.5).unsqueeze(1)


def bilinear(images: Tensor, y: Tensor, x: Tensor, crop: Tensor) -> Tensor:
    """Sample images (B, C, H, W) at rows ``y`` (B, T) and columns ``x`` (B, U) -> (B, C, T, U).

    ``crop``: (B, 4), top, left, height, width. Points outside the crop get the value of its edge.
    """
    top, left, tall, wide = crop.unsqueeze(2).unbind(1)
    height, width = images.shape[-2:]
    grid = torch.empty(len(images), y.shape[1], x.shape[1], 2, device=images.device)
    grid[..., 0] = _unit(x.clamp(left, left + wide - 1), width).unsqueeze(1)
    grid[..., 1] = _unit(y.clamp(top, top + tall - 1), height).unsqueeze(2)
    return grid_sample(images, grid, mode="bilinear", padding_mode="border", align_corners=True)


def _unit(place: Tensor, size: int) -> Tensor:
    # map pixels 0 .. size - 1 to -1 .. 1, as grid_sample expects
    return place.mul_(2 / max(size - 1, 1)).sub_(1.0)


def triangles(centre: Tensor, start: Tensor, length: Tensor, source: int) -> Tensor:
    """Return weights (B, S, source) that average the source around ``centre`` (B, S), against aliasing.

    The weights form a triangle, which is wider the more the image is shrunk, and is cut off at the crop's
    edges. The result is that of torch's ``interpolate(antialias=True)``.
    """
    rows = _distances(centre, start, length, source)
    rows = torch.sub(torch.ones((), device=rows.device), rows, out=rows).clamp_(min=0.0)
    return rows.div_(rows.sum(2, keepdim=True))


def cubics(centre: Tensor, start: Tensor, length: Tensor, source: int) -> Tensor:
    """Return weights like `triangles`, but of Pillow's bicubic filter: Keys' kernel with a = -1/2."""
    x = _distances(centre, start, length, source).clamp_(max=2.0)
    near = (1.5 * x - 2.5) * x * x + 1
    far = -0.5 * (x - 1) * (x - 2) ** 2
    rows = torch.where(x < 1, near, far)
    return rows.div_(rows.sum(2, keepdim=True))


def _distances(centre: Tensor, start: Tensor, length: Tensor, source: int) -> Tensor:
    """Return the distances (B, S, source) from centres to source pixels, in pixels of the coarser grid."""
    spread = (length / centre.shape[1]).clamp(min=1.0).unsqueeze(1)
    pixel = torch.arange(source, device=start.device, dtype=torch.float32).expand(len(start), -1)
    first = start.unsqueeze(1)
    outside = (pixel < first) | (pixel >= first + length.unsqueeze(1))
    # a pixel outside the crop is infinitely far from every centre
    pixel = (pixel / spread).masked_fill_(outside, torch.inf)
    return torch.sub((centre / spread).unsqueeze(2), pixel.unsqueeze(1)).abs_()


def separable(images: Tensor, rows: Tensor, columns: Tensor) -> Tensor:
    """rows @ image @ columns^T: images (B, C, H, W), rows (B, T, H), columns (B, U, W) -> (B, C, T, U)."""
    batch, channels, height, width = images.shape
    wide = torch.bmm(images.reshape(batch, channels * height, width), columns.transpose(1, 2))
    return torch.matmul(rows.unsqueeze(1), wide.view(batch, channels, height, -1))


def affine(images: Tensor, matrix: Tensor, *, padding: str) -> Tensor:
    """Sample images (B, C, H, W) at ``matrix`` (B, 2, 3) times the positions of the target's pixels.

    Positions are in pixels from the centre. The first row of ``matrix`` gives x, the second y.
    ``padding``: "zeros" or "border".
    """
    height, width = images.shape[-2:]
    x = torch.arange(width, device=images.device, dtype=images.dtype) - (width - 1) / 2
    y = torch.arange(height, device=images.device, dtype=images.dtype) - (height - 1) / 2
    ones = torch.ones(height, width, device=images.device, dtype=images.dtype)
    points = torch.stack([x.expand(height, width), y.unsqueeze(1).expand(height, width), ones]).view(3, -1)
    half = send(torch.tensor([[width / 2], [height / 2]], dtype=images.dtype), images.device)
    grid = ((matrix / half) @ points).transpose(1, 2).reshape(-1, height, width, 2)
    return grid_sample(images, grid, mode="bilinear", padding_mode=padding, align_corners=False)
