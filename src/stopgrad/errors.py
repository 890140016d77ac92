"""Errors that the user can fix. The message is one line: what is wrong, where, and how to fix it."""

import errno
import importlib
import re
from collections.abc import Iterator
from contextlib import contextmanager
from difflib import get_close_matches
from importlib.metadata import PackageNotFoundError, requires
from types import ModuleType


class UsageError(ValueError):
    """Bad input. The command line prints the message as one line and exits with status 2."""


class PeerLost(RuntimeError):
    """Another process of a distributed run has ended. The command line prints one line and exits with 1."""


class ReadFailure(UsageError):
    """The machine could not read an image: its disk failed, its folder is gone, or memory ran out."""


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


def local_output(out: object) -> None:
    """Raise `UsageError` if an output is a URL, which would become a local folder such as ``s3:``."""
    if re.match(r"[A-Za-z][A-Za-z0-9+.-]+:[/\\]", str(out)):  # a `Path` has only one of the two slashes
        raise UsageError(f"--out {out}: cannot write to a URL; give a path on this machine")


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
