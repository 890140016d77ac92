"""Sets of vectors: checks of the input of evaluation, and embedding files.

Shapes: N vectors, D features, K classes.
"""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor

from stopgrad.errors import UsageError, require
from stopgrad.files import whole_file
from stopgrad.stored.formats import TAG, VECTORS, stamp_npz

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


def check_suffix(path: Path) -> str:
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


def save_vectors(
    path: Path,
    vectors: Tensor,
    ids: Sequence[str],
    labels: Tensor | None = None,
    classes: Sequence[str] | None = None,
    splits: Sequence[str] | None = None,
) -> None:
    """Write an embedding file; ``path`` is replaced in one step.

    ``.npz``: arrays ``vectors`` (N, D) float32, ``ids`` (N,) str, ``labels`` (N,) int64 and ``classes``
    (K,) str where given. ``.parquet``: columns ``id``, ``vector`` (lists of D floats), ``label`` and
    ``class`` (its name) where given. The label -1 means none, and has no class. ``splits`` (N,) becomes the
    array ``splits`` or the column ``split``.

    Raises:
        UsageError: unknown suffix, or lengths that differ.
    """
    suffix = check_suffix(path)
    if vectors.ndim != 2 or len(ids) != len(vectors):
        raise UsageError(f"{path}: {len(ids)} ids for vectors of shape {tuple(vectors.shape)}")
    if labels is not None:
        check_labels(labels.where(labels != -1, 0), len(vectors), f"{path}: labels")
        labels = labels.long().cpu()
        if classes is not None and len(labels) and int(labels.max()) >= len(classes):
            raise UsageError(f"{path}: label {int(labels.max())} has no name among {len(classes)} classes")
    write = _write_npz if suffix == ".npz" else _write_parquet
    with whole_file(path) as temporary:
        write(temporary, vectors.detach().float().cpu().numpy(), list(ids), labels, classes, splits)


def _write_npz(
    path: Path,
    vectors: np.ndarray,
    ids: list[str],
    labels: Tensor | None,
    classes: Sequence[str] | None,
    splits: Sequence[str] | None,
) -> None:
    arrays: dict[str, Any] = {"vectors": vectors, "ids": np.array(ids, dtype=str)}
    if labels is not None:
        arrays["labels"] = labels.numpy()
    if classes is not None:
        arrays["classes"] = np.array(list(classes), dtype=str)
    if splits is not None:
        arrays["splits"] = np.array(splits, dtype=str)
    with path.open("wb") as file:  # given the name, numpy would append .npz to .NPZ
        np.savez(file, **arrays)
    stamp_npz(path)


def _write_parquet(
    path: Path,
    vectors: np.ndarray,
    ids: list[str],
    labels: Tensor | None,
    classes: Sequence[str] | None,
    splits: Sequence[str] | None,
) -> None:
    arrow = require("pyarrow", "data")
    width = vectors.shape[1]
    flat = arrow.array(vectors.reshape(-1), type=arrow.float32())
    columns = {
        "id": arrow.array(ids, type=arrow.string()),
        "vector": arrow.FixedSizeListArray.from_arrays(flat, width),
    }
    if labels is not None:
        columns["label"] = arrow.array(labels.numpy())
        if classes is not None:
            names = [*classes, None]
            columns["class"] = arrow.array([names[label] for label in labels.tolist()], type=arrow.string())
    if splits is not None:
        columns["split"] = arrow.array(splits, type=arrow.string())
    metadata = {TAG: str(VECTORS.version)}
    if classes is not None:
        # The column holds only the classes that occur, but labels are indices into all of them.
        metadata[b"stopgrad.classes"] = json.dumps(list(classes))
    require("pyarrow.parquet", "data").write_table(arrow.table(columns, metadata=metadata), path)
