"""Find objects again after a new segmentation, by their places alone. In doubt, none is found.

A *place* is left, top, width, height and area, as in an object's name. Shapes: M earlier places, N objects.
"""

import numpy as np
from numpy.typing import NDArray

from stopgrad.data.files.caches.file_checks import Ints

OVERLAP = 0.5
"""Least intersection over union of the two boxes."""
GROWTH = 1.5
"""Largest factor between the two areas."""
WITHIN = 0.7
"""Share of its box with which a piece lies in that of the whole."""
Floats = NDArray[np.float64]


def followed(earlier: Ints, now: Ints, point: float, others: Ints | None = None) -> Ints:
    """Return which of the places ``now`` (N, 5) each ``earlier`` one (M, 5) has become, or -1.

    Args:
        earlier: the places to find. They differ from each other.
        now: all objects of the scene.
        point: the side of the box that stands for a point.
        others: all objects of an earlier segmentation, if known. They show which have been merged.
    """
    wanted, exact = len(earlier), {place: at for at, place in enumerate(map(tuple, now.tolist()))}
    known = set() if others is None else set(map(tuple, others.tolist()))
    places = list(map(tuple, earlier.tolist()))
    is_known = np.array([place in known for place in places], bool)
    places += sorted(known.difference(places))
    same = np.array([exact.get(place, -1) for place in places], np.int64)
    if not len(now) or (same[:wanted] >= 0).all():
        return same[:wanted]
    old, new = _Boxes(np.array(places), point), _Boxes(now, point)
    i, j = old.touching(new)
    shared = old.shared(i, new, j)
    fits = shared >= OVERLAP * (old.size[i] + new.size[j] - shared)
    found = np.full(len(places), -1)
    found[i[fits]] = j[fits]
    # an object that has stayed as it was has no other successor
    claims = np.where(same >= 0, np.arange(len(places)), -1)
    claimed = np.r_[same[claims >= 0], j[fits & (same[i] < 0)]]
    claimant = np.r_[claims[claims >= 0], i[fits & (same[i] < 0)]]
    of_wanted, of_all = (
        np.bincount(own, minlength=len(now)) for own in (claimed[claimant < wanted], claimed)
    )
    is_sure = np.bincount(i[fits], minlength=len(places)) == 1
    is_sure[:wanted] &= np.where(is_known, of_all[found[:wanted]], of_wanted[found[:wanted]]) == 1

    has_areas = (old.area > 0) & (new.area[found] > 0)
    before, after = (
        np.where(has_areas, old.area, old.size),
        np.where(has_areas, new.area[found], new.size[found]),
    )
    is_sure &= np.maximum(before, after) <= GROWTH * np.minimum(before, after)
    # a further piece that makes up for a change of area tells of a split, or of a merger
    is_piece = (shared >= WITHIN * new.size[j]) & (j != found[i])
    piece = np.where(has_areas[i] & (new.area[j] > 0), new.area[j], new.size[j])
    is_sure[i[is_piece & (piece < 2 * (before - after)[i])]] = False
    owner = np.full(len(now), -1)
    owner[found[:wanted][is_sure[:wanted]]] = np.flatnonzero(is_sure[:wanted])
    is_piece = (shared >= WITHIN * old.size[i]) & (owner[j] >= 0) & (owner[j] != i)
    piece = np.where(has_areas[owner[j]] & (old.area[i] > 0), old.area[i], old.size[i])
    is_sure[owner[j][is_piece & (piece < 2 * (after - before)[owner[j]])]] = False
    return np.where(same >= 0, same, np.where(is_sure, found, -1))[:wanted]


def overlapping(earlier: Ints, now: Ints, point: float) -> Ints:
    """Return those of the places ``now`` that share most of the smaller box with an ``earlier`` one."""
    old, new = _Boxes(earlier, point), _Boxes(now, point)
    i, j = old.touching(new)
    return np.unique(j[2 * old.shared(i, new, j) >= np.minimum(old.size[i], new.size[j])])


class _Boxes:
    """The corners, the ``size`` and the ``area`` of the boxes of some places."""

    def __init__(self, places: Ints, point: float) -> None:
        margin = np.where(places[:, 2:3] > 0, 0, point / 2)
        self.low, self.high = places[:, :2] - margin, places[:, :2] + places[:, 2:4] + margin
        self.size, self.area = (self.high - self.low).prod(1), places[:, 4]

    def touching(self, other: "_Boxes") -> tuple[Ints, Ints]:
        """Return the pairs of a box and another in which one is near the centre of its partner."""
        (i, j), (back, forth) = self._around(other), other._around(self)
        pairs = np.unique(np.r_[i, forth] * len(other.size) + np.r_[j, back])
        return np.divmod(pairs, max(1, len(other.size)))

    def _around(self, other: "_Boxes") -> tuple[Ints, Ints]:
        from scipy.spatial import KDTree  # here, because it would delay every command

        tree, reach = KDTree((other.low + other.high) / 2), (self.high - self.low).max(1) / 2
        near = tree.query_ball_point((self.low + self.high) / 2, reach, p=np.inf)
        own = np.repeat(np.arange(len(near)), list(map(len, near)))
        return own, np.fromiter((at for some in near for at in some), np.int64)

    def shared(self, own: Ints, other: "_Boxes", theirs: Ints) -> Floats:
        """Return the area that the boxes of each pair have in common."""
        sides = np.minimum(self.high[own], other.high[theirs]) - np.maximum(self.low[own], other.low[theirs])
        return np.asarray(sides.clip(0).prod(1))
