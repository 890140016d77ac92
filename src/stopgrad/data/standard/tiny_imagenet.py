"""Tiny-ImageNet-200 (Stanford CS231n): 100,000 training and 10,000 validation images of 64x64, 200 classes.

The labels of its test images were never published. As usual, the official validation part is used as the test
part. A tenth of the training images, chosen by a fixed permutation, is the validation part.
"""

from collections.abc import Callable

import torch

from stopgrad.data.dataset import LoadedData
from stopgrad.data.files.stores import Held
from stopgrad.data.parts import ArrayPart, FilePart, fixed_permutation, held_out_count, load_parts
from stopgrad.data.settings import DataSettings
from stopgrad.data.standard.archives import Official, damage_is_usage, locate, open_files
from stopgrad.errors import UsageError

TINY_IMAGENET = Official(
    name="tiny-imagenet",
    folder="tiny-imagenet-200",
    archive="tiny-imagenet-200.zip",
    url="http://cs231n.stanford.edu/tiny-imagenet-200.zip",
    md5="90528d7ca1a48142e341f4ef8d21d0de",
    sign="wnids.txt",
)
SIDE = 64
Named = list[tuple[str, int]]  # file name, label


def load_tiny_imagenet(settings: DataSettings) -> LoadedData:
    """Load Tiny-ImageNet from ``settings.dir``, archive or folder; `UsageError` if missing or damaged."""
    path = locate(TINY_IMAGENET, settings)
    with damage_is_usage(TINY_IMAGENET, path), open_files(TINY_IMAGENET, path) as (names, read):
        wnids = _lines(read, "wnids.txt", names)
        train = _training_images(names, wnids)
        test = _annotated_images(read, names, wnids)
        order, count = (
            fixed_permutation(len(train)).tolist(),
            held_out_count(len(train), capped=settings.options.capped_holdout),
        )
        chosen = {
            "train": [train[i] for i in order[count:]][: settings.limit],
            "val": [train[i] for i in sorted(order[:count])],
            "test": test,
        }
        parts = {name: _decode(read, files, settings) for name, files in chosen.items()}
        classes = _class_names(read, names, wnids)
    return LoadedData(parts["train"], parts["val"], parts["test"], classes)


def _lines(read: Callable[[str], bytes], name: str, names: list[str]) -> list[str]:
    if name not in names:
        raise UsageError(f"does not contain {name}")
    return [line for line in read(name).decode("utf-8").splitlines() if line.strip()]


def _class_names(read: Callable[[str], bytes], names: list[str], wnids: list[str]) -> tuple[str, ...]:
    """Return the first name in each class's WordNet entry, or its WordNet ID if two classes share it."""
    lines = _lines(read, "words.txt", names) if "words.txt" in names else []
    words = {wnid: text.split(",")[0] for wnid, _, text in (line.partition("\t") for line in lines)}
    chosen = [words.get(wnid, wnid) for wnid in wnids]
    return tuple(word if chosen.count(word) == 1 else wnid for word, wnid in zip(chosen, wnids, strict=True))


def _training_images(names: list[str], wnids: list[str]) -> Named:
    number = {wnid: i for i, wnid in enumerate(wnids)}
    split = [(name, name.split("/")) for name in names if name.startswith("train/") and _is_jpeg(name)]
    named = [(name, number[parts[1]]) for name, parts in split if parts[1] in number]
    if not named:
        raise UsageError("has no training images (train/n01443537/images/n01443537_0.JPEG ...)")
    return named


def _annotated_images(read: Callable[[str], bytes], names: list[str], wnids: list[str]) -> Named:
    number = {wnid: i for i, wnid in enumerate(wnids)}
    rows = [line.split("\t") for line in _lines(read, "val/val_annotations.txt", names)]
    present = set(names)
    named = [(f"val/images/{row[0]}", number[row[1]]) for row in rows if f"val/images/{row[0]}" in present]
    if not named:
        raise UsageError("has no validation images (val/images/val_0.JPEG ...)")
    return named


def _is_jpeg(name: str) -> bool:
    return name.lower().endswith((".jpeg", ".jpg"))


def _decode(read: Callable[[str], bytes], files: Named, settings: DataSettings) -> ArrayPart:
    names, labels = zip(*files, strict=True)
    store = Held(TINY_IMAGENET.archive, names, map(read, names))
    part = FilePart(store, torch.tensor(labels), 1 if settings.channels == 1 and not settings.bands else 3)
    return load_parts([part], SIDE, SIDE, settings.workers)[0]
