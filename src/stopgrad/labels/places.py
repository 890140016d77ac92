"""Where a run keeps the labels of a folder, and which table was used last."""

import hashlib
import os
from dataclasses import dataclass
from pathlib import Path

from stopgrad._utils.files import write_text
from stopgrad.data.sources import DataSettings
from stopgrad.data.sources.finding.data_names import folder_of, is_own
from stopgrad.data.sources.splits.splits_file import Kept
from stopgrad.data.sources.storage import Place, exists, place_of, resolved
from stopgrad.data.sources.tracking.history import History, folder_beside
from stopgrad.runs.loading import LoadedRun


def are_own(loaded: LoadedRun, data: DataSettings) -> bool:
    """Whether some images are those of a run, cut in the same way."""
    before = loaded.settings.data
    return data.is_cut_as(before) and is_own(before, Kept.read(loaded.folder.splits), data)


def suffix_of(data: DataSettings, own: bool) -> str:
    """Return what a run's files for some images have in their names, since folders often share file names."""
    place = str(folder_of(data) or (data.name, data.dir, data.subset, data.split))
    place += f" in tiles of {data.tile}" if data.tile else ""
    return "" if own else f"-{hashlib.sha256(os.fsencode(place)).hexdigest()[:8]}"


@dataclass(frozen=True)
class Places:
    """The tables of the images with this `suffix_of`, in the folder of a ``run``."""

    run: Path
    suffix: str

    @property
    def default(self) -> Path:
        """Where labels are saved if the user names no file."""
        return self.run / f"labels{self.suffix}.csv"

    @property
    def in_run(self) -> list[Path]:
        """The tables that the run holds, followed by a free name."""
        tables = [self.default]
        while tables[-1].exists():
            tables.append(self.default.with_stem(f"{self.default.stem}-{len(tables) + 1}"))
        return tables

    @property
    def last(self) -> Path | None:
        """The table that was last written, if it still exists."""
        pointer = self.default.with_suffix(".path")
        named = [self.run / pointer.read_text(encoding="utf-8")] if pointer.is_file() else []
        return next((table for table in (*named, self.default) if table.is_file()), None)

    @property
    def added_to(self) -> Place | None:
        """The labels that the `last` table adds to, or has copied."""
        if (last := self.last) is None:
            return None
        origin = History.read(folder := folder_beside(last)).origin
        return followed(origin.adds_to or next(iter(origin.copied_from), []), folder)

    def remember(self, table: Path) -> None:
        """Make a table the `last`."""
        name = table.name if table.resolve().parent == self.run.resolve() else str(table.resolve())
        if self.last != self.run / name:
            write_text(self.default.with_suffix(".path"), name)


def link_to(table: Place, folder: Path) -> list[str]:
    """Return the ways from a folder to a table. One holds if both move, the other if only the folder does."""
    whole = resolved(table)
    if not isinstance(whole, Path) or whole.drive != folder.resolve().drive:
        return [str(whole)]
    return [os.path.relpath(whole, folder.resolve()), str(whole)]


def followed(link: list[str], folder: Path) -> Place | None:
    """Return the table of `link_to`; None if it is gone."""
    places = (resolved(folder / way) if isinstance(way, Path) else way for way in map(place_of, link))
    return next(filter(exists, places), None)
