"""How many images of each class every subfolder, scene or group has."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from posixpath import dirname
from typing import Any

from stopgrad.jobs.images import EmbeddedImages

Counts = dict[str, dict[str, dict[str, int]]]
"""For example ``counts["subfolder"]["day1"]["platelet"]``."""


def count_classes(
    embedded: EmbeddedImages,
    groups: Sequence[str | None] | None,
    column: Sequence[str],
    classes: Sequence[str],
) -> Counts:
    """Count the table's ``column`` of classes, in each way that divides the images into two parts or more."""
    scenes = embedded.positions.get("file", [])
    ways = {
        "subfolder": [dirname(name) or "." for name in scenes or embedded.ids],
        "scene": scenes,
        "group": [name or "" for name in groups or []],
    }
    return {way: count_parts(parts, column, classes) for way, parts in ways.items() if len(set(parts)) > 1}


def count_parts(
    parts: Sequence[str], column: Sequence[str], classes: Sequence[str]
) -> dict[str, dict[str, int]]:
    """Return the size of each class in each part."""
    found = defaultdict[str, Counter[str]](Counter)
    for part, name in zip(parts, column, strict=True):
        found[part][name] += 1
    return {part: {name: found[part][name] for name in classes} for part in sorted(found)}


def count_columns(counts: Counts, column: Sequence[str]) -> dict[str, list[Any]]:
    """Return a table with a row for each part and class. It begins with the whole folder."""
    rows = [
        (way, part, name, images)
        for way, parts in {"all": {"": dict(Counter(column))}, **counts}.items()
        for part, sizes in parts.items()
        for name, images in sizes.items()
    ]
    return {name: [row[at] for row in rows] for at, name in enumerate(("by", "name", "class", "images"))}
