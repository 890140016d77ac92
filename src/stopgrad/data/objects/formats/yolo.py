"""YOLO's text files: a class, and then a box by its centre or a polygon, as fractions of the image."""

from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np

from stopgrad.data.labels.tables.spreadsheet import read_text
from stopgrad.data.objects.outlines import Geometry, Outlines
from stopgrad.data.objects.scenes import Classes, Scenes
from stopgrad.errors import UsageError

SUFFIXES = (".txt",)


def read(file: Path, scenes: Scenes, scene: int) -> dict[int, Outlines]:
    """Read the objects of a scene. The id of each is the number of its line."""
    size = scenes.sides[scene, ::-1]
    return {scene: scenes.outlines(scene, ((at, _geometry(at, words, size)) for at, words in _lines(file)))}


def _lines(file: Path) -> Iterator[tuple[int, list[str]]]:
    """Yield the words of each line, without the confidence that a detector may have added."""
    for number, line in enumerate(read_text(file)[0].splitlines(), 1):
        if words := line.split():
            yield number, words[: len(words) - 1 | 1]


def _geometry(line: int, words: list[str], size: np.ndarray) -> Geometry:
    try:
        pairs = np.array(words[1:], float).reshape(-1, 2)
    except ValueError:
        pairs = np.empty((0, 2))
    if len(pairs) < 2 or not (np.abs(pairs) < 2).all():
        raise UsageError(
            f"line {line}: YOLO has a class, then the x and y of the centre, the width and the height, as "
            "fractions of the image; save boxes in pixels as a .csv with headings"
        )
    if len(pairs) > 2:
        return [[pairs * size]]
    centre, sides = pairs * size
    return (*(centre - sides / 2).tolist(), *(centre + sides / 2).tolist())


def rewritten(file: Path, _: Scenes, scene: int, classes: Classes, names: Sequence[str]) -> str:
    """Return the lines of the objects that have a class. Its number is its place among the ``names``."""
    lines = ((classes.get((scene, str(number))), words) for number, words in _lines(file))
    return "".join(" ".join([str(names.index(own[0])), *words[1:]]) + "\n" for own, words in lines if own)
