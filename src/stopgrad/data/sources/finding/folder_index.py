"""Find out which files below a folder are images, and how large they are.

Every file is checked once. The results are kept in the user's cache folder, with the size and modification
time of each file, so that later runs check only new or changed files. To find these, every run lists the
folder and calls ``stat`` on each file, which takes some seconds for a million files. A file that was
rewritten with the same size and modification time is not noticed.
"""

import errno
import os
import stat
from array import array
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

import numpy as np

from stopgrad.data.sources.blobs import Texts
from stopgrad.data.sources.caches.file_checks import Checks, Ints, read_cache, write_cache
from stopgrad.data.sources.decoding.decode import SUFFIXES, is_dicom, printable, reads_heic, suffix_of
from stopgrad.data.sources.decoding.failures import (
    is_deleted,
    raise_if_machine,
)
from stopgrad.data.sources.labels import workbook
from stopgrad.data.sources.parts import NO_IMAGES, Files, Skipped
from stopgrad.errors import UsageError, install

#: suffixes of images that need pillow-heif
HEIC = frozenset({".heic", ".heif", ".hif"})
#: folders that operating systems, file servers and photo programs add, in lower case
SYSTEM = frozenset(
    {
        "@eadir", "#recycle", "#snapshot", "@recycle", "@recently-snapshot", "@__thumb", "~snapshot",
        "$recycle.bin", "recycler", "system volume information", "lost+found", "__pycache__",
        "network trash folder", "temporary items", "_vti_cnf",
    }
)  # fmt: skip
_TABLES = frozenset({".csv", ".tsv", ".jsonl", *workbook.SUFFIXES})


@dataclass(frozen=True, eq=False)
class Index:
    """The images below a folder, sorted by path, the files that had to be left out, and the tables."""

    store: Files
    checks: Checks
    skipped: tuple[Skipped, ...]
    tables: tuple[str, ...] = ()


@dataclass(frozen=True, eq=False)
class _Listing:
    """N files: paths relative to the folder, with ``/``; size in bytes; modification time in nanoseconds."""

    paths: Texts
    size: Ints
    changed: Ints


_kept: ContextVar[dict[tuple[str, bool], Index] | None] = ContextVar("kept", default=None)


@contextmanager
def listed_once() -> Iterator[None]:
    """Context in which each folder is listed only once. Files added or removed later are not noticed."""
    token = _kept.set({})
    try:
        yield
    finally:
        _kept.reset(token)


def within_command() -> bool:
    """Whether `listed_once` is in effect, as it is while a command runs."""
    return _kept.get() is not None


def index_folder(root: Path, workers: int | None = None, every: bool = False) -> Index:
    """Find all images below ``root``, sorted by path, and the files that had to be left out.

    Links are followed, but each folder is listed only once, so loops end. Hidden files and folders are
    ignored, and without ``every`` so are `SYSTEM` folders and runs. Files without an image suffix are
    counted by suffix.

    Raises:
        UsageError: if there is no such folder.
    """
    if not os.path.isdir(root):  # unlike root.is_dir(), it accepts any name
        raise _no_folder(root)
    key, kept = os.path.realpath(root), _kept.get()
    if kept is not None and (key, every) in kept:
        return kept[key, every]
    files, skipped, tables = _list_files(root, every)
    store, checks = Files(root, files.paths), Checks.none(len(files.paths))
    known = 0
    if columns := read_cache("folder", key):
        old = _Listing(Texts.of_columns(columns, "paths"), columns["size"], columns["changed"])
        there, here = _unchanged(old, files)
        checks.carry(Checks.of_columns(columns), there, here)
        known = len(old.paths)

    def save() -> None:
        listed = {**files.paths.columns("paths"), "size": files.size, "changed": files.changed}
        write_cache("folder", key, {**listed, **checks.columns()})

    checks.complete(store, "Checking images", workers, save)
    if len(files.paths) < known:  # files were removed
        save()
    damaged = [Skipped(store.name(row), reason) for row, reason in checks.reasons.items()]
    index = Index(store, checks, tuple(sorted([*skipped, *damaged], key=lambda file: file.path)), tables)
    if kept is not None:
        kept[key, every] = index
    return index


def has_images(root: Path) -> bool:
    """Whether a path is a folder with an image somewhere below it."""
    return os.path.isdir(root) and len(_list_files(root, every=False)[0].paths) > 0


