"""Data sets that yield their own views: several in each item, or another one each time they are read."""

import copy
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
from torch import Tensor
from torch.utils.data import IterableDataset

from stopgrad._utils.caller import generators_kept, seed_generators
from stopgrad.data.in_memory.items import columns_of, is_a

TRIED = 4
"""So many items are read so many times, to see whether they change."""


def is_picture(value: object) -> bool:
    """Whether a value is an image of Pillow."""
    return is_a(value, "PIL.Image", "Image")


def is_input(value: object) -> bool:
    """Whether a value can be the input of an encoder, unlike a label."""
    return is_picture(value) or (isinstance(value, Tensor | np.ndarray) and math.prod(value.shape) > 1)


def views_in(item: Any) -> tuple[list[Any], Any]:
    """Return the views in a data set's item, and its label or None.

    >>> view = np.zeros(3)
    >>> items = [([view, view], 7), (view, view, 7), (view, 7), {"views": (view, view), "label": 7}]
    >>> [(len(views), label) for views, label in map(views_in, items)]
    [(2, 7), (2, 7), (1, 7), (2, 7)]
    """
    if isinstance(item, Mapping):
        inputs = [value for key, value in item.items() if key != "label" and views_in([value])[0]]
        return views_in(inputs)[0], item.get("label")
    first, *rest = item if isinstance(item, list | tuple) and item else [item]
    views = list(first) if isinstance(first, list | tuple) else [first]
    if not all(map(is_input, views)):
        return [], None
    while (
        not isinstance(first, list | tuple) and rest and is_input(rest[0]) and _form(rest[0]) == _form(first)
    ):
        views.append(rest.pop(0))
    return views, rest[0] if rest else None


@dataclass(frozen=True, eq=False)
class Yielded:
    """The views that a data set yields. Unlike other views, they are made from a position."""

    dataset: Any

    @classmethod
    def found_in(cls, data: Any) -> "Yielded | None":
        """Return the views of a data set; None if it has one fixed input for each item, or is none."""
        is_indexed = all(hasattr(data, name) for name in ("__len__", "__getitem__"))
        is_table = hasattr(data, "dtype") or (columns_of(data) and not is_a(data, "datasets", "Dataset"))
        if not is_indexed or is_table or isinstance(data, str | Mapping | IterableDataset) or not len(data):
            return None
        with generators_kept():
            item = data[0]
            entries = (
                item.values() if isinstance(item, Mapping) else item if isinstance(item, list | tuple) else ()
            )
            has_list = any(isinstance(one, list | tuple) and len(views_in([one])[0]) > 1 for one in entries)
            found = cls(data)
            changes = (found._changes(row) for row in range(min(TRIED, len(data))))
            return found if has_list or any(changes) else None

    def __call__(self, position: int) -> list[Any]:
        """Return one or more views of an item."""
        return views_in(self.dataset[position])[0]

    @property
    def transforms(self) -> list[Any]:
        """The ``transform`` of the data set, and of those that it wraps."""
        return [
            one.transform for one in _wrapped(self.dataset) if getattr(one, "transform", None) is not None
        ]

    def unchanged(self) -> Any:
        """Return a copy of the data set without its ``transform``, if that has fixed pictures, or None."""
        if not self.transforms:
            return None
        bare = _without_transform(self.dataset)
        try:
            is_plain = is_picture(Yielded(bare)(0)[0]) and Yielded.found_in(bare) is None
        except Exception:  # it needs its transform
            return None
        return bare if is_plain else None

    def _changes(self, position: int) -> bool:
        read = []
        for seed in range(TRIED):
            seed_generators(seed)
            read.append([_content(view) for view in self(position)])
        return any(views != read[0] for views in read)


def _content(view: Any) -> bytes:
    return np.asarray(view.float().numpy(force=True) if isinstance(view, Tensor) else view).tobytes()


def _form(view: Any) -> object:
    return (view.mode, view.size) if is_picture(view) else (view.dtype, tuple(view.shape))


def _wrapped(dataset: Any) -> Iterator[Any]:
    """Yield a data set and those inside it, as in torch's ``Subset`` and ``ConcatDataset``."""
    yield dataset
    own = getattr(dataset, "__dict__", {})
    for inner in [own["dataset"]] if "dataset" in own else own.get("datasets", ()):
        yield from _wrapped(inner)


def _without_transform(dataset: Any) -> Any:
    bare = copy.copy(dataset)
    own = getattr(bare, "__dict__", {})
    if "dataset" in own:
        own["dataset"] = _without_transform(own["dataset"])
    if "datasets" in own:
        own["datasets"] = [_without_transform(inner) for inner in own["datasets"]]
    if "transform" in own:
        own["transform"] = None
        if is_a(own.get("transforms"), "torchvision.datasets.vision", "StandardTransform"):
            own["transforms"] = None  # it holds the transform once more
    return bare
