"""The names of files that each hold one channel of an image, such as ``A1_DAPI.tif`` and ``A1_GFP.tif``."""

import os
import re
import time
import weakref
from collections import defaultdict
from collections.abc import Hashable, Sequence
from functools import cache, lru_cache

from stopgrad._utils.paths import is_url
from stopgrad.data.files.buckets.listing import listing_of

BY_RESOLUTION = re.compile(r"\bR\d0m[/\\](?=[^/\\]*$)")
"""Sentinel-2 keeps its bands in the folders R10m, R20m and R60m, under names that end likewise."""
_IDENTIFIER = re.compile(r"[-_ ]?[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?=\.\w+$)", re.IGNORECASE)
"""ImageXpress ends the name of each file with one of its own, directly after the channel."""
_VARIES_BEFORE = re.compile(r"A\d\d(?=Z\d+$)|(?<=wv ).* - $|(?<=_\d\d_)\d(?=_\d+(?:Z\d+)?_$)")
"""What else depends on the channel: Yokogawa's action, IN Cell's light, and Cytation's number."""
_FILTER = re.compile(r"^[A-Za-z ][^_.]*")
"""MetaMorph puts the name of a filter after w1, w2 and so on."""
_VARIES_AFTER = re.compile(
    r"(?:(?:[-_ ][0-9a-f]{6,})+|[-_ ]\d{4}-\d\d-\d\d[-_ T\dhms]*)(?=\.\w+$)", re.IGNORECASE
)
"""A hash or a time at the end of a name."""
_SETTLED = 2 * 10**9
"""Nanoseconds within which two changes may give a folder the same time."""


@cache
def pattern(channels: tuple[str, ...]) -> re.Pattern[str]:
    """Return an expression for a file's name in three groups: before its last channel, that, and after it."""

    def whole(name: str) -> str:  # w1 is neither in w12 nor in new1
        before, after = ("[0-9]" if end.isdigit() else "[A-Za-z]" for end in (name[0], name[-1]))
        return f"(?<!{before}){re.escape(name)}(?!{after})"

    longest_first = sorted(channels, key=len, reverse=True)
    return re.compile(rf"(.*)({'|'.join(map(whole, longest_first))})(.*\.\w+)", re.DOTALL)


def without_identifier(name: str) -> str:
    """Return the name of a file without the identifier that a microscope has added.

    >>> without_identifier("A01_s1_w164FBEEF7-F77C-4892-86F5-72D0160D4FB2.tif")
    'A01_s1_w1.tif'
    """
    return _IDENTIFIER.sub("", name)


def channel_paths(path: str, channels: Sequence[str], root: str = "") -> list[str] | None:
    """Return the files of all channels, given one of them; None if neither it nor its folder names a channel.

    If a microscope varies more of the name than the channel, the files are looked up in their folder.
    ``root`` is where a relative path begins.

    >>> channel_paths("w12_w2.tif", ["w1", "w2"]), channel_paths("red/1.png", ["red", "nir"])
    (['w12_w1.tif', 'w12_w2.tif'], ['red/1.png', 'nir/1.png'])
    """
    name, folder = os.path.basename(path), os.path.basename(os.path.dirname(path))
    above, match = path.removesuffix(name), pattern(tuple(channels)).fullmatch(without_identifier(name))
    if not match:
        top, _, slash = above.rpartition(folder or "/")
        return [top + channel + slash + name for channel in channels] if folder in channels else None
    end = name[match.end(2) :]
    if (shared := _shared(match)) != (match[1], end):
        place = f"{root.rstrip('/')}/{above}" if root else above
        place = place if is_url(place) else os.path.abspath(place)
        own = _sets_in(place, _state_of(place), tuple(channels)).get(shared, {})
        if all(len(own.get(channel, ())) == 1 for channel in channels):
            return [above + own[channel][0] for channel in channels]
    return [_folder_of(channel, above) + match[1] + channel + end for channel in channels]


def filter_names(path: str, channels: Sequence[str]) -> list[str]:
    """Return the filter that MetaMorph names after each channel of an image, or else the channel itself."""
    names = []
    for channel, file in zip(channels, channel_paths(path, channels) or [""] * len(channels), strict=True):
        match = pattern(tuple(channels)).fullmatch(without_identifier(os.path.basename(file)))
        named = match and re.fullmatch(r"w\d", match[2]) and _FILTER.match(match[3])
        names.append((named and named[0].strip()) or channel)
    return names if len(set(names)) == len(names) else list(channels)


def _shared(match: re.Match[str]) -> tuple[str, str]:
    """Return what all files of an image have before their channel, and after it."""
    return _VARIES_BEFORE.sub("", match[1]), _VARIES_AFTER.sub("", _after(match))


def _after(match: re.Match[str]) -> str:
    return _FILTER.sub("", match[3]) if re.fullmatch(r"w\d", match[2]) else match[3]


def _state_of(folder: str) -> Hashable:
    """Return what changes with the names in a folder; None if there is no such folder."""
    if is_url(folder):
        return (listing := listing_of(folder)) and weakref.ref(listing)
    try:
        changed = os.stat(folder).st_mtime_ns
    except OSError:
        return None
    return now // (_SETTLED // 100) if 0 <= (now := time.time_ns()) - changed < _SETTLED else changed


@lru_cache(maxsize=64)
def _sets_in(
    folder: str, state: Hashable, channels: tuple[str, ...]
) -> dict[tuple[str, str], dict[str, list[str]]]:
    """Return the names in a folder by what they have `_shared`, and by their channel."""
    sets = defaultdict[tuple[str, str], dict[str, list[str]]](dict)
    if state is not None:
        for name in listing.names_in(folder) if (listing := listing_of(folder)) else os.listdir(folder):
            if match := pattern(channels).fullmatch(without_identifier(name)):
                sets[_shared(match)].setdefault(match[2], []).append(name)
    return sets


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
    if match := pattern(tuple(channels)).fullmatch(without_identifier(name)):
        name = (match[1].rstrip("_-. ") + _after(match)).lstrip("_- ")
    return "/".join([*(folders if match else folders[:-1]), name])
