"""Recognise the files of one satellite scene by the ground that they cover."""

import os
import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import islice

from stopgrad._utils.shell import quote
from stopgrad.data.decoding.channel_names import BY_RESOLUTION, channel_paths
from stopgrad.data.tiles._ground import cover_same_ground
from stopgrad.data.tiles.store import Tiles
from stopgrad.data.usual_names import some

_BAND = re.compile(r"(?<![a-z0-9])b(?:and)?(\d\d?)(a?)(?![a-z0-9])", re.IGNORECASE)
_FOLDERS, _FILES, _TRIED = 4, 64, 4
"""In so many folders, so many files are compared with each of the first few."""


def suggested_bands(tiles: Tiles, grey: Sequence[int]) -> list[str]:
    """Return a note if some of the ``grey`` scenes seem to be the bands of one."""
    files, folders = tiles.files, defaultdict(list)
    for row in grey:
        if row in tiles.grounds and tiles.grounds[row].transform is not None:
            folders[BY_RESOLUTION.sub("", files.paths[row]).rpartition("/")[0]].append(row)
    for rows in islice(folders.values(), _FOLDERS):
        for first in rows[:_TRIED]:
            alike = [row for row in rows[:_FILES] if cover_same_ground(files.open(first), files.open(row))]
            paths = _bands_among([files.paths[row] for row in alike])
            channels = _differences(paths)
            if len(paths) > 1 and all(channels) and channel_paths(paths[0], channels) == paths:
                setting = quote(f"data.channel_files={','.join(channels)}")
                return [
                    f"read as separate scenes, although they cover the same ground: {some(paths)}; if they "
                    f"are the bands of one, add --set {setting}"
                ]
    return []


def _bands_among(paths: Sequence[str]) -> list[str]:
    """Leave out the masks and maps beside the bands. A band with several files gets its first."""
    numbered: dict[tuple[int, str], str] = {}
    for path in paths:
        if (band := _BAND.search(name := os.path.basename(path))) and not name.startswith("MSK_"):
            numbered.setdefault((int(band[1]), band[2]), path)
    if numbered:
        return [numbered[band] for band in sorted(numbered)]
    usual, count = Counter(_words(path)[0] for path in paths).most_common(1)[0]
    return [path for path in paths if count == 1 or _words(path)[0] == usual]


def _words(path: str) -> list[str]:
    """Return the words of a file's name without its suffix, and the separators between them."""
    return re.split(r"([-_. ])", os.path.splitext(os.path.basename(path))[0])


def _differences(paths: Sequence[str]) -> list[str]:
    """Return the names without the words that all begin or end with.

    >>> _differences(["L8_SR_B1.TIF", "L8_ST_B10.TIF"])
    ['SR_B1', 'ST_B10']
    """
    names = [_words(path) for path in paths]
    for end in (0, -1):
        while all(names) and len({name[end] for name in names}) == 1:
            for name in names:
                del name[end]
    return ["".join(name) for name in names]
