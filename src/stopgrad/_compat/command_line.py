"""Accepts old flags, and shows the warnings about old names to users of the command line."""

import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import typer

from stopgrad._compat.calls import FROM_FLAGS
from stopgrad._compat.table import FLAGS
from stopgrad._compat.warning import StopgradDeprecationWarning, deprecated


@contextmanager
def old_flags() -> Iterator[list[str] | None]:
    """Yield the command line without its old flags, or None if it has none.

    Inside, these flags reach their function as old arguments, and each warning is one line on stderr.
    """
    shown, usual = set(), warnings.showwarning

    def show(message: Warning | str, category: type[Warning], *args: Any, **kwargs: Any) -> None:
        if category is not StopgradDeprecationWarning:
            usual(message, category, *args, **kwargs)
        elif str(message) not in shown:
            shown.add(str(message))
            print(f"stopgrad: DeprecationWarning: {message}", file=sys.stderr)

    with warnings.catch_warnings():
        # Python hides these warnings. A choice with -W or PYTHONWARNINGS that covers them goes first.
        categories = (f"{option}::".split(":")[2] for option in sys.warnoptions)
        if not {"", "Warning", "DeprecationWarning"}.intersection(categories):
            warnings.simplefilter("always", StopgradDeprecationWarning)
        warnings.showwarning = show
        try:
            rest = list(_without_old_flags(sys.argv[1:]))
            yield rest if FROM_FLAGS else None
        finally:
            FROM_FLAGS.clear()


def _without_old_flags(line: list[str]) -> Iterator[str]:
    words = iter(line)
    for word in words:
        flag, joined, value = word.partition("=")
        if (row := FLAGS.get(f"{line[0]} {flag}")) is None:
            yield word
            continue
        if not (value := value if joined else next(words, "")):
            raise typer.BadParameter("a value is needed", param_hint=flag)
        deprecated(flag, row.instead, inside="stopgrad")
        FROM_FLAGS.setdefault(row.function, {})[row.argument] = value
