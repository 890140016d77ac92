"""Files that are left out, and how they are reported."""

import re
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True)
class Skipped:
    """A file that was left out, and why. With ``count``, that many files of a kind, such as ``*.mov``."""

    path: str
    reason: str
    count: int | None = None


NO_IMAGES = "no images"
_INTACT = re.compile(
    "data.(bands|decoder|channel_files)|exceeds limit|an array|not (installed|accessible)|without an image"
)
"""Words in the reasons for skipping a file that is not damaged."""


def summarise(skipped: Iterable[Skipped]) -> str:
    """Describe the skipped files in a few words.

    >>> summarise([Skipped("*.mov", NO_IMAGES, 12), Skipped("a.jpg", "empty file")])
    '12 .mov, 1 damaged: a.jpg'
    """
    kinds: list[str] = []
    single: dict[str, list[str]] = {}
    for file in skipped:
        if file.count is None:
            single.setdefault("unsuitable" if _INTACT.search(file.reason) else "damaged", []).append(
                file.path
            )
        else:
            hint = "" if file.reason == NO_IMAGES else f" ({file.reason})"
            kinds.append(f"{file.count} {file.path.removeprefix('*') or 'without a suffix'}{hint}")
    for word, paths in single.items():
        more = ", ..." if len(paths) > 3 else ""
        kinds.append(f"{len(paths)} {word}: {', '.join(paths[:3])}{more}")
    return ", ".join(kinds)
