"""Notice when images come, go or change while the page is open, and when their project is renamed."""

import hashlib
import os
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from stopgrad.data.finding.folder_files import list_files
from stopgrad.data.objects.store import Objects
from stopgrad.errors import UsageError

EVERY, SHARE = 1.0, 0.03
"""Least number of seconds between two listings of the images, and the largest share of the time for them."""


class FolderWatch:
    """Watches the folder of the ``images``, if they are on a disk, and the ``others`` that the page writes.

    Attributes:
        listing: a hash of the images' names, sizes and times, as of the last `look`. It includes the files
            from which any objects of their ``store`` were read.
    """

    def __init__(self, images: Path | None, others: Iterable[Path], store: object = None) -> None:
        self._cwd = Path.cwd()
        self._masks = list(map(self._absolute, store.sources.files)) if isinstance(store, Objects) else []
        self._images = images and self._absolute(images)
        places = map(self._absolute, filter(None, (images, *others)))
        folders = sorted({folder for place in places for folder in (place, *place.parents)})
        self._identities = {folder: own for folder in folders if (own := _identity(folder))}
        self._due, self._missed = 0.0, list[Path]()
        self.listing = self._listed()

    def check(self) -> None:
        """Raise `UsageError` if a folder is no longer in its place. Writing there would create it again."""
        if moved := self._moved():
            raise UsageError(f"{moved[0]} was moved or deleted. Nothing is saved until it is found.")

    def look(self, at_once: bool = False) -> bool:
        """Return whether anything has changed since the last look. The images are listed now and then."""
        before, self._missed = (self._missed, self.listing), self._moved()
        if not self._missed and (at_once or time.monotonic() >= self._due):
            self.listing = self._listed()
        return before != (self._missed, self.listing)

    def followed(self, path: Path) -> Path:
        """Return where a path of the project leads now; `UsageError` if a folder above it is gone."""
        then = self._absolute(path)
        for folder in (folder for folder in self._moved() if then.is_relative_to(folder)):
            if (found := self._find(folder)) is not None:
                now = found / then.relative_to(folder)
                return path if os.path.abspath(path) == str(now) else now  # the working folder went along
            if not folder.is_dir():
                raise UsageError(f"{folder} is gone; put it back, or start stopgrad label in its new place")
        return path

    def _absolute(self, path: Path) -> Path:
        return Path(os.path.normpath(self._cwd / path))

    def _moved(self) -> list[Path]:
        return [folder for folder, own in self._identities.items() if _identity(folder) != own]

    def _find(self, folder: Path) -> Path | None:
        """Look for a folder around the working folder, and under another name."""
        with suppress(OSError):
            for place in (Path.cwd(), *Path.cwd().parents, *folder.parent.iterdir()):
                if not place.is_symlink() and _identity(place) == self._identities[folder]:
                    return place
        return None

    def _listed(self) -> str:
        if self._images is None:
            return ""
        began, digest = time.monotonic(), hashlib.sha256()
        try:
            files = list_files(self._images, every=False)[0]
        except (OSError, UsageError):  # finding the images again will say what is wrong
            return ""
        for column in (*files.paths.columns("").values(), files.size, files.changed):
            digest.update(column.tobytes())
        for file in self._masks:
            with suppress(OSError):  # one that is gone changes the hash too
                digest.update(b"%d %d " % ((status := file.stat()).st_size, status.st_mtime_ns))
        self._due = began + max(EVERY, (time.monotonic() - began) / SHARE)
        return digest.hexdigest()[:16]


def _identity(folder: Path) -> tuple[int, int] | None:
    """Return what stays the same when a folder is renamed; None if it is gone."""
    try:
        status = folder.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino or hash(folder)  # some file systems number nothing
