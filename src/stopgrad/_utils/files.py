"""Atomic writing of files (whole or not at all), and JSON."""

import filecmp
import json
import math
import os
import re
import secrets
import shutil
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from stopgrad.errors import UsageError

JsonObject = Mapping[str, Any]
"""An object of a JSON file, such as a row of a run's log."""


@contextmanager
def whole_file(path: Path, check: Callable[[], None] | None = None) -> Iterator[Path]:
    """Yield a temporary path beside ``path``. On success, sync that file and rename it to ``path``.

    A crash or a kill at any moment leaves either the old file or the new one. ``check`` is called just before
    the renaming, and keeps the old file if it raises an error.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.{os.getpid()}.tmp{path.suffix}")
    try:
        yield temporary
        with temporary.open("rb+") as file:
            os.fsync(file.fileno())
        if check is not None:
            check()
        replace_file(temporary, path)
        _sync_folder(path.parent)
    except OSError as error:
        if error.errno and error.filename is None:  # a failed write does not name its file
            error.filename = str(path)
        raise
    finally:
        temporary.unlink(missing_ok=True)


def new_name(parent: Path, prefix: str) -> Path:
    """Return a random path in a folder of the user's.

    `tempfile` must not be used there. On Windows, it takes a denied access for a name that is in use, and
    tries two billion others.
    """
    return parent / f"{prefix}{secrets.token_hex(6)}"


@contextmanager
def scratch_folder(parent: Path, prefix: str) -> Iterator[Path]:
    """Yield a new folder in ``parent``, and delete it afterwards."""
    folder = new_name(parent.absolute(), prefix)
    folder.mkdir()
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def whole_folder(place: Path, prefix: str) -> Iterator[Path]:
    """Yield a new folder beside ``place``. On success, it takes that name, which may be an empty folder's.

    Raises:
        UsageError: if it cannot be renamed. It is then kept, since its content is finished.
    """
    place.parent.mkdir(parents=True, exist_ok=True)
    (folder := new_name(place.parent, prefix)).mkdir()
    try:
        yield folder
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise
    try:
        if place.is_dir():
            patiently(place.rmdir)  # fails if something has been put there meanwhile
        patiently(lambda: folder.rename(place))
    except OSError as error:
        raise UsageError(f"{place}: {error.strerror}; the result is in {folder}, so rename that") from error


def replace_file(new: Path, old: Path) -> None:
    """Rename a file over another one."""
    patiently(lambda: os.replace(new, old))


def patiently(change: Callable[[], object], seconds: int = 5) -> None:
    """Change a file. Windows refuses while the explorer or a virus scanner reads it, so try for a while."""
    for _ in range(10 * seconds if sys.platform == "win32" else 0):
        with suppress(PermissionError):
            change()
            return
        time.sleep(0.1)
    change()


def link_if_equal(original: Path, copy: Path) -> None:
    """Replace an equal copy by a hard link, if the file system has links. Either name can then be deleted."""
    link = new_name(copy.parent, ".link-")
    with suppress(OSError):
        if filecmp.cmp(original, copy, shallow=False):
            os.link(original, link)
            replace_file(link, copy)
    link.unlink(missing_ok=True)


def link_or_copy(original: Path, copy: Path) -> None:
    """Give a file a second name, in one step. A file system without hard links gets a copy."""
    if not (copy.is_file() and copy.samefile(original)):
        copy.parent.mkdir(parents=True, exist_ok=True)
        link = new_name(copy.parent, ".link-")
        try:
            os.link(original, link)
        except OSError:
            shutil.copy2(original, link)
        replace_file(link, copy)


def remove_leftovers(folder: Path, before: float = math.inf) -> None:
    """Delete the temporary files and folders that a killed command has left below a folder.

    Those that have changed since the time ``before`` stay, since another machine may be writing them.
    """
    for path in list(folder.rglob(".*")):
        with suppress(FileNotFoundError):
            if max((status := path.lstat()).st_mtime, status.st_ctime) >= before:
                continue
        writer = re.fullmatch(r"\..+\.(\d+)\.tmp(\.\w+)?", path.name)
        if re.fullmatch(r"\.(export|link)-[0-9a-f]{12}", path.name) or (
            writer and not _is_running(writer[1])
        ):
            shutil.rmtree(path, ignore_errors=True)
            with suppress(OSError):
                path.unlink()


def _is_running(pid: str) -> bool:
    import psutil

    return bool(psutil.pid_exists(int(pid)))


def write_text(path: Path, text: str, check: Callable[[], None] | None = None) -> None:
    """Write a text file whole or not at all; see `whole_file`."""
    with whole_file(path, check) as temporary:
        temporary.write_text(text, encoding="utf-8", errors="backslashreplace", newline="\n")


def to_json(content: Any, indent: int | None = None) -> str:
    """Return ``content`` as JSON that every parser accepts: numbers that are not finite become null.

    >>> to_json({"loss": float("nan"), "step": 3})
    '{"loss": null, "step": 3}'
    """
    return json.dumps(_finite(content), indent=indent, allow_nan=False)


def json_lines(text: str) -> tuple[list[Any], int]:
    """Parse a log of one JSON value a line, and count broken lines, such as one cut off by a kill.

    >>> json_lines('{"step": 1}\\n{"step": 2}\\n{"st')
    ([{'step': 1}, {'step': 2}], 1)
    """
    lines = [line for line in text.split("\n") if line.strip()]
    try:
        return json.loads(f"[{','.join(lines)}]"), 0  # three times as fast as parsing each line
    except ValueError:
        pass
    read, torn = [], 0
    for line in lines:
        try:
            read.append(json.loads(line))
        except ValueError:
            torn += 1
    return read, torn


def _finite(content: Any) -> Any:
    if isinstance(content, dict):
        return {key: _finite(value) for key, value in content.items()}
    if isinstance(content, list | tuple):
        return [_finite(value) for value in content]
    if isinstance(content, float) and not math.isfinite(content):
        return None
    return content


def _sync_folder(folder: Path) -> None:
    """Make the rename itself durable, if the system supports it."""
    with suppress(OSError):
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
