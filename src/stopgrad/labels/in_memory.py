"""Labels that a program holds: an array, a mapping or a DataFrame. They are read as a table would be."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import ArrayLike

from stopgrad.data.sources.labels.sheet import as_text, csv_text
from stopgrad.errors import UsageError

LabelsLike: TypeAlias = str | Path | Mapping[Any, Any] | ArrayLike | None
"""The path of a table, a label for each image in their order, labels by id, or a DataFrame."""


def is_in_memory(labels: LabelsLike) -> bool:
    """Whether labels are given themselves, and not by the name of a file."""
    return labels is not None and not isinstance(labels, str | os.PathLike)


def table_text(labels: Any, ids: Sequence[str]) -> str:
    """Return labels as CSV; `UsageError` if an array has not one for each of the images ``ids``.

    >>> table_text([1, -1], "ab").split()
    ['id,label', 'a,1', 'b,']
    """
    if hasattr(labels, "columns"):
        columns = {str(name): list(labels[name]) for name in labels.columns}
        if _has_names(labels):
            columns = {str(labels.index.name or "file"): list(labels.index), **columns}
    elif isinstance(labels, Mapping) or _has_names(labels):
        columns = {"id": list(labels.keys()), _question(labels): [label for _, label in labels.items()]}
    else:
        values = np.asarray(labels.tolist() if hasattr(labels, "tolist") else labels, dtype=object)
        if values.shape != (len(ids),):
            raise UsageError(
                f"labels: needs one label for each of the {len(ids):,} images, but has the shape "
                f"{values.shape}; mark images without a label by None, or give a mapping from ids to labels"
            )
        if set(map(_cell, values)) <= {"", *map(_cell, (1, 1.0, -1, -1.0))}:  # in a table, two classes
            values = np.array([value if _cell(value).startswith("1") else None for value in values], object)
        columns = {"id": list(ids), _question(labels): values.tolist()}
    cells = ([_cell(value) for value in column] for column in columns.values())
    return csv_text([list(columns), *zip(*cells, strict=True)])


def _has_names(labels: Any) -> bool:
    """Whether the index of a Series or a DataFrame names images."""
    return hasattr(labels, "iloc") and any(isinstance(name, str | os.PathLike) for name in labels.index[:1])


def _question(labels: Any) -> str:
    name = getattr(labels, "name", None)
    return name if isinstance(name, str) and name not in ("", "id") else "label"


def _cell(value: Any) -> str:
    value = value.item() if hasattr(value, "item") else value
    if isinstance(value, bytes):  # text in HDF5
        value = value.decode("utf-8", "backslashreplace")
    is_missing = value is None or (not isinstance(value, str) and str(value) in ("nan", "<NA>", "NaT"))
    return "" if is_missing else as_text(str(value))
