"""The order of names, and of values that may not be in that of their images. pandas is not imported."""

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Any

from stopgrad.errors import UsageError


def natural(name: str) -> tuple[bool, list[str | float], str]:
    """Return the key that sorts the numbers in names by their value, and an empty name last.

    >>> sorted(["", "day10", "Day2", "0.5 mM", "0.25 mM"], key=natural)
    ['0.25 mM', '0.5 mM', 'Day2', 'day10', '']
    """
    parts = re.split(r"([0-9]+(?:\.[0-9]+)?)", name.casefold().replace("/", "\0"))
    return not name, [float(part) if at % 2 else part for at, part in enumerate(parts)], name


def has_index(values: Any) -> bool:
    """Whether this is a Series or a DataFrame of pandas."""
    return hasattr(values, "iloc") and hasattr(values, "index")


def counts_rows(index: Any) -> bool:
    """Whether an index is the one that pandas gives by default, which says no more than the position."""
    return index.name is None and index.tolist() == list(range(len(index)))


def shares_index(series: Any, table: Any) -> bool:
    """Whether both are of pandas, and one index is a part of the other."""
    if not has_index(series) or not has_index(table):
        return False
    ours, theirs = series.index, table.index
    if ours.equals(theirs):
        return True
    are_unique = ours.is_unique and (theirs.is_unique or len(ours) != len(theirs))
    return bool(are_unique and (ours.isin(theirs).all() or theirs.isin(ours).all()))


def matched(what: str, series: Any, table: Any) -> Any:
    """Return a Series in the order of a table with which it `shares_index`. Missing rows get NaN.

    A default index may as well mean positions. Unless the table's own column tells which is meant, this is
    ambiguous, and raises `UsageError`.
    """
    if series.index.equals(table.index):
        return series
    by_index = series.astype(object).reindex(table.index)
    if series.name in list(getattr(table, "columns", ())):
        own = table[series.name].astype(object)
        if own.where(by_index.notna()).equals(by_index.where(by_index.notna())):
            return by_index
        if own.reset_index(drop=True).equals(series.astype(object).reset_index(drop=True)):
            return series
    fewest = min(len(series), len(table))
    if any(len(one) == fewest and counts_rows(one.index) for one in (series, table)):
        if len(series) == len(table):
            raise ambiguous_index(what)
        return series
    return by_index


def shuffles_rows(index: Any) -> bool:
    """Whether an index has the positions of its rows, from 0 or from 1, in another order.

    The index of a part of a table cannot be mistaken for positions.
    """
    rows = set(index)
    is_all = rows in (set(range(len(index))), set(range(1, len(index) + 1)))
    return is_all and not index.is_monotonic_increasing


def ambiguous_index(what: str) -> UsageError:
    """Return the error for a Series whose order and whose index pair it with different images."""
    return UsageError(
        f"{what}: the index of the Series differs from that of the images, so it is not clear which value "
        "belongs to which; reorder it with .loc[...], or give its .to_numpy() if its order is right"
    )


def check_order(what: str, ids: Sequence[str], advice: str, values: Sequence[Any] | None = None) -> None:
    """Raise `UsageError` if a folder's ``ids`` are not in the order of sorted `Path` objects.

    With ``values``, the order of their numbers counts too, but only if an image would get another value.
    """
    for key in (_by_parts,) if values is None else (_by_parts, _by_numbers):
        if values is not None:
            rows = sorted(range(len(ids)), key=[*map(key, ids)].__getitem__)
            if [values[row] for row in rows] == list(values):
                continue
        for at, (first, second) in enumerate(pairwise(map(key, ids))):
            if second < first:
                raise UsageError(
                    f"{what}: the order of this folder is not clear, since {ids[at]} comes before "
                    f"{ids[at + 1]} only as text; give the images as a list of paths, or {advice}"
                )


def _by_parts(path: str) -> list[str]:
    return path.split("/")


def _by_numbers(path: str) -> list[str]:
    return _by_parts(re.sub(r"\d+", lambda number: number[0].zfill(20), path))
