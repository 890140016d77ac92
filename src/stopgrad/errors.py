"""Errors that the user can fix. The message is one line: what is wrong, where, and how to fix it."""

import errno
import importlib
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from difflib import get_close_matches
from importlib.metadata import PackageNotFoundError, requires
from pathlib import PureWindowsPath
from types import ModuleType

# A `Path` keeps only one of the two slashes. Then only usual schemes count, because hf:/folder is no URL.
_SCHEME = r"(?:[a-z0-9]{2}://|\b(?:s3a?|gc?s|az|abfss?|https?|s?ftp):[/\\](?!/))"
# A password may have slashes. Azure's CONTAINER@ACCOUNT is no secret.
_USER = re.compile(rf"({_SCHEME})(?:[^\s/\\:]*:\S*@|[^\s/\\]+@(?!\w+\.(?:dfs|blob)\.core\.))", re.IGNORECASE)
_QUERY = re.compile(rf"({_SCHEME}[^\s?]*\?)[\w.-]+=\S*[^\s:]", re.IGNORECASE)
_DEVICE = re.compile(r"(CON|PRN|AUX|NUL|(COM|LPT)[1-9¹²³]) *(\.|$)", re.IGNORECASE)


class UsageError(ValueError):
    """Bad input. The command line prints the message as one line and exits with status 2."""

    def __init__(self, *args: object) -> None:
        super().__init__(*(without_credentials(arg) if isinstance(arg, str) else arg for arg in args))


class PeerLost(RuntimeError):
    """Another process of a distributed run has ended. The command line prints one line and exits with 1."""


class ReadFailure(UsageError):
    """The machine could not read an image: its disk failed, its folder is gone, or memory ran out."""


class FileGone(ReadFailure):
    """One file has been deleted. Its folder is still there, with other files."""


class FileForbidden(ReadFailure):
    """The user may not read a file."""


class MissingExtra(UsageError):
    """An optional dependency is not installed."""


def require(module: str, extra: str) -> ModuleType:
    """Import an optional dependency; if it is missing, the error explains how to install the extra.

    Raises:
        MissingExtra: if ``module`` cannot be found.
    """
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        if error.name is not None and module.split(".")[0] != error.name.split(".")[0]:
            raise
        raise MissingExtra(f"{module.split('.')[0]} is not installed: {install(extra)}") from error


def install(extra: str) -> str:
    """Return the command that installs the packages of an extra, by their own names, so it works anywhere.

    >>> install("onnx")
    'pip install onnx onnxruntime onnxscript'
    """
    try:
        needed = [line for line in requires("stopgrad") or [] if re.search(rf"extra == .{extra}\b", line)]
    except PackageNotFoundError:
        needed = []
    names = [re.split(r"[^\w.-]", line)[0] for line in needed]
    return "pip install " + (" ".join(names) or f'".[{extra}]"')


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


def without_credentials(text: str) -> str:
    """Hide the user, the password and the query of each URL in a text.

    >>> without_credentials("s3://key:se/cret@bucket/a.png az://box/a.csv?sig=secret")
    's3://***@bucket/a.png az://box/a.csv?***'
    """
    if ":" not in text:  # the patterns are slow, and most texts are plain paths
        return text
    return _QUERY.sub(r"\1***", _USER.sub(r"\1***@", text))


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
        if found := re.search(r'[<>:"|?*\x00-\x1f]', name):
            raise UsageError(f"{out}: Windows forbids {found[0]!r} in names; choose another name")
        if found := _DEVICE.match(name):
            raise UsageError(f"{out}: Windows keeps the name {found[1]} for a device; choose another name")


def local_input(path: object) -> None:
    """Raise `UsageError` if a file that must be on this machine is named by a URL."""
    if is_url(path):
        raise UsageError(f"{path}: cannot read this from a URL; copy it to this machine")


def first_line(error: Exception) -> str:
    """Return the first line of an error message, at most 160 characters."""
    return (str(error).splitlines() or [type(error).__name__])[0][:160]


def nearest(name: str, known: list[str]) -> str:
    """Return the end of an error message about an unknown name: the nearest known name, and all known ones.

    >>> nearest("byl", ["byol", "simsiam"])
    ", did you mean 'byol'? Known: byol, simsiam"
    """
    near = get_close_matches(name, known, n=1)
    hint = f", did you mean '{near[0]}'?" if near else "."
    return f"{hint} Known: {', '.join(known)}"


def unknown(what: str, name: str, known: list[str]) -> UsageError:
    """Return the error for a name that is not in the list ``known``.

    >>> str(unknown("method", "byl", ["byol", "simsiam"]))
    "method: unknown 'byl', did you mean 'byol'? Known: byol, simsiam"
    """
    return UsageError(f"{what}: unknown {name!r}{nearest(name, known)}")
