"""The headings by which the tables of ImageJ, CellProfiler, scikit-image and napari give positions."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from stopgrad.data.usual_names import some
from stopgrad.errors import UsageError

IMAGEJ, CELLPROFILER, SKIMAGE, NAPARI = "ImageJ", "CellProfiler", "scikit-image", "napari"
_BOX, _CORNERS, _POINT = ("x", "y", "width", "height"), ("x", "y", "x2", "y2"), ("x", "y")
_OF_IMAGEJ = {"Area", "Mean", "Perim.", "Circ.", "IntDen", "Feret", "Slice", "XM"}
_OF_CELLPROFILER = (
    tuple(f"AreaShape_BoundingBox{end}_{axis}" for end in ("Minimum", "Maximum") for axis in "XY"),
    ("Location_Center_X", "Location_Center_Y"),
    ("AreaShape_Center_X", "AreaShape_Center_Y"),
)


class Columns(NamedTuple):
    """The ``program`` of a table, the column of each role, and those of further axes, counted from 0."""

    program: str
    places: dict[str, int]
    planes: tuple[int, ...] = ()

    @property
    def shift(self) -> float:
        """What must be added to the numbers. Points in Python are indices, so 0 is the middle of a pixel."""
        return 0.5 if self.program != IMAGEJ and len(self.places) == 2 else 0.0


def program_columns(header: Sequence[str]) -> Columns | None:
    """Recognise a table by the exact headings of its program. A box is preferred to a point.

    >>> program_columns(["label", "centroid-0", "centroid-1"]).places
    {'x': 2, 'y': 1}

    Raises:
        UsageError: if it has the positions of several kinds of objects.
    """
    return _of_cellprofiler(header) or _of_arrays(header) or _of_imagej(header)


def _places(header: Sequence[str], roles: Sequence[str], titles: Sequence[str]) -> dict[str, int] | None:
    return dict(zip(roles, map(header.index, titles), strict=False)) if set(titles) <= set(header) else None


def _of_imagej(header: Sequence[str]) -> Columns | None:
    """X and Y are the centroid, and XM and YM the centre of mass. The corner of the box is BX and BY."""
    if places := _places(header, _BOX, ("BX", "BY", "Width", "Height")):
        return Columns(IMAGEJ, places)
    if "Width" in header:  # as in the list of the ROI Manager, whose X and Y are a corner in pixels
        return None
    places = _places(header, _POINT, ("X", "Y")) or _places(header, _POINT, ("XM", "YM"))
    if places and (_OF_IMAGEJ & set(header) or {"", "Label"} & set(header[: places["x"]])):
        return Columns(IMAGEJ, places)
    return None


def _of_cellprofiler(header: Sequence[str]) -> Columns | None:
    """In a database, each heading begins with the name of its objects."""
    for titles in _OF_CELLPROFILER:
        own = [
            title for title in header if re.fullmatch(rf"(?!Mean_|Median_|StDev_)(\w+_)?{titles[0]}", title)
        ]
        if len(own) > 1:
            raise UsageError(
                f"has several kinds of objects ({some(own)}); export each into a table of its own"
            )
        start = own[0].removesuffix(titles[0]) if own else ""
        if places := _places(header, _CORNERS, [start + title for title in titles]):
            return Columns(CELLPROFILER, places)
    return None


def _of_arrays(header: Sequence[str]) -> Columns | None:
    """These number the axes of the array, so the row comes before the column, and any slice before both."""

    def numbered(name: str) -> list[int]:
        count = next(number for number in range(len(header) + 1) if f"{name}-{number}" not in header)
        return [header.index(f"{name}-{number}") for number in range(count)]

    centre, box = numbered("centroid"), numbered("bbox")
    if len(box) in (4, 6):
        low, high = box[: len(box) // 2], box[len(box) // 2 :]
        places = dict(zip(_CORNERS, (low[-1], low[-2], high[-1], high[-2]), strict=True))
        return Columns(SKIMAGE, places, tuple((centre or low)[:-2]))
    for program, axes in ((SKIMAGE, centre or numbered("centroid_weighted")), (NAPARI, numbered("axis"))):
        if len(axes) > 1:
            return Columns(program, {"x": axes[-1], "y": axes[-2]}, tuple(axes[:-2]))
    return None
