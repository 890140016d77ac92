"""Locks between the processes of this and other machines."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from filelock import FileLock, Timeout


@contextmanager
def file_lock(path: Path, seconds: float = -1) -> Iterator[bool]:
    """Hold a lock, and yield True; or yield False if another process still has it after ``seconds``.

    By default it waits for ever. Where no lock can be made, as in a folder that is read-only or on some file
    systems of clusters, the work goes on without one.
    """
    with ExitStack() as stack:
        is_ours = True
        try:
            stack.enter_context(FileLock(path, timeout=seconds))
        except (OSError, NotImplementedError) as error:
            is_ours = not isinstance(error, Timeout)
        yield is_ours
