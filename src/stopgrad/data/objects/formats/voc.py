"""The XML of Pascal VOC. Its pixels count from 1, and a box includes its last ones."""

from collections.abc import Sequence
from pathlib import Path
from xml.etree import ElementTree

from stopgrad.data.labels.tables.spreadsheet import read_bytes
from stopgrad.data.objects.outlines import Outlines
from stopgrad.data.objects.scenes import Classes, Scenes
from stopgrad.errors import UsageError

SUFFIXES = (".xml",)


def read(file: Path, scenes: Scenes, scene: int) -> dict[int, Outlines]:
    """Read the objects of a scene. They are numbered from 1."""
    root, boxes = _parsed(file), []
    try:
        height, width = (float(root.findtext(f"size/{side}") or 0) for side in ("height", "width"))
        for one in root.findall("object"):
            ends = (one.findtext(f"bndbox/{end}", "") for end in ("xmin", "ymin", "xmax", "ymax"))
            left, top, right, bottom = map(float, ends)
            boxes.append((left - 1, top - 1, right, bottom))
    except ValueError:
        raise UsageError(f"object {len(boxes) + 1}: its box or the image's size lacks a number") from None
    if height and width:
        scenes.check_size(scene, height, width)
    return {scene: scenes.outlines(scene, enumerate(boxes, 1))}


def _parsed(file: Path) -> ElementTree.Element:
    try:
        root = ElementTree.fromstring(read_bytes(file))
    except ElementTree.ParseError as error:
        raise UsageError(f"is no valid XML: {error}") from error
    if root.tag != "annotation":
        raise UsageError("is not in the format Pascal VOC, which begins with <annotation>")
    return root


def rewritten(file: Path, _: Scenes, scene: int, classes: Classes, names: Sequence[str]) -> str:
    """Return the file with the objects that have a class."""
    root = _parsed(file)
    for number, one in enumerate(root.findall("object"), 1):
        if (own := classes.get((scene, str(number)))) is None:
            root.remove(one)
        else:
            name = one.find("name")
            (ElementTree.SubElement(one, "name") if name is None else name).text = own[0]
    return ElementTree.tostring(root, "unicode") + "\n"
