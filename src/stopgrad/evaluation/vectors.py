"""Sets of vectors: checks of the input of evaluation, and embedding files.

Shapes: N vectors, D features, K classes.
"""

import torch
from torch import Tensor

from stopgrad._utils.extras import require
from stopgrad.data.files.storage import Place
from stopgrad.errors import UsageError

SUFFIXES = (".npz", ".parquet")
CHECKED_AT_ONCE = 16_384


def check_vectors(vectors: Tensor, what: str) -> None:
    """Check that vectors can be evaluated.

    Raises:
        UsageError: if the shape is not (N, D) with N, D >= 1, or a value is NaN or infinite.
    """
    if vectors.ndim != 2 or 0 in vectors.shape:
        raise UsageError(f"{what}: expected shape (N, D) with N, D >= 1, got {tuple(vectors.shape)}")
    # in parts: checking a million vectors at once would need too much memory
    bad = sum(int((~torch.isfinite(part).all(dim=1)).sum()) for part in vectors.split(CHECKED_AT_ONCE))
    if bad:
        raise UsageError(
            f"{what}: {bad} of {len(vectors)} vectors contain NaN or infinity; "
            "train again with a lower learning rate"
        )


def check_labels(labels: Tensor | None, count: int, what: str) -> Tensor:
    """Return the labels if there is one class index for each of ``count`` vectors.

    Raises:
        UsageError: no labels, another number of labels, labels that are not integers of at least 0.
    """
    if labels is None:
        raise UsageError(f"{what}: there are no labels; use images with labels (one folder per class)")
    if labels.shape != (count,):
        raise UsageError(f"{what}: expected {count} labels, got shape {tuple(labels.shape)}")
    if labels.is_floating_point() or labels.is_complex():
        raise UsageError(f"{what}: labels are class indices (integers), got {labels.dtype}")
    if count and int(labels.min()) < 0:
        raise UsageError(f"{what}: label {int(labels.min())} is negative; leave unlabelled images out")
    return labels.long()


def check_suffix(path: Place) -> str:
    """Return the suffix of an embedding file. Call this before computing anything for the file.

    Raises:
        UsageError: if it is neither ``.npz`` nor ``.parquet``.
        MissingExtra: if ``.parquet`` needs pyarrow, which is not installed.
    """
    suffix = path.suffix.lower()
    if suffix not in SUFFIXES:
        raise UsageError(f"{path}: the name must end in {' or '.join(SUFFIXES)}, not '{path.suffix}'")
    if suffix == ".parquet":
        require("pyarrow.parquet", "data")
    return suffix
