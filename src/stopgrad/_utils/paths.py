"""Check the paths and URLs that users give, before any work."""

import errno
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from difflib import get_close_matches
from pathlib import Path, PureWindowsPath

from stopgrad.errors import UsageError, without_credentials

DEVICE = re.compile(r"(CON|PRN|AUX|NUL|CON(IN|OUT)\$|(COM|LPT)[1-9¹²³]) *(\.|$)", re.IGNORECASE)
FORBIDDEN = re.compile(r'[<>:"|?*\x00-\x1f]')
"""The names and the characters that Windows does not allow."""


@contextmanager
def names_checked() -> Iterator[None]:
    """While open, a name that the file system cannot have is a `UsageError`. It also decorates functions."""
    try:
        yield
    except OSError as error:
        if error.errno != errno.ENAMETOOLONG:
            raise
        raise UsageError(
            f"{str(error.filename)[:80]}...: this name is too long for the file system"
        ) from None


def is_url(place: object) -> bool:
    """Whether a string is a URL, or a `Path` was made from one."""
    return re.match(r"[A-Za-z][A-Za-z0-9+.-]+:[/\\]", str(place)) is not None


def refuse_credentials(place: object) -> None:
    """Raise `UsageError` for a URL with credentials, which would be stored with the settings of a run."""
    if without_credentials(str(place)) != str(place):
        raise UsageError(
            f"{place}: a URL must not hold credentials; set them as for the provider's own client, for "
            "example with AWS_PROFILE"
        )


def local_output(out: object, flag: str = "--out") -> None:
    """Do `check_name`, and refuse a URL, which would become a local folder such as ``s3:``."""
    if is_url(out):
        raise UsageError(f"{flag} {out}: cannot write to a URL; give a path on this machine")
    check_name(out)


def check_name(out: object) -> None:
    """On Windows, raise `UsageError` if the path of an output has a name that is forbidden there."""
    path = PureWindowsPath(str(out))
    for name in path.parts[bool(path.anchor) :] if sys.platform == "win32" else ():
        if found := FORBIDDEN.search(name):
            raise UsageError(f"{out}: Windows forbids {found[0]!r} in names; choose another name")
        if found := DEVICE.match(name):
            raise UsageError(f"{out}: Windows keeps the name {found[1]} for a device; choose another name")


def local_input(path: object) -> None:
    """Raise `UsageError` if a file that must be on this machine is named by a URL."""
    if is_url(path):
        raise UsageError(f"{path}: cannot read this from a URL; copy it to this machine")


NO_RUN_NOR_IMAGES = "not a run folder, nor a folder of images"


@names_checked()
def must_exist(path: str | Path, problem: str = "no such file or folder") -> None:
    """Raise `UsageError` unless a path names something on this machine."""
    local_input(path)
    if not Path(path).exists():
        raise UsageError(f"{path}: {problem}")


def printable(path: str) -> str:
    """Return ``path`` with escapes for bytes that are not UTF-8, so that any log or table can hold it."""
    return path if path.isascii() else os.fsencode(path).decode("utf-8", "backslashreplace")


def no_folder(path: Path) -> UsageError:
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
