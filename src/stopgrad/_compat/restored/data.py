"""Old arguments and methods of data sets, batches and random draws."""

from collections.abc import Sequence
from math import prod
from typing import Any

from torch import Tensor

from stopgrad._compat.calls import Function
from stopgrad.data.augment.draws import Draws, normals
from stopgrad.data.sources import Part, Skipped


def normal(self: Draws, stream: str, shape: tuple[int, ...] = ()) -> Tensor:
    """Return standard normal numbers, (B, *shape)."""
    return normals(self.keys(stream), prod(shape)).view(-1, *shape)


def batches(new: Function, self: Any, *args: Any, each: Function = map, **kwargs: Any) -> None:
    """Pass ``each`` under its new name."""
    new(self, *args, map_views=each, **kwargs)


def dataset(
    new: Function,
    self: Any,
    name: str,
    classes: tuple[str, ...] | None,
    channels: int,
    mean: tuple[float, ...],
    std: tuple[float, ...],
    train: Part,
    val: Part,
    test: Part,
    probe: Part,
    skipped: Sequence[Skipped] = (),
    **fields: Any,
) -> None:
    """Create a data set. `dataclasses.replace` also passes today's ``fields``."""
    fields = {"probe_rows": None, **fields, "left_out": tuple(skipped)}
    new(self, name, classes, channels, mean, std, train, val, test, probe, **fields)
