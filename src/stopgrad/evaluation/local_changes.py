"""Whether something has appeared in one of two nearly equal pictures, such as an animal before a camera.

Resizing, compression and exposure change a picture a little everywhere. An object changes it much in one
place, which a correlation of the whole pictures hardly notices. Shapes: C channels, S side.
"""

import torch
from torch import Tensor
from torch.nn.functional import avg_pool2d, interpolate, pad

from stopgrad.data.decoding.formats.raster import LUMA
from stopgrad.evaluation.copies import SIDE, motion_between, warped

SIDES = (SIDE, 2 * SIDE, 4 * SIDE, 8 * SIDE)
"""Sizes in pixels at which pictures are compared: the one nearest to the smaller picture."""
LEAST, TIMES_USUAL = 14.0, 2.0
"""A change exceeds so many grey levels, plus so many times the usual difference of the two pictures."""
COMPRESSED, RESIZED = 0.1, 0.25
"""Share of an edge's contrast by which a copy may overshoot it: one of the same size, and of another."""
CLIPPED, BRIGHT = 250, 190
"""An overexposed value, above the first, may have been anything above the second."""


def differ_in_one_place(first: Tensor, second: Tensor) -> bool:
    """Whether two pictures (C, H, W) of any sizes, with values up to 255, differ strongly somewhere."""
    largest, usual = differences(first, second)
    return largest > LEAST + TIMES_USUAL * usual


def differences(first: Tensor, second: Tensor) -> tuple[float, float]:
    """Return the largest local difference of two pictures, and the usual one, in grey levels."""
    overshoot = COMPRESSED if first.shape == second.shape else RESIZED
    first, second = _equally_sharp(first, second)
    if len(first) == len(LUMA) and (_is_grey(first) or _is_grey(second)):
        weights = torch.tensor(LUMA)[:, None, None] / sum(LUMA)
        first, second = ((picture * weights).sum(0, keepdim=True) for picture in (first, second))
    first, second = _overlap(first, second)
    # both ways, because a fit of the colours can hide an object, but cannot add one
    both = _unexplained(first, second, overshoot), _unexplained(second, first, overshoot)
    largest, usual = zip(*both, strict=True)
    return max(largest), min(usual)


def _is_grey(picture: Tensor) -> bool:
    return bool((picture.amax(0) - picture.amin(0)).max() < 1)


def _overlap(first: Tensor, second: Tensor) -> tuple[Tensor, Tensor]:
    """Align two pictures (C, S, S), and return the part that both show."""
    fixed, moving = (picture.mean(0)[None, None] for picture in (first, second))
    motion = motion_between(fixed, moving, min(first.shape[-1], 4 * SIDE))
    shared = (warped(torch.ones_like(fixed), motion, "zeros")[0, 0] > 0.99).nonzero()
    (top, left), (bottom, right) = shared[0].tolist(), shared[-1].tolist()
    inside = slice(None), slice(top + 1, bottom), slice(left + 1, right)
    return first[inside], warped(second[None], motion)[0][inside]


def _unexplained(picture: Tensor, other: Tensor, overshoot: float) -> tuple[float, float]:
    """Return the `differences` that remain if ``other`` gets the colours of ``picture``.

    A value may lie anywhere near the range of the values around it. So an edge that is blurred or
    slightly moved makes no difference.
    """
    fitted = _in_colours_of(picture, other)
    highest, lowest = _highest_around(fitted), -_highest_around(-fitted)
    slack = overshoot * (highest - lowest)
    beyond = (picture - picture.clamp(lowest - slack, highest + slack)).abs()
    beyond[(other > CLIPPED) & (picture > BRIGHT)] = 0
    usual = (picture - fitted)[:, ::2, ::2].abs().amax(0).median()
    # JPEG blurs colours much more than brightness, so one channel alone counts a third
    change = beyond.mean(0).maximum(beyond.amax(0) / 3)
    return float(avg_pool2d(change[None], 2, stride=1).max()), float(usual)


def _equally_sharp(first: Tensor, second: Tensor) -> list[Tensor]:
    """Return both pictures as float (C, S, S), without the details that only the larger one has."""
    smaller = [min(first.shape[axis], second.shape[axis], SIDES[-1]) for axis in (1, 2)]
    side = min(SIDES, key=lambda side: abs(side - min(smaller)))
    return [_resized(_resized(picture, smaller), [side, side]) for picture in (first, second)]


def _resized(picture: Tensor, size: list[int]) -> Tensor:
    """Return a picture (C, H, W) as floats with another height and width."""
    return interpolate(picture[None].float(), size, mode="bilinear", antialias=True)[0]


def _in_colours_of(target: Tensor, picture: Tensor) -> Tensor:
    """Give a picture the brightness, contrast, gamma and tint of another, by least squares."""
    values = picture.flatten(1) / 255
    terms = torch.cat([values, values.square(), torch.ones_like(values[:1])])
    some = slice(None, None, 7 if values.shape[1] > 4096 else 1)
    known, wanted = terms[:, some].double(), (target - picture).flatten(1)[:, some].double()
    weights = torch.linalg.solve(known @ known.T + 0.1 * torch.eye(len(terms)), known @ wanted.T)
    correction: Tensor = weights.T.float() @ terms
    return (picture + correction.reshape(picture.shape)).clamp(0, 255)


def _highest_around(picture: Tensor) -> Tensor:
    """Return the maximum of 5 x 5 pixels, or of 3 x 3 in small pictures."""
    reach = 1 if picture.shape[-1] <= 2 * SIDE else 2
    x = pad(picture, (reach,) * 4, mode="replicate")
    for _ in range(reach):  # several times as fast as max_pool2d
        x = x[:, :-2].maximum(x[:, 1:-1]).maximum(x[:, 2:])
        x = x[..., :-2].maximum(x[..., 1:-1]).maximum(x[..., 2:])
    return x
