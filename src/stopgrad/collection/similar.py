"""`stopgrad search` and `stopgrad duplicates`. Both only read the images."""

import hashlib
import os
from pathlib import Path
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from stopgrad.answers.duplicates import find_groups
from stopgrad.answers.neighbours import Index
from stopgrad.collection.images import Collection, Source
from stopgrad.collection.tables import check_table, write_result
from stopgrad.data.pictures import pixels_of
from stopgrad.data.sources.decoding.decode import UnreadableImage
from stopgrad.data.sources.finding.data_names import folder_of
from stopgrad.data.sources.parallel import in_parallel
from stopgrad.data.sources.splits.partition import SPLIT_NAMES, UNUSED
from stopgrad.data.sources.tiles.grid import parsed
from stopgrad.errors import UsageError, local_input, names_checked
from stopgrad.evaluation.copies import SIDE, small_greys
from stopgrad.exports import Transform
from stopgrad.jobs import Data
from stopgrad.progress import display
from stopgrad.runs.loading import LoadedRun


@names_checked()
def search(
    run: str | Path, image: str | Path, data: Data = None, *,
    count: int = 10, device: str = "auto", quiet: bool = False,
) -> dict[str, Any]:  # fmt: skip
    """Find the images that are most similar to a picture.

    Args:
        run: a run folder.
        image: any image file, its path below the folder, or the id of a tile.
        data: the folder to search; by default the run's images.
        count: number of images to return.
        device: "auto", "cpu", "cuda" or "mps".
        quiet: whether to hide the progress.

    Returns:
        Under ``matches``, each image's ``id`` and ``similarity``, the cosine of the centred vectors.

    Raises:
        UsageError: if the run, the picture or the folder cannot be read.
    """
    local_input(image)
    if count < 1:
        raise UsageError("count: must be at least 1")
    with display(not quiet):
        source = Source.find(run, data, device)
        query = vector_of(source.loaded, _pixels(source, image))
        collection = source.embedded()
    found = matches(collection, Index(collection.vectors), query, count)
    return {**collection.described(), "query": str(image), "matches": found}


def _pixels(source: Source, image: str | Path) -> Tensor:
    """Read the picture to search by."""
    below = (folder_of(source.settings) or Path()) / image
    if source.settings.tile and parsed(name := Path(image).as_posix()):
        if name not in (ids := source.images.part.ids):
            raise UsageError(f"{name}: no such tile, or an empty one; the first is {ids[0]}")
        return source.images.part[ids.index(name)]
    file = str(below) if not os.path.exists(image) and below.exists() else image
    return pixels_of(file, source.loaded.reading)


@names_checked()
def duplicates(
    run: str | Path, data: Data = None, *,
    out: str | Path | None = None, device: str = "auto", quiet: bool = False,
) -> dict[str, Any]:  # fmt: skip
    """Find groups of copies, also resized, recompressed or slightly cropped ones.

    ``out`` is a .csv or .parquet file for them, with a row for each image. The other arguments are as for
    `search`.

    Returns:
        Under ``groups``, each group's ``ids`` (the largest image first) and ``splits``, whether it lies
        ``across_splits``, and whether its images are ``exact`` copies. Groups across splits come first.
    """
    if out is not None:
        check_table(out)
    with display(not quiet):
        collection = Source.find(run, data, device).embedded()
        groups = groups_of(collection)
    about = collection.described()
    if out is not None:
        rows = [
            (name, number, split, group["across_splits"], group["exact"])
            for number, group in enumerate(groups, 1)
            for name, split in zip(group["ids"], group["splits"], strict=True)
        ]
        names = ("id", "group", "split", "across_splits", "exact")
        columns = {name: [row[at] for row in rows] for at, name in enumerate(names)}
        about["notes"] += write_result(Path(out), columns)
    return {**about, "out": out and str(out), "groups": groups}


@torch.no_grad()
def vector_of(loaded: LoadedRun, pixels: Tensor) -> Tensor:
    """Return the vector (D,) of an image, uint8 (C, H, W)."""
    encoder, facts = loaded.encoder, loaded.facts
    transform = Transform(encoder.image_size, facts.mean, facts.std, encoder.settings.resize, loaded.reading)
    vectors: Tensor = encoder(transform(pixels)[None].to(loaded.embedder.device))
    return vectors[0].float().cpu()


def matches(collection: Collection, index: Index, query: Tensor, count: int) -> list[dict[str, Any]]:
    """Return the ``matches`` of `search` for a vector (D,)."""
    found = index.search(query, count)
    return [{"id": collection.ids[row], "similarity": round(cosine, 4)} for row, cosine in found]


def groups_of(collection: Collection, workers: int | None = None) -> list[dict[str, Any]]:
    """Return the ``groups`` of `duplicates`. ``workers`` is as in the data settings."""
    part, count = collection.part, len(collection.ids)

    def read(row: int) -> tuple[NDArray[np.float16], int, int]:
        try:
            pixels = part.decode(row)
        except UnreadableImage as error:
            raise UsageError(f"{collection.ids[row]}: {error}; it has changed, so start again") from error
        digest = hashlib.sha256(repr(pixels.shape).encode() + pixels.tobytes()).digest()
        grey = small_greys([torch.from_numpy(pixels)])[0].half().numpy()
        return grey, int.from_bytes(digest[:8], signed=True), pixels.size

    greys = np.empty((count, 1, 2 * SIDE, 2 * SIDE), np.float16)
    digests, sizes = np.empty((2, count), np.int64)
    for row, found in enumerate(in_parallel(part.announced(read), range(count), "Reading images", workers)):
        greys[row], digests[row], sizes[row] = found
    splits, groups = _splits(collection), list[dict[str, Any]]()
    for members in find_groups(collection.vectors, torch.from_numpy(greys), digests):
        rows = sorted(members.tolist(), key=lambda row: -sizes[row])
        own = [splits[row] for row in rows]
        ids, exact = [collection.ids[row] for row in rows], len(set(digests[rows])) == 1
        groups.append({"ids": ids, "splits": own, "across_splits": len(set(own)) > 1, "exact": exact})
    return sorted(groups, key=lambda group: (not group["across_splits"], -len(group["ids"])))


def _splits(collection: Collection) -> list[str | None]:
    """Return the splits that the user has made; or else those on which the run measured its accuracy."""
    images = collection.source.images
    names = [SPLIT_NAMES[number] for number in images.split[collection.rows]]
    if images.partition is not None and (given := images.partition.given):
        return [name if name in (*given, UNUSED) else "train" for name in names]
    measured = images.partition is None or (collection.source.own and images.classes)
    return [name if measured else None for name in names]
