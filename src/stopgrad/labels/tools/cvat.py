"""The format "CVAT for images 1.1". Its tags are about whole images."""

from collections import defaultdict
from typing import Any
from xml.etree import ElementTree

from stopgrad.data.usual_names import counted
from stopgrad.errors import UsageError
from stopgrad.labels.tools.export import Export, one_cell, only_field, prediction_notes


def read_cvat(text: str, named: str | None) -> Export:
    """Return the tags of each image, with their attributes. ``named`` is ``data.label``."""
    records, predicted, shapes = [], 0, 0
    for number, image in enumerate(_root(text).iterfind("image"), 1):
        tags = image.findall("tag")
        given = [tag for tag in tags if tag.get("source") != "auto"]  # an edit makes it semi-auto
        predicted += bool(tags) and not given
        shapes += len(image) - len(tags)
        record: dict[str, Any] = _attributes(given)
        record |= {"file": image.get("name"), "label": one_cell([tag.get("label", "") for tag in given])}
        if image.get("subset", "default") != "default":
            record["subset"] = image.get("subset")
        records.append((number, record))
    labels = [record["label"] for _, record in records if record["label"]]
    notes = prediction_notes(predicted, len(labels), "tags that a model has predicted")
    if not labels:
        raise UsageError(
            "has no tags, and boxes or other shapes do not label a whole image; tag the images in CVAT, and "
            "export them as 'CVAT for images 1.1'"
        )
    if shapes:
        notes.append(f"not used: {counted(shapes, 'shape')}; only tags label an image")
    attributes = sorted({name for _, record in records for name in record} - {"file", "label", "subset"})
    label = "label"
    if len(set(labels)) == 1 and attributes:  # one tag for all, whose attribute has the class
        label = only_field(attributes, named, ["class"])
    return Export(records, "file", label, notes)


def _root(text: str) -> ElementTree.Element:
    if "<!ENTITY" in text:
        raise UsageError("defines XML entities, which no export of CVAT does")
    try:
        root = ElementTree.fromstring(text.lstrip())
    except ElementTree.ParseError as error:
        raise UsageError(f"is no valid XML: {error}") from None
    if root.tag != "annotations":
        raise UsageError("is XML, but not in the format 'CVAT for images 1.1'; use that, or a CSV file")
    return root


def _attributes(tags: list[ElementTree.Element]) -> dict[str, str]:
    values = defaultdict(list)
    for attribute in (one for tag in tags for one in tag.iterfind("attribute")):
        name = attribute.get("name", "")
        if attribute.text not in (None, "__undefined__"):
            values[f"tag {name}" if name in ("file", "label", "subset") else name].append(attribute.text)
    return {name: one_cell(own) for name, own in values.items()}
