"""Show that outputs are being replaced, so that a kill or a full disk leaves no set that looks finished."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from stopgrad._utils.files import write_text

MARK = "UNFINISHED.txt"
_SAYS = (
    "stopgrad classify is writing these results, or was interrupted. They may be incomplete, or may not "
    "match each other. If it is not running, repeat the command. It removes this file at its end.\n"
)


def mark_beside(output: Path) -> Path:
    """Return the file that marks an output as one of an unfinished set."""
    return output.with_name(f"{output.name}.{MARK}")


@contextmanager
def marked(marks: Collection[Path]) -> Iterator[None]:
    """Context in which some files say that the work is unfinished. They stay if it fails."""
    for mark in marks:
        write_text(mark, _SAYS)
    yield
    for mark in marks:
        mark.unlink(missing_ok=True)
