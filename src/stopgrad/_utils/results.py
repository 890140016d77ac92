"""What the jobs return: dictionaries with typed attributes, which also give their table or vectors."""

from collections.abc import Mapping
from inspect import get_annotations
from typing import TYPE_CHECKING, Any

import numpy as np
import yaml
from numpy.typing import NDArray

from stopgrad._utils.extras import require

if TYPE_CHECKING:
    from pandas import DataFrame


class Result(dict[str, Any]):
    """The dictionary that ``--json`` prints. The entries that a subclass annotates are attributes too.

    >>> class Count(Result):
    ...     images: int
    >>> Count(images=3).images, Count(images=3) == {"images": 3}
    (3, True)
    """

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        for name in get_annotations(cls):
            if not name.startswith("_") and not hasattr(cls, name):
                setattr(cls, name, _entry(name))


def _entry(name: str) -> property:
    def read(result: Result) -> Any:
        if name not in result:
            raise AttributeError(f"this result has no '{name}'")
        return result[name]

    return property(read)


for _dumper in (yaml.SafeDumper, yaml.Dumper):  # PyYAML does not take a subclass for a dictionary
    _dumper.add_multi_representer(Result, _dumper.represent_dict)


class TableResult(Result):
    """A result with a table, which is not among its entries."""

    run: str
    data: str
    images: int
    reused: int
    skipped: list[dict[str, str]]
    notes: list[str]

    def __init__(self, entries: Any = (), columns: Mapping[str, list[Any]] | None = None) -> None:
        super().__init__(entries)
        self._columns = dict(columns or {})

    @property
    def table(self) -> "DataFrame":
        """The table. It needs pandas."""
        return require("pandas", "data").DataFrame(self._columns)

    def column(self, name: str) -> NDArray[Any]:
        """Return one column of the table, without pandas."""
        return np.array(self._columns[name])
