"""Count the test images that are copies of training images. They make an accuracy look better than it is.

Vectors only suggest which training image to look at. The pixels of the two images decide.
"""

from typing import NamedTuple

import torch
from torch import Tensor
from torch.nn.functional import interpolate, normalize

from stopgrad.data.sources.parts import FilePart, Part
from stopgrad.evaluation.passes import read

SIDE, SHIFT = 32, 2
"""Images are compared at this size in pixels, moved by up to so many pixels in each direction."""
NEAR = 0.95
"""Correlation of their edges above which two images are near copies (docs/measurements/data.md)."""
_PAIRS, _AT_ONCE = 32, 4096


class Copies(NamedTuple):
    """Numbers of test images with the same pixels as a training image, and with nearly the same."""

    exact: int
    near: int


def count_copies(test: Part, train: Part, queries: Tensor, bank: Tensor) -> Copies:
    """Compare each test image with its nearest training image, by their vectors (M, D) and (N, D).

    The closest pairs come first. If files have to be decoded, the search ends at a batch without a copy.
    """
    closeness, nearest = _nearest(queries, bank)
    exact = near = 0
    for rows in closeness.argsort(descending=True, stable=True).split(_PAIRS):
        first, second = read(test, rows, 2 * SIDE), read(train, nearest[rows], 2 * SIDE)
        same = torch.tensor([torch.equal(*pair) for pair in zip(first, second, strict=True)])
        alike = ~same & (likeness(first, second) > NEAR)
        exact, near = exact + int(same.sum()), near + int(alike.sum())
        if isinstance(test, FilePart) and not (same | alike).any():
            break
    return Copies(exact, near)


def likeness(first: list[Tensor], second: list[Tensor]) -> Tensor:
    """Return the highest correlation (N,) of the edges of N pairs of images (C, H, W), over small shifts."""
    one, other = _edges(first), _edges(second)
    inner, shifts = normalize(one[..., SHIFT:-SHIFT, SHIFT:-SHIFT].flatten(1)), range(2 * SHIFT + 1)
    side = one.shape[-1] - 2 * SHIFT
    moved = (normalize(other[..., y : y + side, x : x + side].flatten(1)) for y in shifts for x in shifts)
    return torch.stack([(inner * window).sum(1) for window in moved]).amax(0)


def _edges(images: list[Tensor]) -> Tensor:
    """Return differences of neighbouring pixels. Brightness alone is alike in all cells, faces or X-rays."""
    x = torch.cat([interpolate(one[None].float(), SIDE, mode="bilinear", antialias=True) for one in images])
    edges = torch.cat([x.diff(dim=2)[..., 1:], x.diff(dim=3)[..., 1:, :]], dim=1)
    return edges.where(edges.abs() > 1e-3, 0)  # rounding would give all blank images the same edges


def _nearest(queries: Tensor, bank: Tensor) -> tuple[Tensor, Tensor]:
    """Return the cosine (M,) of each centred query with its nearest row of the bank, and that row."""
    centre, cosines, rows = bank.mean(0), [], []
    for some in queries.split(_AT_ONCE):
        asked = normalize((some - centre).float())
        found = [(asked @ normalize((part - centre).float()).T).max(1) for part in bank.split(_AT_ONCE)]
        values, places = (torch.stack(column) for column in zip(*found, strict=True))
        best, part = values.max(0)
        cosines.append(best)
        rows.append(part * _AT_ONCE + places.gather(0, part[None])[0])
    return torch.cat(cosines).cpu(), torch.cat(rows).cpu()
