"""Take single images out of lists, arrays, data sets and tables. Their libraries are not imported."""

import os
import sys
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any

import numpy as np
import torch
from torch.utils.data import ConcatDataset, IterableDataset, Subset

from stopgrad.data.decoding.decode import SUFFIXES, suffix_of
from stopgrad.data.in_memory.axes import check_stack
from stopgrad.data.in_memory.normalised import Normalisation, stated_by
from stopgrad.errors import UsageError, first_line, unknown


@dataclass(frozen=True)
class Items:
    """``count`` images. ``get(i)`` returns one with its label or None.

    ``names(i)`` has the names of the numbers that this label may be. ``paths`` is given if all images are
    files.
    """

    count: int
    get: Callable[[int], tuple[Any, Any]]
    names: Callable[[int], Mapping[int, str]] = lambda _: {}
    paths: Sequence[str] = ()
    normalisations: Sequence[Normalisation] = ()
    """Those among the transforms of a data set."""
    origins: Sequence[str] = ()
    """The file of each image, if a data set lists them as ``ImageFolder`` does."""


def is_a(value: object, module: str, name: str) -> bool:
    """Whether a value has a class of another library. That is impossible unless it has been imported."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def columns_of(table: Any) -> list[Any]:
    """Return the columns of a DataFrame or a Hugging Face data set; none for other objects."""
    return list(table.column_names if is_a(table, "datasets", "Dataset") else getattr(table, "columns", ()))


def items_of(images: Any, axes: str | None, column: str | None) -> Items:
    """Open any collection of images; `UsageError` if it is none."""
    if is_a(images, "datasets", "Dataset"):
        return _of_huggingface(images, column)
    if columns := columns_of(images):
        first = {name: next(iter(images[name]), None) for name in columns}
        images, column = images[_chosen(columns, with_images(first), column)], None
    if isinstance(images, Iterator) or hasattr(images, "to_list"):  # a Series is not indexed by position
        images = list(images)
    if _holds_numbers(images):
        check_stack(images.shape, axes)
        before = (slice(None),) * (axes or "N").index("N")
        return Items(images.shape[len(before)], lambda i: (images[(*before, i)], None))
    _check_indexed(images)
    paths = []
    if isinstance(images, list | tuple | np.ndarray) and all(map(_is_path, images)):
        paths = [os.path.abspath(os.path.expanduser(path)) for path in images]
    about = _names_by_image(images), paths, stated_by(images), _origins_of(images)
    return Items(len(images), lambda i: _unpacked(images[i], column), *about)


def _holds_numbers(images: Any) -> bool:
    kind = getattr(getattr(images, "dtype", None), "kind", "O")
    return isinstance(images, torch.Tensor) or kind in "buifc"


def _check_indexed(images: Any) -> None:
    kind = type(images).__name__
    if hasattr(images, "keys") and not isinstance(images, torch.utils.data.Dataset):
        raise UsageError(f"images: choose one entry of this {kind}: {', '.join(map(str, images.keys()))}")
    if isinstance(images, IterableDataset) or not all(hasattr(images, m) for m in ("__len__", "__getitem__")):
        advice = "give its .dataset" if hasattr(images, "dataset") else "give a list, an array or a data set"
        raise UsageError(f"images: {kind} has no images by position; {advice}")


def _names_by_image(dataset: Any) -> Callable[[int], Mapping[int, str]]:
    """Return the function `Items.names`. Each of the data sets that were joined has its own numbers."""
    names = {id(part): _names_of(part) for part in _parts_of(dataset)}
    first, *others = [own for own in names.values() if own] or [{}]
    usual = first if all(own == first for own in others) else {}  # for parts that have only numbers
    return lambda i: names[id(_part_with(dataset, i))] or usual


def _parts_of(dataset: Any) -> list[Any]:
    if isinstance(dataset, ConcatDataset):
        return [part for joined in dataset.datasets for part in _parts_of(joined)]
    return _parts_of(dataset.dataset) if isinstance(dataset, Subset) else [dataset]


def _part_with(dataset: Any, i: int) -> Any:
    """Return the innermost data set that gives an item."""
    if isinstance(dataset, ConcatDataset):
        at = bisect_right(starts := [0, *dataset.cumulative_sizes], i % len(dataset)) - 1
        return _part_with(dataset.datasets[at], i % len(dataset) - starts[at])
    return _part_with(dataset.dataset, int(dataset.indices[i])) if isinstance(dataset, Subset) else dataset


def _origins_of(dataset: Any) -> list[str]:
    """Return `Items.origins`, with "" for an image whose file is not known."""
    if isinstance(dataset, ConcatDataset):
        return [file for part in dataset.datasets for file in _origins_of(part) or [""] * len(part)]  # type: ignore[arg-type]
    if isinstance(dataset, Subset):
        files = _origins_of(dataset.dataset)
        return [files[i] for i in dataset.indices] if files else []
    is_folder = is_a(dataset, "torchvision.datasets", "DatasetFolder") and len(dataset.samples) == len(
        dataset
    )
    return [str(sample[0]) for sample in dataset.samples] if is_folder else []


def _names_of(dataset: Any) -> dict[int, str]:
    """Return the names that a data set has for its numbers, as those of torchvision or Hugging Face do."""
    if is_a(dataset, "datasets", "Dataset"):
        return dict(enumerate(getattr(dataset.features.get("label"), "names", ())))
    if getattr(dataset, "target_transform", None):
        return {}
    classes, number_of = getattr(dataset, "classes", None), getattr(dataset, "class_to_idx", None)
    classes = classes if isinstance(classes, list | tuple) else ()
    # ImageNet has a tuple of synonyms for each class
    if not isinstance(number_of, Mapping) or any(isinstance(name, tuple) for name in classes):
        return dict(enumerate(map(str, classes)))
    names: dict[int, str] = {}
    for name, number in number_of.items():  # several folders may be one class
        names[number] = f"{names[number]}+{name}" if number in names else str(name)
    return names


def _is_path(value: object) -> bool:
    if isinstance(value, str) and "://" in value:
        raise UsageError("images: a list cannot hold URLs; give the URL of their folder")
    return isinstance(value, str | os.PathLike)


def with_images(row: Mapping[Any, Any]) -> list[Any]:
    """Return the columns of a row that hold pixels, or else those that name image files."""
    pixels = [
        name
        for name, cell in row.items()
        if getattr(cell, "ndim", 0) >= 2 or is_a(cell, "PIL.Image", "Image") or isinstance(cell, bytes)
    ]
    texts = {name: str(cell) for name, cell in row.items() if isinstance(cell, str | os.PathLike)}
    return pixels or [name for name, text in texts.items() if suffix_of(text) in SUFFIXES]


def _chosen(columns: list[Any], suitable: list[Any], column: str | None) -> Any:
    if column is not None:
        if column not in columns:
            raise unknown("images: column", str(column), [str(name) for name in columns])
        return column
    if len(suitable) != 1:
        names = ", ".join(map(str, suitable or columns))
        raise UsageError(f"images: choose their column with sg.Images(images, column=NAME), one of {names}")
    return suitable[0]


def _unpacked(item: Any, column: str | None) -> tuple[Any, Any]:
    """Return the image and the label of a data set's item: an image, a tuple or a mapping."""
    if isinstance(item, Mapping):
        return item[_chosen(list(item), with_images(item), column)], item.get("label")
    if isinstance(item, tuple | list):
        return item[0], label_among(item[1:])
    return item, None


