"""Distances between vectors, and losses that compare whole batches: one family per file."""

from functools import reduce
from importlib import import_module
from inspect import isabstract
from operator import or_
from pkgutil import iter_modules
from typing import TYPE_CHECKING, Annotated

from pydantic import BeforeValidator, Field

from stopgrad.methods.distances.contrastive import InfoNce, NtXent, SimpleContrastive, Triplet
from stopgrad.methods.distances.distance import Distance
from stopgrad.methods.distances.neighbours import Neighbours
from stopgrad.methods.distances.own import OwnDistance
from stopgrad.methods.distances.pairwise import (
    Cosine,
    CrossEntropy,
    Euclidean,
    SmoothL1,
    SquaredL2,
    cosine,
    euclidean,
    squared_l2,
)
from stopgrad.methods.distances.redundancy import (
    BarlowTwins,
    Decorrelation,
    StandardisedMse,
    VicReg,
    WhitenedMse,
)
from stopgrad.methods.distances.sigreg import SigReg


def _kinds() -> dict[str, type[Distance]]:
    """Find the distances in this folder by their kind. So a new one needs only its file."""
    files = (import_module(f"{__name__}.{file.name}") for file in iter_modules(__path__))
    classes = [one for file in files for name, one in vars(file).items() if not name.startswith("_")]
    found = [one for one in classes if isinstance(one, type) and issubclass(one, Distance)]
    return {
        one.model_fields["kind"].default: one
        for one in found
        if not isabstract(one) and one is not OwnDistance
    }


DISTANCES: dict[str, type[Distance]] = {"cosine": Cosine, **_kinds()}

if TYPE_CHECKING:
    DistanceSettings = Distance
else:
    DistanceSettings = Annotated[
        reduce(or_, DISTANCES.values()) | OwnDistance,
        Field(discriminator="kind"),
        BeforeValidator(OwnDistance.accepted),
    ]

__all__ = [
    "DISTANCES", "BarlowTwins", "Cosine", "CrossEntropy", "Decorrelation", "Distance", "DistanceSettings",
    "Euclidean", "InfoNce", "Neighbours", "NtXent", "OwnDistance", "SigReg", "SimpleContrastive", "SmoothL1",
    "SquaredL2", "StandardisedMse", "Triplet", "VicReg", "WhitenedMse", "cosine", "euclidean", "squared_l2",
]  # fmt: skip
