"""A picture of some images, and below each its tokens as colours. The report of a ViT shows it."""

from pathlib import Path

import torch
from PIL import Image
from torch.nn.functional import interpolate

from stopgrad._utils.files import whole_file
from stopgrad.data.batches import evaluation_batches
from stopgrad.data.parts import Part
from stopgrad.data.sample import COLUMNS, LARGEST, ViewSample, in_colour
from stopgrad.diagnostics.submodules import mode
from stopgrad.diagnostics.tokens import as_colours
from stopgrad.evaluation.measures import Embedder
from stopgrad.networks.encoders import Encoder
from stopgrad.networks.tokens import tokens_of


@torch.no_grad()
def save_patch_colours(path: Path, encoder: Encoder, embedder: Embedder, part: Part) -> None:
    """Write it for the first images of a part, if the encoder has a token for each patch."""
    if encoder.grid() is None:
        return
    batches = evaluation_batches(part, embedder.size, COLUMNS, resize=embedder.resize, device=embedder.device)
    images = next(batches)[1]
    with mode(encoder, training=False):
        tokens = tokens_of(encoder.body, embedder.normalise(images)).float().cpu()
    shown = interpolate(in_colour(images.cpu()), LARGEST, mode="bilinear", antialias=True)
    sheet = ViewSample(shown, (interpolate(as_colours(tokens), LARGEST),)).sheet()
    with whole_file(path) as temporary:
        Image.fromarray(sheet.numpy()).save(temporary)
