"""Check the paths and URLs that users give, before any work."""

import errno
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import PureWindowsPath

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