def _no_folder(path: Path) -> UsageError:
    """Return the error for a path that is not a folder. It suggests existing folders."""
    shown = printable(str(path)).replace("\n", " ")
    if os.path.exists(path):
        return UsageError(f"data: {shown} is a file; choose the folder that contains the images")
    there = next(parent for parent in path.parents if os.path.isdir(parent))
    folders = sorted(entry.name for entry in there.iterdir() if entry.is_dir() and entry.name[0] != ".")
    if near := get_close_matches(path.parts[len(there.parts)], folders, 1):
        return UsageError(f"data: no folder {shown}; did you mean {there / near[0]}?")
    listed = ", ".join(folders[:8]) + (", ..." if len(folders) > 8 else "")
    return UsageError(f"data: no folder {shown}; the folders in {there.absolute()}: {listed or 'none'}")


def _unchanged(old: _Listing, new: _Listing) -> tuple[Ints, Ints]:
    """Return the rows of unchanged files (same path, size and time) in the old and in the new listing."""
    if all(map(np.array_equal, old.paths.columns("").values(), new.paths.columns("").values())):
        there = np.arange(len(new.paths))
    else:
        place = {path: row for row, path in enumerate(old.paths)}
        there = np.array([place.get(path, -1) for path in new.paths], dtype=np.int64)
    here = np.flatnonzero(there >= 0)
    there = there[here]
    same = (old.size[there] == new.size[here]) & (old.changed[there] == new.changed[here])
    return there[same], here[same]


def _list_files(root: Path, every: bool) -> tuple[_Listing, list[Skipped], tuple[str, ...]]:
    tables: list[str] = []
    paths: list[str] = []
    size, changed = array("q"), array("q")
    skipped: list[Skipped] = []
    kinds: Counter[str] = Counter()
    suffixes = SUFFIXES | HEIC if reads_heic() else SUFFIXES
    folders, seen = [""], {_identity(str(root), os.stat(root))}
    while folders:
        folder = folders.pop()
        try:
            # real folders come before links to them
            entries = sorted(os.scandir(os.path.join(root, folder)), key=lambda e: (e.is_symlink(), e.name))
        except OSError as error:
            if not isinstance(error, PermissionError):
                raise_if_machine(error, root / folder)
            skipped.append(Skipped(printable(folder) or ".", error.strerror or str(error)))
            continue
        if sum(entry.name in ("config.yaml", "train.log") for entry in entries) == 2:  # a run
            if folder and not every:
                continue
            entries = [entry for entry in entries if entry.name != "views.png"]
        for entry in entries:
            if entry.name.startswith(".") or entry.name == "__MACOSX":
                continue
            path = f"{folder}/{entry.name}" if folder else entry.name
            suffix = suffix_of(entry.name)
            is_image = suffix in suffixes
            try:
                info = os.stat(entry.path)
            except OSError as error:
                if not _is_of_entry(error, entry.path):
                    raise_if_machine(error, entry.path)
                if is_image or entry.is_symlink():  # it may have been a whole class
                    skipped.append(Skipped(printable(path), f"broken link: {error.strerror}"))
                continue
            if stat.S_ISDIR(info.st_mode):
                if (own := _identity(entry.path, info)) not in seen and (
                    every or entry.name.lower() not in SYSTEM
                ):
                    seen.add(own)
                    folders.append(path)
            elif not stat.S_ISREG(info.st_mode):
                continue
            # scanners name DICOM files by numbers, with dots or without
            elif is_image or (not suffix.strip(".0123456789") and is_dicom(entry.path)):
                paths.append(path)
                size.append(info.st_size)
                changed.append(info.st_mtime_ns)
            elif suffix in _TABLES:
                tables.append(path)
            else:
                kinds[suffix] += 1
    for suffix, count in kinds.most_common():
        reason = f"to read them: {install('heic')}" if suffix in HEIC else NO_IMAGES
        skipped.append(Skipped(f"*{printable(suffix)}", reason, count))
    order = np.array(sorted(range(len(paths)), key=paths.__getitem__), dtype=np.int64)
    sizes, times = (np.array(column, dtype=np.int64)[order] for column in (size, changed))
    return _Listing(Texts(paths[row] for row in order.tolist()), sizes, times), skipped, tuple(sorted(tables))


def _is_of_entry(error: OSError, path: str) -> bool:
    """Whether ``stat`` failed for a broken link, or for a single file that is deleted or forbidden."""
    if error.errno == errno.ENOENT:
        return is_deleted(path)
    return error.errno in (errno.EACCES, errno.EPERM, errno.ELOOP, errno.ENOTDIR)


def _identity(path: str, info: os.stat_result) -> tuple[int, int | str]:
    # on Windows, some network and cloud drives give every folder the number 0
    return info.st_dev, info.st_ino or os.path.realpath(path)
