"""The vectors of folders and of their changed copies, each computed once."""

from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import NamedTuple

import numpy as np
import torch
from PIL import Image
from torch import Tensor

import stopgrad as sg

load_encoder = cache(sg.load_encoder)


class Images(NamedTuple):
    """The encoder's vectors, those of its frozen network, and the names of the classes."""

    vectors: Tensor
    frozen: np.ndarray
    labels: np.ndarray

    def take(self, rows: np.ndarray) -> "Images":
        """Return some rows."""
        return Images(*(column[rows] for column in self))


@torch.no_grad()
def embedded(
    run: Path, folder: Path, file: Path, change: Callable[[Image.Image], Image.Image] = lambda image: image
) -> Images:
    """Return the images CLASS--NAME of a folder from ``file``, which is written if it is missing."""
    if not file.exists():
        encoder, paths, rows = load_encoder(run), sorted(folder.glob("*--*")), []
        for path in paths:
            with Image.open(path) as image:
                rows.append(encoder.body.sources(encoder.transform(change(image.convert("RGB")))[None]))
        features = torch.cat(rows)
        file.parent.mkdir(parents=True, exist_ok=True)
        np.savez(
            file,
            vectors=encoder.body.head(features - encoder.body.centre).numpy(),
            frozen=features[:, -encoder.body.sources[-1].widths()[0] :].numpy(),
            labels=[path.name.partition("--")[0] for path in paths],
        )
    with np.load(file) as stored:
        return Images(torch.from_numpy(stored["vectors"]), stored["frozen"], stored["labels"])
