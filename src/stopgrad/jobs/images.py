"""All images of a folder with their vectors, which the run keeps so that each is computed once."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor

from stopgrad import jobs
from stopgrad._utils.progress import phase
from stopgrad.classifiers.labels import Ints
from stopgrad.classifiers.space import Space
from stopgrad.data.sources import DataSettings, Part
from stopgrad.data.sources.finding.data_names import folder_of
from stopgrad.data.sources.finding.folder_index import listed_once
from stopgrad.embedding import pipeline
from stopgrad.embedding.images import Images
from stopgrad.errors import UsageError
from stopgrad.jobs.arguments import data_settings
from stopgrad.labels.folder import Folder
from stopgrad.labels.in_memory import LabelsLike
from stopgrad.labels.places import are_own, suffix_of
from stopgrad.labels.record import Record
from stopgrad.runs.loading import LoadedRun, load_run


@dataclass(frozen=True, eq=False)
class Source:
    """A run, and images that have been found for it but not embedded. ``own``: whether they are the run's."""

    run: Path
    loaded: LoadedRun
    settings: DataSettings
    images: Images
    own: bool

    @classmethod
    def find(cls, run: str | Path, data: jobs.Data, device: str, **changes: Any) -> "Source":
        """Find the images ``data``, by default the run's. ``changes`` are defaults for its data settings."""
        loaded = load_run(Path(run), device, "fp32")
        with phase("Finding the images", kept=False):
            settings, images = jobs.all_images(loaded, _named(loaded, data_changes(data, **changes)))
        if images.partition is not None:
            images = replace(images, notes=images.partition.reading_notes)
        return cls(Path(run), loaded, settings, images, are_own(loaded, settings))

    @classmethod
    def labelled(
        cls, run: str | Path, data: jobs.Data, labels: LabelsLike, device: str, tile: int | None = None,
        writing: bool = False,
    ) -> tuple["Source", Record]:  # fmt: skip
        """Do `find`, and open the record of the images' labels. No table has shaped ``images`` here."""
        loaded = load_run(Path(run), device, "fp32")
        changes = data_changes(data, tile=tile)
        labels = changes.pop("labels", labels)
        with _finding(loaded, changes) as settings:
            record = Record.of_run(loaded, settings, labels, writing)
        return cls(Path(run), loaded, record.settings, record.images, record.own), record

    @classmethod
    def unlabelled(cls, run: str | Path, data: jobs.Data, device: str) -> "Source":
        """Do `find` without the run's table, which may be gone or about earlier images."""
        loaded = load_run(Path(run), device, "fp32")
        with _finding(loaded, data_changes(data)) as settings:
            images = Folder.find(settings, has_table=False).images
        return cls(Path(run), loaded, settings, images, are_own(loaded, settings))

    def with_run(self, run: Path) -> "Source":
        """Return the same images for a run that reads them in the same way."""
        return replace(self, run=run, loaded=load_run(run, self.loaded.embedder.device.type, "fp32"))

    @property
    def suffix(self) -> str:
        """What the run's files for these images have in their names, since folders often share file names."""
        return suffix_of(self.settings, self.own)

    def embedded(self) -> "Collection":
        """Compute the vectors that are missing; `UsageError` if no image can be read."""
        out = self.loaded.folder.vectors / f"images{self.suffix}.npz"
        counts = pipeline.run(
            self.loaded, lambda: self.images, out, None, layer="h", precision="fp32", fast=False, backup=False
        )
        with np.load(out) as file:
            ids, vectors = file["ids"].tolist(), torch.from_numpy(file["vectors"])
        if not torch.isfinite(vectors.sum()):
            raise UsageError(f"{self.run}: the encoder gives NaN or infinite vectors; see stopgrad diagnose")
        rows = {self.images.name(row): row for row in range(len(self.images.part))}
        if len(rows) < len(self.images.part):
            raise UsageError(f"{self.settings.name}: several images have one name; save them in a folder")
        return Collection(self, ids, vectors, np.array([rows[name] for name in ids]), counts)


def data_changes(data: jobs.Data, **defaults: Any) -> dict[str, Any]:
    """Return the data settings that a user has given."""
    asked = {**defaults, **(data if isinstance(data, Mapping) else {"name": data})}
    return {name: value for name, value in asked.items() if value is not None}


@contextmanager
def _finding(loaded: LoadedRun, changes: dict[str, Any]) -> Iterator[DataSettings]:
    """Context in which images are found with the settings that it gives."""
    changes = _named(loaded, changes)
    with (
        phase("Finding the images", kept=False),
        listed_once(),
        data_settings(loaded, changes, None, None) as settings,
    ):
        yield settings


def _named(loaded: LoadedRun, changes: dict[str, Any]) -> dict[str, Any]:
    """Name the run's folder if no other is named, since named images are read whole."""
    before = loaded.settings.data
    if "name" in changes or (folder := folder_of(before)) is None:
        return changes
    if not folder.is_dir():
        raise UsageError(
            f"{loaded.folder.path}: its images are not in {folder}; name their folder with --data"
        )
    return data_changes({**changes, "name": before.name, "dir": before.dir})


@dataclass(frozen=True, eq=False)
class Collection:
    """The N readable images of a source: their ids, their vectors (N, D), and their ``rows`` (N,) in it."""

    source: Source
    ids: list[str]
    vectors: Tensor
    rows: Ints
    counts: Mapping[str, Any]

    @cached_property
    def part(self) -> Part:
        """The images."""
        return self.source.images.part.take(torch.from_numpy(self.rows))

    @property
    def positions(self) -> dict[str, list[Any]]:
        """The columns that say where each tile lies; none for whole images."""
        return {name: own.tolist() for name, own in self.source.images.part.positions(self.rows).items()}

    @cached_property
    def row_of(self) -> dict[str, int]:
        """The position of each id."""
        return {name: row for row, name in enumerate(self.ids)}

    @cached_property
    def space(self) -> Space:
        """The vectors with their neighbours."""
        with phase("Finding neighbours", kept=False):
            return Space(self.vectors)

    def described(self) -> dict[str, Any]:
        """Return what the results of all commands say about the images."""
        counts = {key: self.counts[key] for key in ("images", "reused", "skipped", "notes")}
        return {"run": str(self.source.run), "data": self.source.settings.name, **counts}
