"""Whether a fine-tuned network matches its teacher, judged on images that it was not trained on.

There are too few withheld labels to decide that, and a choice by them would flatter the figures that they
give later. So the teacher's own confidence decides. A network that is always right differs from its teacher
just where that is wrong. One that differs more often has made mistakes of its own.

Shapes: N images.
"""

from typing import NamedTuple

from scipy.stats import binomtest
from torch import Tensor

LEVEL = 0.05
"""Significance level at which withheld labels speak against the network."""


class Comparison(NamedTuple):
    """The network beside its teacher.

    Attributes:
        images: the number of images on which they are compared.
        differing: the share of them that get different classes.
        doubted: the share on which the teacher expects to be wrong.
        labels: the number of withheld labels among them.
        network_right, teacher_right: how many of these each gets right.
        is_refuted: whether these labels show beyond chance that the network is worse.
    """

    images: int
    differing: float
    doubted: float
    labels: int
    network_right: int
    teacher_right: int
    is_refuted: bool

    @classmethod
    def of(cls, network: Tensor, teacher: Tensor, confidence: Tensor, truth: Tensor) -> "Comparison":
        """Compare classes (N,). ``confidence`` (N,) is the teacher's, and ``truth`` (N,) -1 if unknown."""
        ours, theirs = (truth >= 0) & (network == truth), (truth >= 0) & (teacher == truth)
        won, lost = int((ours & ~theirs).sum()), int((theirs & ~ours).sum())
        return cls(
            images=len(truth),
            differing=float((network != teacher).double().mean()),
            doubted=float(1 - confidence.double().mean()),
            labels=int((truth >= 0).sum()),
            network_right=int(ours.sum()),
            teacher_right=int(theirs.sum()),
            is_refuted=lost > won and bool(binomtest(lost, won + lost, alternative="greater").pvalue < LEVEL),
        )

    @property
    def matches(self) -> bool:
        """Whether nothing shows that the network is worse than its teacher."""
        return self.differing <= self.doubted and not self.is_refuted
