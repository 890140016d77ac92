"""Judge whether a run has collapsed: from the spread and the rank of z and p, and from its loss."""

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Literal, NamedTuple

from stopgrad.diagnostics.diagnosis import Evidence, rank_limit

SpreadVerdict = Literal["healthy", "complete-collapse", "dimensional-collapse", "diverged"]

# Chosen on one half of the runs of `benchmarks/diagnosis/doctor.py`. With a linear predictor,
# vectors start in a narrow cone and leave it later, so the spread of a healthy run can be as low as 0.06 for
# a few hundred steps. The rank's threshold is above 3, so vectors with three equal directions have collapsed.
STD_COLLAPSED = 0.05
RANK_COLLAPSED = 3.1
# Narrow vectors have smaller healthy ranks: the threshold is this share of the width, but at least LEAST_RANK
SHARE_COLLAPSED, LEAST_RANK = 1 / 20, 1.5
# How near a loss must be to the value of a fingerprint
NEAR = 2e-3


def rank_threshold(dim: float, count: float = math.inf) -> float:
    """Return the effective rank below which ``count`` vectors of width ``dim`` have collapsed.

    It is 3.1 for at least 8 vectors of a width of at least 62. Fewer vectors cannot have a high rank.
    """
    return min(RANK_COLLAPSED, max(LEAST_RANK, SHARE_COLLAPSED * dim), (count - 1) / 2)


def judge(vectors: Mapping[str, Mapping[str, Any]], loss: float) -> tuple[SpreadVerdict, list[Evidence]]:
    """Return the verdict of a run and its evidence.

    Accuracy is not used, as probes of collapsed encoders are still well above chance. Only the vectors
    decide: "diverged" if the loss or a measure is not finite, "complete-collapse" if z hardly varies, and
    "dimensional-collapse" if z varies only along a few directions.

    Args:
        vectors: measures of "z", and of "p" if there is a predictor: ``std``, ``effective_rank``, and ``dim``
            and ``count`` if the vectors may be narrow or few.
        loss: the training loss at the end.
    """
    evidence = []
    for of, measures in vectors.items():
        least_rank = rank_threshold(measures.get("dim", math.inf), measures.get("count", math.inf))
        std, rank = (
            Evidence.of_vectors(name, of, measures[name], limit, measures[name] < limit)
            for name, limit in (("std", STD_COLLAPSED), ("effective_rank", least_rank))
        )
        evidence += [std, rank if rank.below else replace(rank, says=rank.says + rank_limit(measures))]
    if not all(math.isfinite(number) for number in (loss, *(e.value for e in evidence))):
        return "diverged", evidence
    of_z = {e.measure: e.below for e in evidence if e.of == "z"}
    if of_z["std"]:
        return "complete-collapse", evidence
    if of_z["effective_rank"]:
        return "dimensional-collapse", evidence
    return "healthy", evidence


class Fingerprint(NamedTuple):
    """The value of a loss when the projections do not vary, and what it means.

    ``of_softmax``: whether it is the loss of a softmax that gives everything the same probability.
    """

    value: float
    says: str
    of_softmax: bool = False


def fingerprint(
    loss: float | None, batch: float | None = None, dim: float | None = None
) -> Fingerprint | None:
    """Return the fingerprint of a collapse that the loss is near to, or None.

    Alone it proves nothing: a cosine loss can also approach -1 in a healthy run.

    Args:
        loss: of a step.
        batch: images per batch, if known.
        dim: width of the projection or number of prototypes, if known.

    >>> fingerprint(4.159, batch=64).says
    'ln 64: InfoNCE, all keys alike'
    """
    if loss is None or not math.isfinite(loss):
        return None
    known = [
        Fingerprint(-1.0, "-1: every pair agrees in direction (cosine)"),
        Fingerprint(-2.0, "-2: both halves of a cosine loss at -1, added up"),
        Fingerprint(0.0, "0: every pair agrees (squared distance)"),
        Fingerprint(25 * (1 - 1e-2), "24.75: VICReg's variance hinge, all other terms zero"),
    ]
    if dim:
        known.append(Fingerprint(math.log(dim), f"ln {dim:g}: uniform over the {dim:g} prototypes", True))
        known.append(Fingerprint(float(dim), f"{dim:g}: Barlow Twins without any correlation"))
    if batch and batch > 1:
        known.append(Fingerprint(math.log(batch), f"ln {batch:g}: InfoNCE, all keys alike", True))
        pairs = 2 * batch - 1
        known.append(Fingerprint(math.log(pairs), f"ln(2 * {batch:g} - 1): NT-Xent, all pairs alike", True))
    nearest = min(known, key=lambda sign: abs(sign.value - loss))
    return nearest if abs(nearest.value - loss) <= NEAR * max(1.0, abs(nearest.value)) else None
