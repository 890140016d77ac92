"""Labels and groups that are given as Python objects."""

import csv
import hashlib
import io
import math
from collections.abc import Iterable, Mapping, Sequence
from numbers import Integral
from pathlib import Path
from typing import Any

from stopgrad._utils.files import write_text
from stopgrad.data.sources.caches.space import cache_folder
from stopgrad.data.sources.objects.items import columns_of
from stopgrad.errors import UsageError, unknown

Cell = str | int | float | None


def cell_of(value: Any) -> Cell:
    """Return a value of NumPy, torch or pandas as a plain one, or None if it is missing."""
    if hasattr(value, "item") and math.prod(value.shape) == 1:
        value = value.item()
    if isinstance(value, bytes):  # text in HDF5
        value = value.decode("utf-8", "backslashreplace")
    if value is None or type(value).__name__ in ("NAType", "NaTType"):
        return None
    if isinstance(value, float):
        return None if math.isnan(value) else int(value) if value.is_integer() else value
    if isinstance(value, Iterable) and not isinstance(value, str):
        raise UsageError(f"labels: expected one number or text for each image, got {type(value).__name__}")
    return value if isinstance(value, int) else str(value) or None


def label_of_item(value: Any, classes: Sequence[str]) -> Cell:
    """Return the label that a data set gives with an image. Masks, boxes and second views are none."""
    is_single = math.prod(getattr(value, "shape", [0])) == 1
    label = cell_of(value) if is_single or isinstance(value, str | int | float) else None
    return classes[label] if isinstance(label, int) and 0 <= label < len(classes) else label


def by_position(what: str, given: Any, images: Any, count: int, files: Iterable[str]) -> list[Cell]:
    """Return a value for each image, from a sequence, a mapping of positions, or the name of a column."""
    if isinstance(given, str):
        if given not in columns_of(images):
            raise unknown(f"{what}: column", given, [str(name) for name in columns_of(images)])
        classes = getattr(getattr(images, "features", {}).get(given), "names", ())
        return [label_of_item(cell_of(value), classes) for value in images[given]]
    if isinstance(given, Mapping):
        for row, file in enumerate(map(Path, files)):
            if file.stem.isdecimal() and (number := int(file.stem)) != row and number in given:
                raise UsageError(
                    f"{what}: the key {number} may mean a position or {file.name}; give a list, with one "
                    "value or None for each image"
                )
        if outside := [key for key in given if not isinstance(key, Integral) or not 0 <= int(key) < count]:
            raise UsageError(f"{what}: {outside[0]!r} is not the position of one of the {count:,} images")
        return [cell_of(given.get(row)) for row in range(count)]
    values = list(map(cell_of, given)) if hasattr(given, "__getitem__") else []
    if len(values) != count:
        raise UsageError(f"{what}: got {len(values):,} for {count:,} images; give one for each image")
    return values


def names_images(labels: Any) -> bool:
    """Whether labels say which file each belongs to: a DataFrame, or a mapping or Series with such keys."""
    keys = labels.keys() if hasattr(labels, "keys") else ()
    return bool(columns_of(labels)) or any(isinstance(key, str | Path) for key in keys)


def as_table(labels: Any) -> Path:
    """Write labels that name their images into the cache. Equal labels get the same file, so runs resume."""
    if hasattr(labels, "reset_index") and columns_of(labels) and labels.index.dtype.kind not in "iu":
        labels = labels.reset_index()
    if columns := columns_of(labels):
        rows = [columns, *zip(*(labels[name] for name in columns), strict=True)]
    else:
        rows = [("file", "label"), *labels.items()]
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows(map(cell_of, row) for row in rows)
    path = tables_folder() / f"{hashlib.sha256(text.getvalue().encode()).hexdigest()[:32]}.csv"
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_text(path, text.getvalue())
    return path


def tables_folder() -> Path:
    """Return the folder of `as_table`. A run must copy a table from there, since a cache may be deleted."""
    return cache_folder() / "labels"
