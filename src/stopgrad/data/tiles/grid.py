"""Where the tiles of a scene lie, and what they are called. Positions are pixels from the top left."""

import re

import numpy as np
from numpy.typing import NDArray

_NAME = re.compile(r"(.+)/x(\d+)_y(\d+)_s(\d+)", re.DOTALL)


def starts(length: int, size: int) -> NDArray[np.int64]:
    """Return where tiles begin along one side. The last one is moved back, so that it needs no padding.

    >>> starts(100, 40).tolist(), starts(80, 40).tolist(), starts(30, 40).tolist()
    ([0, 40, 60], [0, 40], [0])
    """
    return np.minimum(np.arange(0, length, size, dtype=np.int64), max(0, length - size))


def corners(height: int, width: int, size: int) -> NDArray[np.int64]:
    """Return x and y of all N tiles of a scene, row by row, (N, 2)."""
    return np.stack(np.meshgrid(starts(width, size), starts(height, size)), -1).reshape(-1, 2)


def own_start(start: int, size: int) -> int:
    """Return where a tile ceases to overlap the one before it."""
    return start + -start % size


def tile_name(scene: str, x: int, y: int, size: int) -> str:
    """Return the id of a tile. It has the size, so that a label never passes to a tile of another size."""
    return f"{scene}/x{x}_y{y}_s{size}"


def parsed(name: str) -> tuple[str, int, int, int] | None:
    """Return the arguments of `tile_name`; None for the name of a file."""
    match = _NAME.fullmatch(name)
    return None if match is None else (match[1], int(match[2]), int(match[3]), int(match[4]))


def file_of(name: str) -> str:
    """Return the file that an id names, which for a tile is its scene."""
    tile = parsed(name)
    return name if tile is None else tile[0]
