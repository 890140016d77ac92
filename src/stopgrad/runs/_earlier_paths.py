"""Make links of the bare paths that runs up to release 0.4 have stored."""

import filecmp
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from stopgrad.errors import UsageError
from stopgrad.stored.links import Check, Link, is_there, native, pure, real
from stopgrad.stored.run import Run, RunFolder


def link_of_absolute(path: str, run: Path, is_it: Check, is_proof: bool = False) -> Link:
    """Return the link for an absolute path, with a relative way if the project has moved.

    If the place still exists, the project is a copy only if the original of the run lies beside that place.
    If it is gone, the end of its path is looked for around the run. ``is_it`` must accept what is there.
    Unless that ``is_proof``, the beginning of the path must be gone too, since a file may just be deleted.
    """
    here, stored, whole = real(run), pure(path), native(path)
    has_stayed = whole is not None and is_there(whole) and is_it(whole)
    for old_top in reversed(stored.parents):
        then = native(old_top)
        for top in (here, *here.parents):
            near = top.joinpath(*stored.relative_to(old_top).parts)
            if near == whole or not is_there(near):
                continue
            is_copy = then is not None and _are_twins(then / here.relative_to(top), here)
            has_left = is_proof or then is None or not is_there(then)
            if is_copy or (has_left and not has_stayed and is_it(near)):
                return Link(Path(os.path.relpath(near, here)).as_posix(), path)
    return Link("", path)


def below(folder: Path, path: str) -> Path:
    """Return the place of a relative path, which may have been typed on Windows."""
    place = folder / path if is_there(folder / path) else folder / path.replace("\\", "/")
    return Path(os.path.normpath(place))


def first_working_folder(run: Path) -> Path | None:
    """Return the folder from which a run was made, if it still lies where ``--out`` said."""
    here, out = real(run), _out(run)
    if out is None or pure(out).is_absolute():
        return None
    parts = Path(out.replace("\\", "/")).parts
    return here.parents[len(parts) - 1] if parts and here.parts[-len(parts) :] == parts else None


def is_used_as_it_was_made(run: Path) -> bool:
    """Whether nothing shows that the run has moved, or that the working folder is another."""
    return (out := _out(run)) is None or real(out) == real(run)


def possible_working_folders(run: Path) -> Iterator[Path]:
    """Yield the folders from which a run may have been made, the likeliest first."""
    if (first := first_working_folder(run)) is not None:
        yield first
    if _out(run) is not None and is_used_as_it_was_made(run):
        yield Path.cwd()
    yield from real(run).parents
    yield Path.cwd()


def _out(run: Path) -> str | None:
    with suppress(UsageError):  # the encoder works without its summary
        return Run(run).summary.get("run")
    return None


def _are_twins(one: Path, other: Path) -> bool:
    """Whether two folders are copies of one run."""
    with suppress(OSError):
        return real(one) != other and filecmp.cmp(RunFolder(one).config, RunFolder(other).config, False)
    return False
