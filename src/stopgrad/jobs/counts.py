"""How many images of each class every subfolder, scene or group has."""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from posixpath import dirname
from typing import Any

from stopgrad.classifiers.sample_shares import SampleFigures
from stopgrad.jobs.images import EmbeddedImages

Counts = dict[str, dict[str, dict[str, int]]]
"""For example ``counts["subfolder"]["day1"]["platelet"]``."""
Shares = dict[str, dict[str, SampleFigures]]
"""For example ``shares["subfolder"]["day1"]["classes"]["platelet"]["low"]``."""
ALL, WAYS = "all", ("group", "scene", "subfolder", "batch")
"""The whole folder as one sample, and the ways to divide it, those first that are likeliest to be samples."""


def main_way(ways: Mapping[str, Collection[str]]) -> str:
    """Return the one of some ways to divide a folder that is shown first, from the names of their samples."""
    if "scene" in ways and len(set(ways.get("group", ()))) >= len(set(ways["scene"])):
        return "scene"  # the groups are the scenes, or blocks of their tiles
    return next((way for way in WAYS if way in ways), ALL)


def samples_of(
    embedded: EmbeddedImages, groups: Sequence[str | None] | None, batches: Sequence[str | None] | None = None
) -> dict[str, list[str]]:
    """Name the sample of each image, in each way that divides the images into two parts or more."""
    return divisions(embedded.ids, embedded.positions.get("file", []), groups, batches)


def divisions(
    ids: list[str],
    scenes: list[str],
    groups: Sequence[str | None] | None,
    batches: Sequence[str | None] | None,
) -> dict[str, list[str]]:
    """Do `samples_of` for images that need no vectors. Only tiles have ``scenes``."""
    ways = {
        "subfolder": [dirname(name) or "." for name in scenes or ids],
        "scene": scenes,
        "group": [name or "" for name in groups or []],
        "batch": [name or "" for name in batches or []],
    }
    return {way: parts for way, parts in ways.items() if len(set(parts)) > 1}


def count_classes(
    embedded: EmbeddedImages,
    groups: Sequence[str | None] | None,
    column: Sequence[str],
    classes: Sequence[str],
) -> Counts:
    """Count the table's ``column`` of classes, in each way of `samples_of`."""
    return {way: count_parts(parts, column, classes) for way, parts in samples_of(embedded, groups).items()}


def count_parts(
    parts: Sequence[str], column: Sequence[str], classes: Sequence[str]
) -> dict[str, dict[str, int]]:
    """Return the size of each class in each part."""
    found = defaultdict[str, Counter[str]](Counter)
    for part, name in zip(parts, column, strict=True):
        found[part][name] += 1
    return {part: {name: found[part][name] for name in classes} for part in sorted(found)}


def count_columns(counts: Counts, shares: Shares, column: Sequence[str]) -> dict[str, list[Any]]:
    """Return a table with a row for each part and class. It begins with the whole folder."""
    whole = dict(Counter(column))
    whole |= {name: 0 for name in shares[ALL][""]["classes"] if name not in whole}
    rows: list[dict[str, Any]] = [
        {
            "by": way,
            "name": part,
            "class": name,
            "images": images,
            **shares[way][part]["classes"].get(name, {}),
        }
        for way, parts in {ALL: {"": whole}, **counts}.items()
        for part, sizes in parts.items()
        for name, images in sizes.items()
    ]
    return {key: [row.get(key) for row in rows] for key in ("by", "name", "class", "images")} | {
        key: [round(row[key], 6) if key in row else None for row in rows] for key in ("share", "low", "high")
    }
