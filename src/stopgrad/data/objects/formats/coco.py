"""The JSON of COCO: boxes, polygons or run lengths, for any number of images."""

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from stopgrad.data.labels.tables.spreadsheet import read_text
from stopgrad.data.objects.outlines import Geometry, Outlines, own_id, runs_in
from stopgrad.data.objects.scenes import Classes, Scenes
from stopgrad.data.usual_names import some
from stopgrad.errors import UsageError

SUFFIXES = (".json",)
_FORM = "COCO lists 'images' with their 'file_name', and 'annotations' with their 'image_id' and 'bbox'"


def read(file: Path, scenes: Scenes, _: int) -> dict[int, Outlines]:
    """Read the objects of all scenes that the file names. Crowds are no objects."""
    try:
        content = json.loads(read_text(file)[0])
        scene_of = _scenes_by_id(content, scenes)
        found = defaultdict[int, list[tuple[object, Geometry]]](list, {one: [] for one in scene_of.values()})
        for scene, name, one in _annotations(content, scene_of):
            found[scene].append((name, _geometry(one, scenes, scene)))
        return {scene: scenes.outlines(scene, own) for scene, own in found.items()}
    except UsageError:
        raise
    except (ValueError, TypeError, LookupError, AttributeError, RecursionError) as error:
        raise UsageError(
            f"is neither COCO nor GeoJSON ({some([repr(error)])}); {_FORM}; or save the boxes as a .csv with "
            "the columns file, x, y, width and height"
        ) from error


def _scenes_by_id(content: Any, scenes: Scenes) -> dict[str, int]:
    images = content["images"]
    rows = scenes.rows([image["file_name"] for image in images], range(1, len(images) + 1))
    for image, scene in zip(images, rows, strict=True):
        if scene >= 0 and image.get("height") and image.get("width"):
            scenes.check_size(scene, float(image["height"]), float(image["width"]))
    return {own_id(image["id"]): scene for image, scene in zip(images, rows, strict=True) if scene >= 0}


def _annotations(content: Any, scene_of: dict[str, int]) -> Iterator[tuple[int, str, dict[str, Any]]]:
    """Yield the scene, the id and the entries of each object. Without distinct ids, they are numbered."""
    annotations = content["annotations"]
    ids = [(own_id(one["image_id"]), own_id(one.get("id"))) for one in annotations]
    has_ids = len(set(ids)) == len(ids) and all(own for _, own in ids)
    for number, (one, (image, own)) in enumerate(zip(annotations, ids, strict=True), 1):
        if image in scene_of and one.get("iscrowd") in (None, 0, "0", ""):
            yield scene_of[image], own if has_ids else str(number), one


def _geometry(annotation: dict[str, Any], scenes: Scenes, scene: int) -> Geometry:
    shape = annotation.get("segmentation") or []
    if isinstance(shape, dict):
        scenes.check_size(scene, *shape["size"])
        return _runs(shape["counts"], *shape["size"])
    if polygons := [[np.array(corners, float).reshape(-1, 2)] for corners in shape if len(corners) >= 6]:
        return polygons
    left, top, width, height = map(float, annotation["bbox"])
    return left, top, left + width, top + height


def _runs(counts: str | list[int], height: int, width: int) -> Geometry:
    """Turn the lengths of background and object, which go down the columns, into runs along the rows."""
    lengths = np.array(_unpacked(counts) if isinstance(counts, str) else counts, np.int64)
    if lengths.sum() != height * width or (lengths < 0).any():
        raise ValueError("run lengths do not fill the image")
    if len(lengths) < 2:
        return np.empty((0, 3), np.int64)
    left, lengths = int(lengths[0] // height), lengths[: len(lengths) // 2 * 2]
    lengths[0] -= left * height  # only the columns of the object are unpacked
    inside = np.repeat(np.arange(len(lengths)) % 2 > 0, lengths)
    columns = np.pad(inside, (0, -len(inside) % height)).reshape(-1, height)
    return runs_in(columns.T)[1] + (0, left, left)


def _unpacked(text: str) -> list[int]:
    """Read compressed run lengths: five bits in each letter, and differences from the last but one."""
    lengths: list[int] = []
    value = shift = 0
    for letter in text:
        bits = ord(letter) - 48
        value, shift = value | (bits & 31) << shift, shift + 5
        if not bits & 32:
            value -= (bits & 16) << shift - 4
            lengths.append(value + (lengths[-2] if len(lengths) > 2 else 0))
            value = shift = 0
    return lengths


def rewritten(file: Path, scenes: Scenes, _: int, classes: Classes, names: Sequence[str]) -> str:
    """Return the file with the objects that have a class. Their ``score`` is our confidence."""
    content, kept = json.loads(read_text(file)[0]), []
    for scene, name, one in _annotations(content, _scenes_by_id(content, scenes)):
        if own := classes.get((scene, name)):
            one.pop("score", None)
            kept.append(
                one | {"category_id": names.index(own[0]) + 1} | ({"score": own[1]} if own[1] else {})
            )
    categories = [{"id": number, "name": name} for number, name in enumerate(names, 1)]
    return json.dumps(content | {"annotations": kept, "categories": categories}) + "\n"