def label_among(entries: Sequence[Any]) -> Any:
    """Return the label among what follows an item's image. A mask may come before it.

    >>> label_among([np.zeros((4, 4)), 3]), label_among([3, np.zeros((4, 4))]), label_among([])
    (3, 3, None)
    """
    flat = [one for one in entries if getattr(one, "ndim", 0) < 2 and not hasattr(one, "getbands")]
    return next(iter(flat or entries), None)


def _opened_by_datasets(path: str | None) -> str | bytes | None:
    """Return a path on a disk as it is, and the bytes of one such as zip://0.png::train.zip."""
    if path is None or "://" not in path:
        return path
    try:
        with import_module("datasets.utils.file_utils").xopen(path, "rb") as file:
            return bytes(file.read())
    except Exception as error:  # each kind of storage raises its own exceptions
        raise UsageError(f"images: {path.partition('::')[0]} cannot be read ({first_line(error)})") from error


def _of_huggingface(data: Any, column: str | None) -> Items:
    library = sys.modules["datasets"]

    def columns(*kinds: type) -> list[str]:
        return [name for name, feature in data.features.items() if isinstance(feature, kinds)]

    if data.format["type"] == "custom" or not len(data):  # its transform decides what an image is
        return Items(len(data), lambda i: _unpacked(data[i], column), _names_by_image(data))
    suitable = columns(library.Image, library.Array2D, library.Array3D) or with_images(data[0])
    image = _chosen(data.column_names, suitable, column)
    feature = data.features[image]
    rows = data.with_format(None).select_columns([image])
    if isinstance(feature, library.Image) and feature.mode is None:  # Pillow would drop bits and bands
        rows = rows.cast_column(image, library.Image(decode=False))

    def get(i: int) -> tuple[Any, Any]:
        cell = rows[i][image]
        if isinstance(cell, Mapping):
            cell = cell["bytes"] or _opened_by_datasets(cell["path"])
        elif isinstance(cell, list):
            cell = np.array(cell, getattr(feature, "dtype", None))
        return cell, None

    return Items(len(rows), get)
