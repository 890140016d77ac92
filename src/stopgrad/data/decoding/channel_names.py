"""The names of files that each hold one channel of an image, such as ``A1_DAPI.tif`` and ``A1_GFP.tif``."""

import os
import re
from collections.abc import Sequence
from functools import cache

BY_RESOLUTION = re.compile(r"\bR\d0m[/\\](?=[^/\\]*$)")
"""Sentinel-2 keeps its bands in the folders R10m, R20m and R60m, under names that end likewise."""


@cache
def pattern(channels: tuple[str, ...]) -> re.Pattern[str]:
    """Return an expression for a file's name in three groups: before its last channel, that, and after it."""

    def whole(name: str) -> str:  # w1 is neither in w12 nor in new1
        before, after = ("[0-9]" if end.isdigit() else "[A-Za-z]" for end in (name[0], name[-1]))
        return f"(?<!{before}){re.escape(name)}(?!{after})"

    longest_first = sorted(channels, key=len, reverse=True)
    return re.compile(rf"(.*)({'|'.join(map(whole, longest_first))})(.*\.\w+)", re.DOTALL)


def channel_paths(path: str, channels: Sequence[str]) -> list[str] | None:
    """Return the files of all channels, given one of them; None if neither it nor its folder names a channel.

    >>> channel_paths("w12_w2.tif", ["w1", "w2"]), channel_paths("red/1.png", ["red", "nir"])
    (['w12_w1.tif', 'w12_w2.tif'], ['red/1.png', 'nir/1.png'])
    """
    name, folder = os.path.basename(path), os.path.basename(os.path.dirname(path))
    above, match = path.removesuffix(name), pattern(tuple(channels)).fullmatch(name)
    if match:
        return [_folder_of(channel, above) + match[1] + channel + match[3] for channel in channels]
    top, _, slash = above.rpartition(folder or "/")
    return [top + channel + slash + name for channel in channels] if folder in channels else None


def _folder_of(channel: str, above: str) -> str:
    if (folder := BY_RESOLUTION.search(above)) and (resolution := re.search(r"_(\d0m)$", channel)):
        return f"{above[: folder.start()]}R{resolution[1]}{above[-1]}"
    return above


def without_channel(path: str, channels: Sequence[str]) -> str:
    """Return the name of the whole image, as a table may have it.

    >>> without_channel("train/7_red.png", ["red", "green"])
    'train/7.png'
    """
    *folders, name = path.split("/")
    if match := pattern(tuple(channels)).fullmatch(name):
        name = (match[1].rstrip("_-. ") + match[3]).lstrip("_- ")
    return "/".join([*(folders if match else folders[:-1]), name])
