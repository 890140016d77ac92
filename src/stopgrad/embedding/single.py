"""The vector of one picture, which is not kept."""

import torch
from torch import Tensor

from stopgrad.embedding.cheap import CheapHead, with_cheap_encoder
from stopgrad.exports import Transform
from stopgrad.runs.loading import LoadedRun


@torch.no_grad()
def vector_of(loaded: LoadedRun, pixels: Tensor) -> Tensor:
    """Return the vector (D,) of an image, uint8 (C, H, W)."""
    encoder, facts = loaded.encoder, loaded.facts
    transform = Transform(encoder.image_size, facts.mean, facts.std, encoder.settings.resize, loaded.reading)
    vectors: Tensor = encoder(transform(pixels)[None].to(loaded.embedder.device))
    return vectors[0].float().cpu()


def cheap_vector_of(loaded: LoadedRun, head: CheapHead, pixels: Tensor) -> Tensor:
    """Do `vector_of` with the run's cheap encoder."""
    return vector_of(with_cheap_encoder(loaded, head), pixels)[: loaded.encoder.width]
