"""Images that stay in their folder, but that no command reads. A hidden file there lists their paths."""

import os
from collections.abc import Iterable
from pathlib import Path

from stopgrad._utils.files import whole_file

FILE = ".stopgrad-set-aside.txt"
ARE_ASIDE = f"set aside by their lines in {FILE}"


def paths_aside(root: Path) -> set[str]:
    """Return the paths below a folder, with ``/``, that are set aside."""
    file = root / FILE
    return set(map(os.fsdecode, file.read_bytes().splitlines())) if os.path.isfile(file) else set()


def write_aside(root: Path, paths: Iterable[str]) -> None:
    """Replace the list of a folder."""
    if not (lines := b"".join(os.fsencode(path) + b"\n" for path in sorted(paths))):
        (root / FILE).unlink(missing_ok=True)
        return
    with whole_file(root / FILE) as temporary:
        temporary.write_bytes(lines)
