"""The objects of one scene, as boxes and as runs of pixels. All formats are turned into these.

Shapes: N objects, R runs, P corners of a polygon.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.files.caches.file_checks import Ints
from stopgrad.errors import UsageError

LARGEST = 8192
"""Limit of the width and the height of an object."""
Runs = NDArray[np.integer[Any]]
"""Stretches of pixels (R, 3): their row, their first column, and the column after their last."""
Geometry = Sequence[float] | list[list[NDArray[np.float64]]] | Runs
"""A point (x, y), a box (left, top, right, bottom), a list of polygons with their rings (P, 2), or runs."""


class Outlines(NamedTuple):
    """N objects. A box has no runs, and a point also has no width and no height.

    Attributes:
        names: the user's own ids.
        boxes: left, top, right and bottom, (N, 4).
        counts: the number of runs of each.
        runs: those of all, counted from the corners of their boxes.
        outside: the number of further objects that have no pixel in the scene.
    """

    names: NDArray[np.str_]
    boxes: Ints
    counts: Ints
    runs: NDArray[np.uint16]
    outside: int = 0

    @classmethod
    def of_runs(cls, ids: NDArray[Any], runs: Runs) -> "Outlines":
        """Collect the runs that have the same one of the ``ids`` (R,)."""
        order = np.argsort(ids, kind="stable")
        ids, runs = ids[order], runs[order]
        firsts = np.flatnonzero(np.r_[len(ids) > 0, ids[1:] != ids[:-1]])
        low, high = (extreme.reduceat(runs, firsts) for extreme in (np.minimum, np.maximum))
        boxes = np.stack([low[:, 1], low[:, 0], high[:, 2], high[:, 0] + 1], 1).astype(np.int64)
        counts = np.diff(np.r_[firsts, len(ids)])
        del order
        for column, start in enumerate((0, 1, 1)):
            runs[:, column] -= np.repeat(low[:, start], counts)
        names = np.array(list(map(str, ids[firsts].tolist())), str)
        return cls(names, boxes, counts, runs.astype(np.uint16))._within_limit()

    @classmethod
    def of(cls, objects: Iterable[tuple[object, Geometry]], height: int, width: int) -> "Outlines":
        """Take objects with their ids. What lies beyond the edge of the scene is cut off."""
        names, boxes, runs, outside = [], [], [], 0
        for name, geometry in objects:
            box, own = _placed(name, geometry, height, width)
            if box is None:
                outside += 1
                continue
            names.append(str(name))
            boxes.append(box)
            runs.append(own)
        counts, every = np.fromiter(map(len, runs), np.int64), np.concatenate([_NO_RUNS, *runs])
        corners = np.array(boxes, np.int64).reshape(-1, 4)
        return cls(np.array(names, str), corners, counts, every, outside)._within_limit()

    @property
    def areas(self) -> Ints:
        """The number of pixels of each object; 0 for boxes and points."""
        sums = np.r_[0, np.cumsum(self.runs[:, 2] - self.runs[:, 1], dtype=np.int64)]
        return np.diff(sums[np.r_[0, self.counts.cumsum()]])

    @property
    def places(self) -> Ints:
        """Left, top, width, height and area of each object, (N, 5)."""
        return np.column_stack([self.boxes[:, :2], self.boxes[:, 2:] - self.boxes[:, :2], self.areas])

    def take(self, rows: Ints) -> "Outlines":
        """Return some objects, in this order."""
        counts, starts = self.counts[rows], (self.counts.cumsum() - self.counts)[rows]
        return Outlines(self.names[rows], self.boxes[rows], counts, self.runs[spans(starts, counts)])

    def _within_limit(self) -> "Outlines":
        if len(large := np.flatnonzero((self.boxes[:, 2:] - self.boxes[:, :2]).max(1, initial=0) > LARGEST)):
            raise UsageError(f"object {self.names[large[0]]} is more than {LARGEST:,} pixels wide or high")
        return self


_NO_RUNS = np.empty((0, 3), np.uint16)


def own_id(value: object) -> str:
    """Return a user's id as text. Programs such as pandas write whole numbers with a fraction.

    >>> own_id(4.0), own_id("4,0"), own_id("1.10"), own_id(None)
    ('4', '4', '1.10', '')
    """
    return "" if value is None else re.sub(r"^(\d+)[.,]0$", r"\1", str(value))


def spans(starts: Ints, lengths: Ints) -> Ints:
    """Return the numbers of several ranges, one after the other.

    >>> spans(np.array([5, 0]), np.array([2, 3])).tolist()
    [5, 6, 0, 1, 2]
    """
    return np.asarray(np.repeat(starts - lengths.cumsum() + lengths, lengths) + np.arange(lengths.sum()))


def painted(runs: Runs, height: int, width: int) -> NDArray[np.bool_]:
    """Return the pixels of runs that lie within a picture of this size."""
    inside, (rows, starts, ends) = np.zeros(height * width, bool), runs.astype(np.int64).T
    inside[spans(rows * width + starts, ends - starts)] = True
    return inside.reshape(height, width)


def runs_in(ids: NDArray[Any]) -> tuple[NDArray[Any], Runs]:
    """Return the value and the place of each run of equal values in an image (H, W), except those of 0."""
    begins = np.ones((len(ids), ids.shape[1] + 1), bool)
    begins[:, 1:-1] = ids[:, 1:] != ids[:, :-1]
    rows, columns = begins.nonzero()
    at = np.flatnonzero(columns < ids.shape[1])
    at = at[ids[rows[at], columns[at]] != 0]
    return ids[rows[at], columns[at]], np.stack([rows[at], columns[at], columns[at + 1]], 1).astype(np.int32)


def _placed(
    name: object, geometry: Geometry, height: int, width: int
) -> tuple[tuple[int, ...] | None, NDArray[np.uint16]]:
    """Return the box and the runs of an object; no box if it is outside the scene, or has no area."""
    if isinstance(geometry, list):
        runs = np.concatenate([_filled(name, rings, height, width) for rings in geometry])
    elif isinstance(geometry, np.ndarray):
        runs = geometry
    else:
        return _box(name, geometry, height, width), _NO_RUNS
    if not len(runs):
        return None, _NO_RUNS
    (top, left, _), (last, _, right) = runs.min(0).tolist(), runs.max(0).tolist()
    return (left, top, right, last + 1), (runs - (top, left, left)).astype(np.uint16)


def _box(name: object, numbers: Sequence[float], height: int, width: int) -> tuple[int, ...] | None:
    if not all(abs(number) < 1e9 for number in numbers):
        raise _no_place(name)
    if len(numbers) == 2:
        x, y = numbers
        is_inside = -1 <= x <= width and -1 <= y <= height  # some programs count from 1
        return (min(max(int(x), 0), width - 1), min(max(int(y), 0), height - 1)) * 2 if is_inside else None
    left, top, right, bottom = (int(number + 0.5 + 1e-6) for number in numbers)
    if numbers[2] < numbers[0] or numbers[3] < numbers[1]:
        raise UsageError(f"the box of object {name} ends before it begins")
    box = max(left, 0), max(top, 0), min(right, width), min(bottom, height)
    return box if box[2] > box[0] and box[3] > box[1] else None


def _filled(name: object, rings: Sequence[NDArray[np.float64]], height: int, width: int) -> Runs:
    """Return the pixels whose centres lie in a polygon. Its further rings are holes."""
    start, end = np.concatenate(rings), np.concatenate([np.roll(ring, -1, 0) for ring in rings])
    if not (np.abs(start) < 1e9).all():
        raise _no_place(name)
    first, last = np.ceil(np.sort([start[:, 1], end[:, 1]], 0) - 0.5).clip(0, height).astype(np.int64)
    rows, edge = spans(first, last - first), np.repeat(np.arange(len(start)), last - first)
    (x, y), (across, down) = start[edge].T, (end - start)[edge].T
    crossings = np.ceil(x + (rows + 0.5 - y) * across / down - 0.5).clip(0, width).astype(np.int64)
    order = np.lexsort((crossings, rows))  # each row crosses the outline an even number of times
    runs = np.stack([rows[order[::2]], crossings[order[::2]], crossings[order[1::2]]], 1)
    return np.asarray(runs[runs[:, 2] > runs[:, 1]])


def _no_place(name: object) -> UsageError:
    return UsageError(f"object {name} has a coordinate that is no number, or far too large")
