"""STL-10 (Coates, Ng, Lee, 2011): 96x96, 100,000 unlabelled, 5,000 labelled training and 8,000 test images.

A tenth of the labelled training images, chosen by a fixed permutation, is the validation part. The others are
the ``probe`` part. Pretraining (``train``) uses the unlabelled images and then the ``probe`` images, all
without labels.
"""

from typing import IO

import numpy as np
import torch
from torch import Tensor

from stopgrad.data.dataset import LoadedData
from stopgrad.data.parts import ArrayPart, hold_out
from stopgrad.data.settings import DataSettings
from stopgrad.data.standard.archives import Official, damage_is_usage, locate, members
from stopgrad.errors import UsageError

STL10 = Official(
    name="stl10",
    folder="stl10_binary",
    archive="stl10_binary.tar.gz",
    url="http://ai.stanford.edu/~acoates/stl10/stl10_binary.tar.gz",
    md5="91f7769df0f17e558f3565bffb0c7dfb",
    sign="train_X.bin",
)
SHAPE = (3, 96, 96)
_BYTES = 3 * 96 * 96
_CHUNK = 1000


def load_stl10(settings: DataSettings) -> LoadedData:
    """Load STL-10 from ``settings.dir``, archive or folder; `UsageError` if it is missing or damaged.

    It needs 2.9 GB of memory, less with ``limit``.
    """
    path = locate(STL10, settings)
    images: dict[str, Tensor] = {}
    labels: dict[str, Tensor] = {}
    with damage_is_usage(STL10, path):
        labelled = {f"{part}_{kind}.bin" for part in ("train", "test") for kind in "Xy"}
        for name, stream, size in members(STL10, path, labelled):
            part, kind = name.removesuffix(".bin").split("_")
            if kind == "y":
                labels[part] = torch.from_numpy(np.frombuffer(stream.read(), np.uint8).astype(np.int64) - 1)
            else:
                images[part] = torch.empty((_count(name, size), *SHAPE), dtype=torch.uint8)
                _read_images(stream, images[part])
        train, test = (_labelled(part, images.pop(part), labels[part]) for part in ("train", "test"))
        probe, val = hold_out(train)
        # in a second pass: the probe images, which follow the unlabelled ones, must be known first
        for name, stream, size in members(STL10, path, {"unlabeled_X.bin", "class_names.txt"}):
            if name == "class_names.txt":
                classes = tuple(stream.read().decode("utf-8").split())
            else:
                pretraining = _pretraining(stream, _count(name, size), probe, settings.limit)
        for part, own in labels.items():
            if own.min() < 0 or own.max() >= len(classes):
                raise UsageError(f"{part} has labels outside 1..{len(classes)}")
    return LoadedData(pretraining, val, test, classes, probe=probe)


def _count(name: str, size: int) -> int:
    count, rest = divmod(size, _BYTES)
    if rest or not count:
        raise UsageError(f"{name} has {size} bytes, which is not a multiple of {_BYTES}")
    return count


def _read_images(stream: IO[bytes], into: Tensor) -> None:
    """Read images into ``into``, uint8 (N,3,96,96). The file stores each channel column by column."""
    for chunk in into.split(_CHUNK):
        data = stream.read(len(chunk) * _BYTES)
        chunk.copy_(torch.frombuffer(bytearray(data), dtype=torch.uint8).view(-1, *SHAPE).transpose(2, 3))


def _labelled(part: str, images: Tensor, labels: Tensor) -> ArrayPart:
    if len(images) != len(labels):
        raise UsageError(f"{part} has {len(images)} images for {len(labels)} labels")
    return ArrayPart(images, labels, [f"{part}/{i}" for i in range(len(images))])


def _pretraining(stream: IO[bytes], unlabelled: int, probe: ArrayPart, limit: int | None) -> ArrayPart:
    total = unlabelled + len(probe)
    total = total if limit is None else min(total, limit)
    unlabelled = min(unlabelled, total)
    images = torch.empty((total, *SHAPE), dtype=torch.uint8)
    _read_images(stream, images[:unlabelled])
    images[unlabelled:] = probe.images[: total - unlabelled]
    ids = [f"unlabeled/{i}" for i in range(unlabelled)] + list(probe.ids[: total - unlabelled])
    return ArrayPart(images, None, ids)
