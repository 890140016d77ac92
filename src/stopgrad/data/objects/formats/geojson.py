"""QuPath's GeoJSON: the objects of one slide, in the pixels of its full resolution."""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from stopgrad.data.labels.shapes.vector_files import features_of, is_of_qupath, qupath_class
from stopgrad.data.labels.tables.spreadsheet import read_text
from stopgrad.data.labels.tools.qupath import DETECTIONS
from stopgrad.data.objects.outlines import Geometry, Outlines, own_id
from stopgrad.data.objects.scenes import Classes, Scenes
from stopgrad.data.usual_names import some
from stopgrad.errors import UsageError

SUFFIXES = (".geojson",)


def read(file: Path, scenes: Scenes, scene: int) -> dict[int, Outlines]:
    """Read the detections of a scene, or all its shapes if there are none."""
    try:
        objects = list(_objects(json.loads(read_text(file)[0])))
        are_pixels = any(is_of_qupath(one.get("properties") or {}) for _, one in objects)
        if objects and scenes.grounds[scene].is_mapped and not are_pixels:
            raise UsageError("may have map coordinates; save such objects as a .csv with their WKT")
        shapes = ((name, geometry_of(one["geometry"])) for name, one in objects)
        return {scene: scenes.outlines(scene, shapes)}
    except UsageError:
        raise
    except (ValueError, TypeError, LookupError, AttributeError, RecursionError) as error:
        raise UsageError(f"is no valid GeoJSON: {some([repr(error)])}") from error


def _objects(content: Any) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the id and the feature of each object. Without distinct ids, they are numbered."""
    features = [one for one in features_of(content) if one["geometry"]]
    features = list(filter(_is_detection, features)) or features
    has_ids = len({own_id(one.get("id")) for one in features} - {""}) == len(features)
    for number, one in enumerate(features, 1):
        if one["geometry"]["type"] == "MultiPoint":  # QuPath's tool for counting
            for at, point in enumerate(one["geometry"]["coordinates"], 1):
                single = {"type": "Feature", "geometry": {"type": "Point", "coordinates": point}}
                yield (
                    f"{one['id'] if has_ids else number}.{at}",
                    single | {"properties": one.get("properties")},
                )
        else:
            yield own_id(one["id"] if has_ids else number), one


def _is_detection(feature: dict[str, Any]) -> bool:
    own = feature.get("properties") or {}
    return (own.get("objectType") or own.get("object_type")) in DETECTIONS


def geometry_of(shape: dict[str, Any]) -> Geometry:
    """Return a point or the polygons of GeoJSON; `UsageError` for other shapes."""
    kind, numbers = shape["type"], shape.get("coordinates", ())
    if kind == "Point":
        return float(numbers[0]), float(numbers[1])
    if kind not in ("Polygon", "MultiPolygon"):
        raise UsageError(f"has a {some([kind])}, but an object is a point or a polygon")
    polygons = [numbers] if kind == "Polygon" else numbers
    return [[np.array(ring, float)[:, :2] for ring in rings] for rings in polygons]


def rewritten(file: Path, _: Scenes, scene: int, classes: Classes, names: Sequence[str]) -> str:
    """Return the objects that have a class, with all else that QuPath knows of them."""
    kept = []
    for name, one in _objects(json.loads(read_text(file)[0])):
        if own := classes.get((scene, name)):
            earlier = {
                key: value for key, value in (one.get("properties") or {}).items() if key != "childObjects"
            }
            kept.append(one | {"properties": earlier | qupath_class(own[0])})
    return json.dumps({"type": "FeatureCollection", "features": kept}) + "\n"
