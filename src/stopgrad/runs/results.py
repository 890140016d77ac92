"""Write the files that every finished run has."""

import numpy as np
import torch

from stopgrad.data.batches import evaluation_batches
from stopgrad.data.sample import in_colour
from stopgrad.data.sources import ArrayPart, Dataset
from stopgrad.evaluation.measures import Embedding
from stopgrad.files import whole_file
from stopgrad.run import RunFolder
from stopgrad.stored.formats import stamp_npz

THUMBNAIL = 48


def save_embedding(
    folder: RunFolder, part: ArrayPart, embedding: Embedding, size: int, dataset: Dataset
) -> None:
    """Save test images for the report: features, projections, labels and small pictures."""
    thumbnails = [in_colour(images) for _, images in evaluation_batches(part, min(size, THUMBNAIL))]
    arrays: dict[str, np.ndarray] = {
        "h": embedding.h.numpy(),
        "z": embedding.z.numpy(),
        "thumbnails": torch.cat(thumbnails).mul(255).round().to(torch.uint8).numpy(),
        "ids": np.array(list(part.ids), dtype=str),
    }
    if part.labels is not None and dataset.classes is not None:
        arrays |= {"labels": part.labels.numpy(), "classes": np.array(dataset.classes, dtype=str)}
    with whole_file(folder.evaluation) as temporary:
        np.savez(temporary, allow_pickle=False, **arrays)  # photographs hardly shrink
        stamp_npz(temporary)
