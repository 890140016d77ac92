"""Align two pictures, and measure how nearly they are the same."""

import math

import torch
from torch import Tensor
from torch.nn.functional import interpolate, max_pool2d, normalize

SIDE, MARGIN = 32, 2
"""Images are compared at this size in pixels, without a margin, by which they may be moved or cropped."""
NEAR = 0.96
"""Correlation of their edges above which two images are near copies (docs/measurements/folders.md)."""
DETAILED = 60
"""Number of edges from which a correlation above `NEAR` is no chance. All single dots look alike."""
BLACK, WITHIN = 2, 0.7
"""Grey level below which a pixel may be a border, and the correlation that the edges away from it need."""
FLAT = 2e-4
"""Difference of neighbouring pixels, in standard deviations of their image, below which there is no edge."""
_STEPS = 4
Images = list[Tensor] | Tensor
"""Images (C, H, W) of any sizes, or (N, C, H, W)."""


def likeness(first: Images, second: Images, device: torch.device | str = "cpu") -> Tensor:
    """Return the correlation (N,) of the edges of N pairs of images (C, H, W), after aligning each pair.

    Brightness would not do: it is alike in all cells, faces or X-rays. Shift and zoom are found by
    Gauss-Newton steps, as by Lucas and Kanade (1981). Pairs that share only a black border, as tiles with
    no-data do, get 0.
    """
    grey, moving = small_greys(first, device), small_greys(second, device)
    motion = grey.new_zeros(len(first), 3)
    fixed, black = _inner(grey), (grey.minimum(moving) < BLACK).float()
    away = max_pool2d(black, 10, 2, 4)[:, 0, MARGIN:-MARGIN, MARGIN:-MARGIN] == 0
    place = (torch.arange(MARGIN, SIDE - MARGIN, device=device) + 0.5) * 2 / SIDE - 1
    down, right = torch.gradient(fixed, spacing=2 / SIDE, dim=(1, 2))
    slopes = torch.stack([right, down, right * place + down * place[:, None]], dim=1).flatten(2)
    solve = torch.linalg.solve(slopes @ slopes.mT + 1e-3 * torch.eye(3, device=device), slopes)
    moved, edges, most = _inner(moving), _edges(fixed), 2 * MARGIN / SIDE
    within = _edges(fixed.where(away, torch.nan))
    # Drawings have hardly any edges away from their black lines.
    # Normalised, rounding errors would pass for edges.
    unknown = (_steps(fixed.where(away, torch.nan)).abs() > FLAT).float().mean(1) < 0.2

    def correlation(other: Tensor) -> Tensor:
        agree = (within * _edges(other.where(away, torch.nan))).sum(1) > WITHIN
        return (edges * _edges(other)).sum(1).where(agree | unknown, 0)

    best = correlation(moved)
    for _ in range(_STEPS):
        motion = (motion + (solve @ (fixed - moved).flatten(1)[..., None])[..., 0]).clamp(-most, most)
        moved = _inner(warped(moving, motion[:, [0, 1, 2, 2]]))
        best = best.maximum(correlation(moved))
    return best


def aligned(first: Tensor, second: Tensor) -> Tensor:
    """Return the `small_greys` ``second``, shifted and stretched to fit ``first``.

    It begins at a coarser size than `likeness`, and so undoes a crop of up to a tenth on each side.
    """
    return warped(second, motion_between(first, second, SIDE))


def motion_between(first: Tensor, second: Tensor, finest: int) -> Tensor:
    """Return the shifts and stretches (N, 4) that fit the grey images ``second`` (N, 1, S, S) to ``first``.

    They are refined at doubling sizes, up to ``finest`` pixels. That and S are powers of two.
    """

    def standard(x: Tensor) -> Tensor:
        x, std = _centred(x)
        return x.div_(std + 1e-2)

    motion, side = torch.zeros(len(first), 4), SIDE // 2
    while side <= finest:
        margin, factor = MARGIN * side // SIDE, first.shape[-1] // side
        fixed = standard(_pooled(first, factor)[:, 0, margin:-margin, margin:-margin])
        moving = _pooled(second, factor)[:, 0]
        place = (torch.arange(margin, side - margin) + 0.5) * 2 / side - 1
        down, right = torch.gradient(fixed, spacing=2 / side, dim=(1, 2))
        slopes = torch.stack([right, down, right * place, down * place[:, None]], dim=1).flatten(2)
        inverse = torch.linalg.inv(slopes @ slopes.mT + torch.eye(4))
        for _ in range(_STEPS):
            columns, rows = _interpolation(motion, side, margin)
            error = fixed - standard(rows @ moving @ columns.mT)
            step = error.flatten(1)[:, None] @ slopes.mT @ inverse
            motion = (motion + step[:, 0]).clamp(-0.25, 0.25)
        side *= 2
    return motion


