"""The images of the benchmark, and how their vectors are scored."""

from pathlib import Path
from typing import NamedTuple

import torch
from torch import Tensor

from stopgrad.evaluation.cross_validation import few_label_hits
from stopgrad.evaluation.knn import knn_accuracy

DRAWS = 20


class Vectors(NamedTuple):
    """Vectors (N, D) and labels (N,) of the training and the test images."""

    train: Tensor
    train_labels: Tensor
    test: Tensor
    test_labels: Tensor


def files_of(folder: Path, part: str) -> tuple[list[Path], Tensor]:
    """Return the files FOLDER/PART/CLASS/* and their labels."""
    classes = sorted({path.name for path in folder.glob("*/*")})
    files = sorted((folder / part).glob("*/*"))
    return files, torch.tensor([classes.index(file.parent.name) for file in files])


def scores(vectors: Vectors) -> dict[str, float]:
    """Return the accuracy in % of 20 neighbours, and of a ridge classifier from five labels a class."""
    train, labels, test, truth = vectors
    classes = int(max(labels.max(), truth.max())) + 1
    knn = knn_accuracy(test, truth, train, labels, classes)
    five = float(few_label_hits(test, truth, train, labels, DRAWS).mean())
    return {"knn": round(100 * knn, 1), "five": round(100 * five, 1)}
