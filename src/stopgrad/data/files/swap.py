"""Replace several files and folders together, and lose nothing that is not ours.

What is new is first written into a hidden folder beside its place, its *stage*. A plan then lists all places.
Only then is all that is old moved into the stages, and after that all that is new out of them. So old and new
are never in place together, and if a kill falls between these few renamings, `finish` completes the plan.

Of what was old, only the files that the caller has named are deleted, and only if they have not changed
since. Any other goes back to its place, or beside it as ``NAME.bak``.
"""

import itertools
import json
import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from stopgrad._utils.files import JsonObject, patiently, write_text
from stopgrad._utils.progress import warn

STAGE = ".stopgrad-new"
"""How the name of a stage ends."""
_OLD, _ABOUT, _PLAN = "old", "about.json", "plan.json"

Ours = dict[str, list[int]]
"""The `version` of each file that may be deleted, by its path below a place; "." for the place itself."""


def version(file: Path) -> list[int]:
    """Return what changes when a file is edited. Take it before you read the file."""
    status = file.lstat()
    return [status.st_size, status.st_mtime_ns]


class Swap:
    """Collects the places to change. No other process may change these meanwhile."""

    def __init__(self) -> None:
        self._ours: dict[Path, Ours] = {}
        self._has_new: dict[Path, bool] = {}

    def replace(self, place: Path, ours: Ours) -> Path:
        """Return the path at which to make the new file or folder. ``ours`` may grow until `commit`."""
        self.remove(place, ours)
        self._has_new[place := _real(place)] = True
        return _new(place)

    def remove(self, place: Path, ours: Ours) -> None:
        """Let a place be empty, but for what is not ``ours``."""
        if (place := _real(place)) not in self._ours:
            finish(place)
            _stage(place).mkdir(parents=True)
        self._ours[place], self._has_new[place] = ours, False

    def commit(self, last: Path | None = None) -> dict[Path, Path]:
        """Change all places, or none. The ``last`` one is there only while all others are.

        Returns:
            The new name of each file that was in the way and not ours, by its real path.
        """
        if not (places := sorted(self._ours, key=lambda place: last is not None and place == _real(last))):
            return {}
        plan, moved = _stage(places[-1]) / _PLAN, list[tuple[Path, Path]]()
        for place in places:
            if self._has_new[place]:
                _new(place).lstat()
            about = {"plan": _way(plan, _stage(place)), "ours": self._ours[place]}
            write_text(_stage(place) / _ABOUT, json.dumps(about))
        write_text(plan, json.dumps({_way(place, plan.parent): self._has_new[place] for place in places}))
        try:
            for move in _moves({place: self._has_new[place] for place in places}):
                moved.append(move)
                _rename(*move)
        except BaseException:  # Windows refuses while a file is open
            for source, target in reversed(moved):
                if not os.path.lexists(source):
                    _rename(target, source)
            plan.unlink()
            raise
        plan.unlink()
        return {file: name for place in places for file, name in _clear(place)}

    def close(self) -> None:
        """Delete what was not committed."""
        for place in self._ours:
            with suppress(OSError):  # the next swap tries again
                finish(place)


def finish(place: Path) -> None:
    """Complete the swap of a place if it was interrupted, or else delete what it has left."""
    if not (stage := _stage(place := _real(place))).is_dir():
        return
    places, plan = {place: False}, Path(os.path.normpath(stage / _about(place).get("plan", _PLAN)))
    if plan.is_file():
        listed = json.loads(plan.read_bytes()).items()
        planned = {Path(os.path.normpath(plan.parent / way)): has_new for way, has_new in listed}
        if place in planned:
            places = {one: has_new for one, has_new in planned.items() if _stage(one).is_dir()}
            for move in _moves(places):
                _rename(*move)
            plan.unlink()
    for file, name in (pair for one in places for pair in _clear(one)):
        warn(f"{file} was changed while its new version was written; it is kept as {name.name}")


def is_unfinished(place: Path) -> bool:
    """Return whether a swap of a place has begun and not ended. The place may then be empty."""
    return _stage(_real(place)).is_dir()


def finish_all(folder: Path) -> None:
    """Do `finish` for all places in a folder."""
    for stage in list(folder.glob(f".?*{STAGE}")):
        finish(folder / stage.name[1:].removesuffix(STAGE))


def _moves(places: Mapping[Path, bool]) -> Iterator[tuple[Path, Path]]:
    """Yield the renamings that are still to do. A place that is True gets something new."""
    waiting = [place for place, has_new in places.items() if not has_new or os.path.lexists(_new(place))]
    for place in reversed(waiting):
        if os.path.lexists(place):
            if not os.path.lexists(old := _stage(place) / _OLD):
                yield place, old
            elif places[place]:  # it has come since the kill
                yield place, _backup(place)
    yield from ((_new(place), place) for place in waiting if places[place])


def _clear(place: Path) -> list[tuple[Path, Path]]:
    """Delete a stage, after putting back what is not ours. Return the files that got another name."""
    old, kept = _stage(place) / _OLD, []
    if os.path.lexists(old):
        kept = list(_put_back(old, place, Path(), _about(place).get("ours", {})))
        shutil.rmtree(old, ignore_errors=True)  # first, since the rest says which files are ours
    shutil.rmtree(_stage(place), ignore_errors=True)
    return kept


def _put_back(old: Path, place: Path, below: Path, ours: Ours) -> Iterator[tuple[Path, Path]]:
    source, target = old / below, place / below
    if source.is_dir() and not source.is_symlink():
        if not (names := os.listdir(source)) and below.parts and not os.path.lexists(target):
            target.mkdir(parents=True)
        for name in names:
            yield from _put_back(old, place, below / name, ours)
    elif ours.get(below.as_posix()) == version(source):
        source.unlink()
    elif not os.path.lexists(target):
        target.parent.mkdir(parents=True, exist_ok=True)
        _rename(source, target)
    elif not os.path.samestat(source.lstat(), target.lstat()):
        _rename(source, backup := _backup(target))
        yield target, backup


def _about(place: Path) -> JsonObject:
    file = _stage(place) / _ABOUT
    return dict(json.loads(file.read_bytes())) if file.is_file() else {}


def _backup(file: Path) -> Path:
    names = (Path(f"{file}.bak{number or ''}") for number in itertools.count())
    return next(name for name in names if not os.path.lexists(name))


def _rename(source: Path, target: Path) -> None:
    patiently(lambda: os.rename(source, target))


def _stage(place: Path) -> Path:
    return place.with_name(f".{place.name}{STAGE}")


def _new(place: Path) -> Path:
    return _stage(place) / f"new{place.suffix}"


def _real(place: Path) -> Path:
    return Path(os.path.realpath(place.parent), place.name)


def _way(path: Path, start: Path) -> str:
    """Return a path that holds if both move together."""
    with suppress(ValueError):  # on Windows, they may be on different drives
        return os.path.relpath(path, start)
    return str(path)
