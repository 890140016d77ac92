"""Find the images that the rows of a table name, however their paths are written."""

import os
import posixpath
import re
import unicodedata
from collections.abc import Sequence
from pathlib import Path

from stopgrad.data.sources.words import some
from stopgrad.errors import UsageError

MISSING, SEVERAL = -1, -2


class FileNames:
    """The images ``paths`` below ``root``, for a table that lies in its subfolder ``below`` (or "").

    A name may have backslashes and another letter case. It may lack leading folders or the suffix, and may
    have leading folders of another machine.
    """

    def __init__(self, root: Path, paths: Sequence[str], below: str = "") -> None:
        self._paths, self._below = paths, below
        self._top = _key(os.path.basename(os.path.abspath(root)))
        self._exact = {path: row for row, path in enumerate(paths)}
        self._deepest = 1 + max((path.count("/") for path in paths), default=0)
        self._endings: dict[tuple[int, bool], dict[str, int]] = {}

    def knows(self, name: str) -> bool:
        """Whether a cell names any image."""
        return self._find(name)[0] != MISSING

    def rows(self, names: Sequence[str], lines: Sequence[int]) -> list[int]:
        """Return the image of each name, or `MISSING`; `UsageError` if a name fits several."""
        found = [self._find(name) for name in names]
        if all(row == MISSING for row, _ in found):  # the images may have been converted to another format
            found = [self._find(posixpath.splitext(name)[0]) for name in names]
        # with --data train, the row test/1.jpg does not mean train/1.jpg
        folders = {extra for row, extra in found if row != MISSING}
        if own := {extra for extra in folders if extra.rpartition("/")[2] == self._top}:
            folders = own | {""}
        elif "" in folders:
            folders = {extra for extra in folders if re.match(r"$|/|\w+:", extra)}
        rows = [row if extra in folders else MISSING for row, extra in found]
        if SEVERAL in rows:
            at = rows.index(SEVERAL)
            last = _key(names[at]).rpartition("/")[2]
            alike = (
                p for p in self._paths if _ending(p, 1, False) == last or _ending(p, 1, True) == _bare(last)
            )
            raise UsageError(
                f"line {lines[at]}: {some([names[at]])} fits several images ({some(alike)}); write its path "
                "below the folder of the data"
            )
        return rows

    def _find(self, name: str) -> tuple[int, str]:
        """Return the image, and the leading folders of the name that are not in its path."""
        if not name:
            return MISSING, ""
        path = posixpath.normpath(name.replace("\\", "/"))
        beside = [posixpath.normpath(f"{self._below}/{path}")] if self._below else []
        for whole in (*beside, name, path):
            if whole in self._exact:
                return self._exact[whole], ""
        for whole in beside:
            if (row := self._ending_in(_key(whole))) != MISSING:
                return row, ""
        parts = _key(path).split("/")
        for start in range(max(0, len(parts) - self._deepest), len(parts)):
            row = self._ending_in("/".join(parts[start:]), whole=start > 0)
            if row != MISSING:
                return row, "/".join(parts[:start])
        return MISSING, ""

    def _ending_in(self, key: str, whole: bool = False) -> int:
        """Return the image whose path ends in ``key``, or is all of it."""
        depth = self._deepest if whole else key.count("/") + 1
        for bare in (False, True):
            if (depth, bare) not in self._endings:
                known = self._endings[depth, bare] = {}
                for row, path in enumerate(self._paths):
                    ending = _ending(path, depth, bare)
                    known[ending] = SEVERAL if ending in known else row
            if (row := self._endings[depth, bare].get(_bare(key) if bare else key, MISSING)) != MISSING:
                return row
        return MISSING


def _key(path: str) -> str:
    return unicodedata.normalize("NFC", path).replace("\\", "/").replace("\xa0", " ").casefold()


def _ending(path: str, depth: int, bare: bool) -> str:
    ending = "/".join(_key(path).split("/")[-depth:])
    return _bare(posixpath.splitext(ending)[0]) if bare else ending


def _bare(stem: str) -> str:
    """Return a name without suffix as a spreadsheet would, which takes 007 for the number 7."""
    return number[1] if (number := re.fullmatch(r"0*(\d+)(?:\.0+)?", stem)) else stem
