"""Data sets that yield their own views: several in each item, or another one each time they are read."""

import copy
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from torch import Tensor
from torch.utils.data import IterableDataset

from stopgrad._utils.caller import generators_kept, seed_generators
from stopgrad.data.in_memory.items import columns_of, is_a, label_among

TRIED = 4
"""So many items are read so many times, to see whether they change."""
MOST_LEVELS = 64
"""A mask has at most so many different values, unless they are whole numbers."""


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
    >>> views_in((31, [view, view], 7))[1]  # with its position first, as in solo-learn
    7
    >>> views_in((view, np.zeros((2, 2)), 7))[1]  # after a mask
    7
    """
    if isinstance(item, Mapping):
        inputs = [value for key, value in item.items() if key != "label" and views_in([value])[0]]
        return views_in(inputs)[0], item.get("label")
    first, *rest = item if isinstance(item, list | tuple) and item else [item]
    if rest and isinstance(first, int | np.integer):
        first, *rest = rest
    views = list(first) if isinstance(first, list | tuple) else [first]
    if not all(map(is_input, views)):
        return [], None
    while (
        not isinstance(first, list | tuple) and rest and is_input(rest[0]) and _form(rest[0]) == _form(first)
    ):
        views.append(rest.pop(0))
    return views, label_among(rest)


@dataclass(frozen=True, eq=False)
class Yielded:
    """The views that a data set yields. Unlike other views, they are made from a position.

    Attributes:
        column: the key of the views, if the items are dictionaries and the user has named it.
        masks: the places among an item's arrays that hold masks, and no views.
        masked: the keys that do so in a dictionary.
    """

    dataset: Any
    column: str | None = None
    masks: tuple[int, ...] = ()
    masked: tuple[Any, ...] = ()

    @classmethod
    def found_in(cls, data: Any, column: str | None = None) -> "Yielded | None":
        """Return the views of a data set; None if it has one fixed input for each item, or is none."""
        is_indexed = all(hasattr(data, name) for name in ("__len__", "__getitem__"))
        is_table = hasattr(data, "dtype") or (columns_of(data) and not is_a(data, "datasets", "Dataset"))
        if not is_indexed or is_table or isinstance(data, str | Mapping | IterableDataset) or not len(data):
            return None
        with generators_kept():
            found, rows = cls(data, column), range(min(TRIED, len(data)))
            if isinstance(item := found._named(0), Mapping):
                found = replace(found, masked=_keys_of_masks([found._named(row) for row in rows]))
                item = found._named(0)
            entries = (
                item.values() if isinstance(item, Mapping) else item if isinstance(item, list | tuple) else ()
            )
            has_list = any(isinstance(one, list | tuple) and len(views_in([one])[0]) > 1 for one in entries)
            if not has_list and not isinstance(item, Mapping):
                masks = _masks_among([read for row in rows for read in found._read(row)])
                found = replace(found, masks=tuple(at for at in masks if at))  # the image comes first
            return found if has_list or any(map(found._changes, rows)) else None

    def __call__(self, position: int) -> list[Any]:
        """Return one or more views of an item."""
        return self.item(position)[0]

    def item(self, position: int) -> tuple[list[Any], Any]:
        """Return the views of an item, and its label or None."""
        views, label = views_in(self._named(position))
        return [view for place, view in enumerate(views) if place not in self.masks], label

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
            is_plain = (
                is_picture(Yielded(bare, self.column)(0)[0]) and Yielded.found_in(bare, self.column) is None
            )
        except Exception:  # it needs its transform
            return None
        return bare if is_plain else None

    def _named(self, position: int) -> Any:
        item = self.dataset[position]
        if isinstance(item, Mapping) and self.column in item:
            return {self.column: item[self.column], "label": item.get("label")}
        return {key: one for key, one in item.items() if key not in self.masked} if self.masked else item

    def _read(self, position: int) -> list[list[np.ndarray]]:
        """Return the views of an item with several seeds."""
        read = []
        for seed in range(TRIED):
            seed_generators(seed)
            read.append([_values(view) for view in self(position)])
        return read

    def _changes(self, position: int) -> bool:
        read = [[view.tobytes() for view in views] for views in self._read(position)]
        return any(views != read[0] for views in read)


def _keys_of_masks(items: list[Mapping[Any, Any]]) -> tuple[Any, ...]:
    """Return the keys under which every item has a mask beside an image, whatever their shapes are."""
    keys = [key for key in items[0] if key != "label" and all(views_in([one.get(key)])[0] for one in items)]
    firsts = [[_values(views_in([item[key]])[0][0]) for key in keys] for item in items]
    return tuple(keys[place] for place in _masks_among(firsts))


def _masks_among(items: list[list[np.ndarray]]) -> tuple[int, ...]:
    """Return the places at which every item has a mask beside an image."""
    places = range(min(map(len, items)))
    return tuple(at for at in places if all(any(_is_mask(item[at], one) for one in item) for item in items))


def _is_mask(values: np.ndarray, image: np.ndarray) -> bool:
    """Whether an array has far fewer different values than an image, and only a few or only whole numbers."""
    own, other = np.unique(values), np.unique(image)
    are_numbers = bool((own % 1 == 0).all() and (other % 1 != 0).any())
    return 4 * len(own) < len(other) and (len(own) <= MOST_LEVELS or are_numbers)


def _values(view: Any) -> np.ndarray:
    return np.array(view.float().numpy(force=True) if isinstance(view, Tensor) else view)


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
