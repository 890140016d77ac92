"""The user's shell: commands to paste into it, and what it can print."""

import io
import os
import re
import shlex
import sys
from contextlib import suppress
from functools import cache
from glob import glob
from pathlib import PureWindowsPath
from typing import Literal

WINDOWS = sys.platform == "win32"
Shell = Literal["posix", "cmd", "powershell", "pwsh"]
"""powershell is version 5, which comes with Windows. pwsh is version 7."""
_OF_WINDOWS: dict[str, Shell] = {"cmd": "cmd", "powershell": "powershell", "pwsh": "pwsh"}


@cache
def current() -> Shell:
    """Return the shell that started this program. On Windows it is PowerShell if none did."""
    if not WINDOWS:
        return "posix"
    from shellingham import detect_shell

    with suppress(OSError):
        return _OF_WINDOWS.get(detect_shell()[0], "posix")
    return "powershell"


def quote(word: str, shell: Shell | None = None) -> str:
    """Return a word as it must be typed to arrive as one argument, by default in the `current` shell.

    >>> print(quote("my photos", "posix"), quote("my photos", "cmd"), quote("$5", "pwsh"))
    'my photos' "my photos" '$5'
    """
    shell = shell or current()
    if shell == "posix":
        return shlex.quote(word)
    # PowerShell splits a word that begins with a dash at a dot or a colon, which no flag has
    if re.fullmatch(r"[\w./\\][\w./\\:=+-]*|--[a-z][a-z-]*", word):
        return word
    if word and not re.search(r'["“”„$`%]|\\$', word):
        return f'"{word}"'  # the same in all shells of Windows
    if shell == "cmd":  # it expands %NAME% even between quotes
        return "^%".join(f'"{_escaped(part)}"' for part in word.split("%"))
    if shell == "powershell":  # it passes on the quotes in a word as they are
        word = f'"{_escaped(word)}"'
    return "'" + re.sub("['‘’‚‛]", r"\g<0>\g<0>", word) + "'"


def quote_path(folder: str, name: str) -> str:
    """Do `quote` for a file in a folder, with this system's slashes throughout."""
    return quote(str(PureWindowsPath(folder, name)) if WINDOWS else f"{folder}/{name}")


def expanded(words: list[str], wildcards: bool) -> list[str]:
    """Expand ``~``, and if asked ``*`` and ``?``. The shells of Windows leave that to the program."""
    if not WINDOWS:
        return words
    words = [os.path.expanduser(word) for word in words]
    if not wildcards:
        return words
    return [match for word in words for match in sorted(glob(word.replace("[", "[[]"))) or [word]]


def escape_unprintable() -> None:
    """Print characters that the encoding of stdout lacks as escapes, as stderr does, instead of failing."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")


def _escaped(text: str) -> str:
    """Prepare a text for double quotes, by the rules with which programs on Windows split their arguments."""
    return re.sub(r'(\\+)(?="|\Z)', r"\1\1", text).replace('"', '""')
