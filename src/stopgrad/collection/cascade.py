"""Work on a large folder with cheap vectors, and compute full ones only where they are needed."""

import numpy as np

from stopgrad.collection.images import Collection, Source
from stopgrad.data.sources.describe import crop_notes
from stopgrad.embedding import pipeline
from stopgrad.embedding.on_demand import VectorCache
from stopgrad.errors import UsageError

LARGE = 2000
"""Number of images from which cheap vectors are used."""


def is_large(source: Source) -> bool:
    """Whether the run has a cheap head, and the folder enough images for it to pay."""
    return len(source.images.part) >= LARGE and source.loaded.folder.cheap_head.is_file()


def embedded_cheaply(source: Source, cheap: VectorCache) -> Collection:
    """Do `Source.embedded` with cheap vectors."""
    images = source.images
    ids = images.part.ids
    if len(set(ids)) < len(ids):
        raise UsageError(f"{source.settings.name}: several images have one name; save them in a folder")
    rows = cheap.complete(np.arange(len(ids)), "Embedding with the cheap encoder")
    pipeline.check_readable(images, cheap.unreadable)
    counts = pipeline.describe(images, rows, cheap.records(rows), cheap.unreadable)
    counts["notes"] = [*crop_notes(images.oblong, source.loaded.embedder.resize.fit), *counts["notes"]]
    counts["reused"] = int((~cheap.computed[rows]).sum())
    return Collection(source, [ids[row] for row in rows], cheap.of(rows), rows, counts)
