"""Distances between vectors, and losses that compare whole batches: one family per file."""

from typing import Annotated, get_args

from pydantic import BeforeValidator, Field

from stopgrad._utils.frozen import named
from stopgrad.methods.distances.contrastive import InfoNce, NtXent, SimpleContrastive, Triplet
from stopgrad.methods.distances.distance import Distance
from stopgrad.methods.distances.pairwise import (
    Cosine,
    CrossEntropy,
    Euclidean,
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

AnyDistance = (
    Cosine
    | SquaredL2
    | Euclidean
    | CrossEntropy
    | InfoNce
    | NtXent
    | Triplet
    | SimpleContrastive
    | Decorrelation
    | BarlowTwins
    | VicReg
    | WhitenedMse
    | StandardisedMse
    | SigReg
)

DistanceSettings = Annotated[AnyDistance, Field(discriminator="kind"), BeforeValidator(named)]

DISTANCES: dict[str, type[Distance]] = {
    kind.model_fields["kind"].default: kind for kind in get_args(AnyDistance)
}

__all__ = [
    "DISTANCES", "BarlowTwins", "Cosine", "CrossEntropy", "Decorrelation", "Distance", "DistanceSettings",
    "Euclidean", "InfoNce", "NtXent", "SigReg", "SimpleContrastive", "SquaredL2", "StandardisedMse",
    "Triplet", "VicReg", "WhitenedMse", "cosine", "euclidean", "squared_l2",
]  # fmt: skip
