"""Tiny images and very cheap networks, so that all other work shows."""

import json
import os
import tarfile
import tempfile
from pathlib import Path

import numpy as np
from PIL import Image

SIDE, DIFFERENT, HELD_OUT = 16, 4000, 100
NETWORKS = {"wide": 64, "narrow": 8}
"""The widths of a transformer with one block. Only the wide one fills the solver's 768 features."""


def folder(work: Path, count: int) -> Path:
    """Return a folder with ``count`` training images without labels: hard links to `DIFFERENT` JPEGs."""
    originals, root = work / "originals", work / f"images-{count}"
    if not (originals / f"{DIFFERENT - 1}.jpg").exists():
        originals.mkdir(parents=True, exist_ok=True)
        coarse = np.random.default_rng(0).integers(256, size=(DIFFERENT, 4, 4, 3), dtype=np.uint8)
        for number, pixels in enumerate(coarse):
            Image.fromarray(pixels).resize((SIDE, SIDE)).save(originals / f"{number}.jpg")
    if not root.exists():
        new = Path(tempfile.mkdtemp(dir=work))
        for part, images in (("train", count), ("val", HELD_OUT), ("test", HELD_OUT)):
            (new / part).mkdir()
            for number in range(images):
                os.link(f"{originals}/{number % DIFFERENT}.jpg", f"{new}/{part}/{number:08}.jpg")
        new.rename(root)
    return root


def shards(work: Path, count: int) -> str:
    """Return the name of the same images in a tar file."""
    with tarfile.open(file := work / f"images-{count}.tar", "w", dereference=True) as shard:
        shard.add(folder(work, count), "")
    return f"webdataset:{file}"


def weights(work: Path, network: str) -> Path:
    """Return a folder in timm's format with one of the `NETWORKS`. Its weights are random."""
    if not (config := work / network / "config.json").exists():
        import timm
        import torch

        torch.manual_seed(0)
        arguments = {"depth": 1, "patch_size": 8, "embed_dim": NETWORKS[network], "mlp_ratio": 1}
        model = timm.create_model("test_vit", img_size=SIDE, num_classes=0, **arguments)
        config.parent.mkdir(parents=True, exist_ok=True)
        torch.save(model.state_dict(), config.with_name("pytorch_model.bin"))
        images = model.pretrained_cfg | {"input_size": [3, SIDE, SIDE], "crop_pct": 1.0}
        described = {"architecture": "test_vit", "model_args": arguments, "pretrained_cfg": images}
        config.write_text(json.dumps(described), encoding="utf-8")
    return config.parent
