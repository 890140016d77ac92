"""Where the tiles of a scene lie, and what they and objects are called. Pixels count from the top left."""

import re

import numpy as np
from numpy.typing import NDArray

_NAME = re.compile(r"(.+)/x(\d+)_y(\d+)_s(\d+)", re.DOTALL)
_OF_OBJECT = re.compile(r"(.+)/x(\d{1,9})_y(\d{1,9})(?:_w(\d{1,9})_h(\d{1,9})(?:_a(\d{1,9}))?)?", re.DOTALL)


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


def object_name(scene: str, x: int, y: int, width: int, height: int, area: int) -> str:
    """Return the id of an object, which is its place. A point has no width, and a box no area.

    >>> object_name("a.png", 3, 4, 0, 0, 0), object_name("a.png", 3, 4, 10, 12, 97)
    ('a.png/x3_y4', 'a.png/x3_y4_w10_h12_a97')
    """
    return f"{scene}/x{x}_y{y}" + (f"_w{width}_h{height}" if width else "") + (f"_a{area}" if area else "")


def parsed_object(name: str) -> tuple[str, list[int]] | None:
    """Return the scene and the numbers of `object_name`; None for any other name."""
    match = _OF_OBJECT.fullmatch(name)
    return None if match is None else (match[1], list(map(int, match.groups("0")[1:])))


def object_checksums(of_scenes: NDArray[np.int64], places: NDArray[np.int64]) -> NDArray[np.int64]:
    """Return a hash above 0 of each scene's checksum (N,) and each place (N, 5). Runs store these."""
    mixed = np.zeros(len(places), np.uint64)
    for column in (of_scenes, *places.T):
        mixed = (mixed ^ column.astype(np.uint64)) * np.uint64(0x9E3779B97F4A7C15)
        mixed ^= mixed >> np.uint64(29)
    return (mixed >> np.uint64(2)).astype(np.int64) | 1


def is_region(name: str) -> bool:
    """Whether a name is that of a tile or an object."""
    return file_of(name) != name


def file_of(name: str) -> str:
    """Return the file that an id names, which for a tile or an object is its scene."""
    region = _NAME.fullmatch(name) or _OF_OBJECT.fullmatch(name)
    return name if region is None else region[1]
