"""All images of a folder with their vectors, which the run keeps so that each is computed once."""

import hashlib
import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from stopgrad import jobs
from stopgrad.answers.labels import Entry, Ints, Mask
from stopgrad.answers.space import Space
from stopgrad.data.sources import DataSettings, Part
from stopgrad.data.sources.finding.data_names import folder_of, is_own
from stopgrad.data.sources.splits.splits_file import Kept
from stopgrad.embedding import pipeline
from stopgrad.embedding.images import Images
from stopgrad.errors import UsageError
from stopgrad.files import write_text
from stopgrad.progress import phase
from stopgrad.run import Run
from stopgrad.runs.loading import LoadedRun, load_run
from stopgrad.runs.seen_labels import recognised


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
        before = loaded.settings.data
        asked = {**changes, **(data if isinstance(data, Mapping) else {"name": data})}
        if asked.get("name") is None and (folder := folder_of(before)) is not None:
            if not folder.is_dir():
                raise UsageError(f"{run}: its images are not in {folder}; name their folder with --data")
            asked |= {"name": before.name, "dir": before.dir}  # named images are read whole
        with phase("Finding the images", kept=False):
            settings, images = jobs.all_images(loaded, {k: v for k, v in asked.items() if v is not None})
        if images.partition is not None:
            images = replace(images, notes=images.partition.reading_notes)
        own = settings.tile == before.tile and is_own(before, Kept.read(loaded.folder.splits), settings)
        return cls(Path(run), loaded, settings, images, own)

    def with_run(self, run: Path) -> "Source":
        """Return the same images for a run that reads them in the same way."""
        return replace(self, run=run, loaded=load_run(run, self.loaded.embedder.device.type, "fp32"))

    @property
    def suffix(self) -> str:
        """What the run's files for these images have in their names, since folders often share file names."""
        data = self.settings
        place = str(folder_of(data) or (data.name, data.dir, data.subset, data.split))
        place += f" in tiles of {data.tile}" if data.tile else ""
        return "" if self.own else f"-{hashlib.sha256(os.fsencode(place)).hexdigest()[:8]}"

    @property
    def default_table(self) -> Path:
        """Where the page saves labels if the user names no file."""
        return self.loaded.folder.path / f"labels{self.suffix}.csv"

    @property
    def page_table(self) -> Path | None:
        """The table in which the page has last saved labels of these images, if it still exists."""
        pointer = self.default_table.with_suffix(".path")
        table = (
            pointer.parent / pointer.read_text(encoding="utf-8") if pointer.is_file() else self.default_table
        )
        return table if table.is_file() else None

    def remember(self, table: Path) -> None:
        """Make a table the `page_table`."""
        name = table.name if table == self.default_table else str(table.resolve())
        if self.page_table != self.default_table.parent / name:
            write_text(self.default_table.with_suffix(".path"), name)

    def embedded(self) -> "Collection":
        """Compute the vectors that are missing; `UsageError` if no image can be read."""
        out = self.loaded.folder.path / "vectors" / f"images{self.suffix}.npz"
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

    @cached_property
    def unseen(self) -> Mask:
        """The images whose labels have not shaped the encoder. In doubt, an image counts as seen."""
        loaded = self.source.loaded
        if loaded.settings.method == "supervised":
            return np.zeros(len(self.ids), bool)
        seen = Run(loaded.folder.path).labelled_ids
        return ~recognised(
            seen, loaded, self.source.settings, self.source.images.partition, self.part
        ).numpy()

    @property
    def given(self) -> dict[int, Entry]:
        """The labels of subfolders, or of the table in the settings."""
        classes, labels = self.source.images.classes, self.part.labels
        if classes is None or labels is None:
            return {}
        return {row: Entry(classes[own]) for row, own in enumerate(labels.tolist()) if own >= 0}

    @property
    def measurements(self) -> NDArray[np.float64] | None:
        """The values (N,) or NaN, if the table has these instead of classes."""
        partition = self.source.images.partition
        if partition is None or partition.measurements is None:
            return None
        return np.asarray(partition.measurements[partition.split >= 0][self.rows])

    def described(self) -> dict[str, Any]:
        """Return what the results of all commands say about the images."""
        counts = {key: self.counts[key] for key in ("images", "reused", "skipped", "notes")}
        return {"run": str(self.source.run), "data": self.source.settings.name, **counts}
