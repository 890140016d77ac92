"""CIFAR-10 and CIFAR-100 (Krizhevsky, 2009): 60,000 images of 32x32, from their "python version" archives.

They have no validation part. A tenth of the training images, chosen by a fixed permutation, is used for it.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch

from stopgrad.data.dataset import LoadedData
from stopgrad.data.parts import ArrayPart, hold_out
from stopgrad.data.settings import DataSettings
from stopgrad.data.standard.archives import Official, damage_is_usage, locate, members
from stopgrad.data.standard.safe_pickle import load_pickle
from stopgrad.errors import UsageError


@dataclass(frozen=True)
class Cifar(Official):
    """An archive, and its pickles: their names, and the keys of ``labels`` and of the classes' ``names``."""

    train: tuple[str, ...]
    test: str
    meta: str
    labels: str
    names: str
    statistics: tuple[tuple[float, ...], tuple[float, ...]]


CIFAR10 = Cifar(
    name="cifar10",
    folder="cifar-10-batches-py",
    archive="cifar-10-python.tar.gz",
    url="https://www.cs.toronto.edu/~kriz/cifar-10-python.tar.gz",
    md5="c58f30108f718f92721af3b95e74349a",
    sign="data_batch_1",
    train=tuple(f"data_batch_{i}" for i in range(1, 6)),
    test="test_batch",
    meta="batches.meta",
    labels="labels",
    names="label_names",
    statistics=((0.4914, 0.4822, 0.4465), (0.2470, 0.2435, 0.2616)),
)
CIFAR100 = Cifar(
    name="cifar100",
    folder="cifar-100-python",
    archive="cifar-100-python.tar.gz",
    url="https://www.cs.toronto.edu/~kriz/cifar-100-python.tar.gz",
    md5="eb9058c3a382ffc7106e4002c42a8d85",
    sign="train",
    train=("train",),
    test="test",
    meta="meta",
    labels="fine_labels",
    names="fine_label_names",
    statistics=((0.5071, 0.4865, 0.4409), (0.2673, 0.2564, 0.2762)),
)
CIFAR10_CLASSES = ("airplane", "automobile", "bird", "cat", "deer", "dog", "frog", "horse", "ship", "truck")


def is_cifar10_copy(place: Path | None) -> bool:
    """Return whether a folder has only train/ and test/, each with a subfolder for each class of CIFAR-10."""

    def folders(parent: Path) -> tuple[str, ...]:
        return tuple(sorted(path.name for path in parent.glob("[!.]*") if path.is_dir()))

    if place is None or folders(place := place.expanduser()) != ("test", "train"):
        return False
    has_archive = (place / CIFAR10.archive).exists()
    return not has_archive and folders(place / "train") == folders(place / "test") == CIFAR10_CLASSES


def load_cifar(cifar: Cifar, settings: DataSettings) -> LoadedData:
    """Load CIFAR-10 or CIFAR-100 from ``settings.dir``: the archive, or the folder unpacked from it.

    Raises:
        UsageError: if it is missing or damaged, or its pickles contain more than data.
    """
    path = locate(cifar, settings)
    with damage_is_usage(cifar, path):
        wanted = {*cifar.train, cifar.test, cifar.meta}
        pickles = {name: load_pickle(stream) for name, stream, _ in members(cifar, path, wanted)}
        classes = tuple(_text(name) for name in pickles[cifar.meta][cifar.names])
        train = _part("train", [pickles[name] for name in cifar.train], cifar.labels, len(classes))
        test = _part("test", [pickles[cifar.test]], cifar.labels, len(classes))
    train, val = hold_out(train, capped=settings.options.capped_holdout)
    return LoadedData(train, val, test, classes, statistics=cifar.statistics)


def _text(name: bytes | str) -> str:
    return name.decode("utf-8") if isinstance(name, bytes) else str(name)


def _part(part: str, pickles: list[dict[str, Any]], key: str, classes: int) -> ArrayPart:
    images = np.concatenate([np.asarray(batch["data"]) for batch in pickles])
    labels = np.concatenate([np.asarray(batch[key], dtype=np.int64) for batch in pickles])
    if images.dtype != np.uint8 or images.shape != (len(labels), 3072) or len(labels) == 0:
        raise UsageError(f"{part} has images {images.dtype} {images.shape} for {len(labels)} labels")
    if labels.min() < 0 or labels.max() >= classes:
        raise UsageError(f"{part} has labels outside 0..{classes - 1}")
    return ArrayPart(
        torch.from_numpy(images.reshape(-1, 3, 32, 32)),
        torch.from_numpy(labels),
        [f"{part}/{i}" for i in range(len(labels))],
    )
