"""The base classes of all distances.

Legend: B is the batch size, D the width, V the number of views. A query and a key are (B, D) each; row i of
both is from image i.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from itertools import permutations
from typing import ClassVar

import torch
from torch import Tensor, nn

from stopgrad._utils.frozen import Frozen
from stopgrad.diagnostics import Gradient
from stopgrad.errors import UsageError
from stopgrad.methods.precision import at_least_float32, full_precision


def mean_over_pairs(term: Callable[[int, int], Tensor], views: int) -> Tensor:
    """Return the mean of the scalars ``term(u, v)`` over all ordered pairs of different views, from 0."""
    return torch.stack([term(u, v) for u, v in permutations(range(views), 2)]).mean()


class Distance(Frozen, ABC):
    """How far queries are from their keys: a pure function of two (B, D) tensors that returns a scalar."""

    kind: str  # first, so that it comes first in settings files; subclasses set the value

    of_batch: ClassVar[bool] = False
    """Whether the images of a batch are compared with each other. If so, the rows of all ranks are gathered
    first."""
    normalises: ClassVar[bool] = True
    """Whether the distance ignores the lengths of the rows."""

    @abstractmethod
    def __call__(self, query: Tensor, key: Tensor) -> Tensor:
        """Return a scalar for two (B, D) tensors."""

    def across(self, queries: Tensor, keys: Tensor) -> Tensor:
        """Return the mean distance of each view's queries from each other view's keys, (V, B, D) both.

        This computes all V (V - 1) distances. A subclass replaces it if its loss allows a cost linear in V.
        """
        return mean_over_pairs(lambda u, v: self(queries[u], keys[v]), len(queries))

    def among(
        self, queries: Sequence[Tensor], keys: Sequence[Tensor], pairs: Sequence[tuple[int, int]]
    ) -> Tensor:
        """Return the mean distance of ``queries[u]`` from ``keys[v]`` over the ``pairs`` (u, v)."""
        return torch.stack([self(queries[u], keys[v]) for u, v in pairs]).mean()

    def build(self, dim: int) -> "DistanceModule | None":
        """Return what a training keeps for the distance, such as weights; None if it needs nothing."""
        return None

    @abstractmethod
    def formula(self) -> str:
        """The formula of d(q, k) in one line."""

    def gradient_parts(self, query: Tensor, key: Tensor, basic: Tensor) -> Gradient | None:
        """Return minus the gradient with respect to the l2-normalised query, as a basic and an extra part.

        Both parts are (B, D): one gradient for each query, without the mean over B.

        Args:
            query: (B, D), not normalised, like the other arguments.
            key: (B, D), what the query is pulled towards.
            basic: (B, D), what it would be pulled towards in a network without a predictor or negatives.

        Returns:
            The parts, or None if the gradient has no such parts. Source: Zhang et al. 2022, section 3.
        """
        return None


class DistanceModule(nn.Module, ABC):
    """The state of a distance that changes during a training. It is saved with the weights."""

    @property
    @abstractmethod
    def current(self) -> Distance:
        """The distance of this step."""

    def after_step(self, t: Sequence[Tensor], progress: float) -> None:
        """Go on to the next step, after one with the targets ``t``. ``progress`` of the run is done."""


class BatchLoss(Distance):
    """A loss that compares the images of a batch. It computes in float32 or higher, without autocast.

    It needs the rows of all ranks, which `Method` gathers first, and returns the loss of this process alone.
    """

    of_batch: ClassVar[bool] = True

    def __call__(self, query: Tensor, key: Tensor) -> Tensor:
        """Return a scalar for two (B, D) tensors.

        Raises:
            UsageError: for fewer than two rows.
        """
        if len(query) < 2:
            raise UsageError(
                f"distance: '{self.kind}' compares the images of a batch, it needs two at least; give your "
                "DataLoader drop_last=True"
            )
        with full_precision(query.device):
            return self.of_rows(at_least_float32(query), at_least_float32(key))

    @abstractmethod
    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        """Return the loss, a scalar, of two (B, D) tensors with B >= 2, in float32 or higher."""