def warped(images: Tensor, motion: Tensor, padding: str = "border") -> Tensor:
    """Apply a `motion_between` to images (N, C, S, S). Outside, they repeat their "border" or are "zeros"."""
    columns, rows = _interpolation(motion, images.shape[-1], padding=padding)
    return rows[:, None] @ images @ columns[:, None].mT


def _interpolation(motion: Tensor, side: int, margin: int = 0, padding: str = "border") -> Tensor:
    """Return the matrices (2, N, S - 2 margin, S) that resample the columns and the rows, bilinearly.

    A motion has no rotation, so two products with them do what `grid_sample` does, several times as fast.
    """
    pixels, centre = torch.arange(float(side), device=motion.device), (side - 1) / 2
    shift, stretch = motion.T[:2, :, None], motion.T[2:, :, None]
    places = (pixels[margin : side - margin] - centre) * (1 + stretch) + shift * side / 2 + centre
    if padding == "border":
        places = places.clamp(0, side - 1)
    return (places.contiguous()[..., None] - pixels).abs_().neg_().add_(1).clamp_(min=0)


def edge_correlation(first: Tensor, second: Tensor) -> Tensor:
    """Return the correlation (N,) of the edges of N pairs of `small_greys`, as they lie."""
    return (_edges(_inner(first)) * _edges(_inner(second))).sum(1)


def detail(greys: Tensor) -> Tensor:
    """Return how many edges (N,) of equal strength each of the `small_greys` amounts to."""
    return _edges(_inner(greys)).pow(4).sum(1).reciprocal().nan_to_num(posinf=0)


def small_greys(images: Images, device: torch.device | str = "cpu") -> Tensor:
    """Return images (C, H, W) as they are compared: float (N, 1, 2 SIDE, 2 SIDE)."""
    batches = [images] if isinstance(images, Tensor) else (image[None] for image in images)
    greys = (batch.to(device).float().mean(1, keepdim=True) for batch in batches)
    return torch.cat([interpolate(x, 2 * SIDE, mode="bilinear", antialias=True) for x in greys])


def _inner(greys: Tensor) -> Tensor:
    """Return images at half their size, without the margin, standardised. Blank ones become zero."""
    x, std = _centred(_pooled(greys, 2)[:, 0, MARGIN:-MARGIN, MARGIN:-MARGIN], correction=1)
    return x * std.reciprocal().where(std > 1e-2, 0)


def _pooled(images: Tensor, factor: int) -> Tensor:
    """Do `avg_pool2d`, which is slow for one channel, for a ``factor`` that is a power of two."""
    if factor == 1:
        return images
    rows = images[..., ::2, :] + images[..., 1::2, :]
    return _pooled((rows[..., ::2] + rows[..., 1::2]).div_(4), factor // 2)


def _centred(x: Tensor, correction: int = 0) -> tuple[Tensor, Tensor]:
    """Return images (N, H, W) without their means, and their standard deviations (N, 1, 1)."""
    x = x - x.mean((1, 2), keepdim=True)
    length: Tensor = torch.linalg.vector_norm(x, dim=(1, 2), keepdim=True)
    return x, length / math.sqrt(x.shape[1] * x.shape[2] - correction)


def _edges(x: Tensor) -> Tensor:
    return normalize(_steps(x))


def _steps(x: Tensor) -> Tensor:
    return torch.cat([x.diff(dim=1).flatten(1), x.diff(dim=2).flatten(1)], dim=1).nan_to_num()
