"""Mean shift: a query is pulled towards the nearest neighbours of its key among earlier targets.

Legend: B batch, D width, Q length of the queue, K neighbours.
"""

import math
from collections.abc import Sequence
from typing import Any, Literal, Self

import torch
from pydantic import Field, model_validator
from torch import Tensor

from stopgrad._utils.ranks import all_gather_with_grad
from stopgrad.diagnostics import unit
from stopgrad.methods.distances.distance import Distance, DistanceModule
from stopgrad.methods.distances.pairwise import squared_l2
from stopgrad.methods.precision import AtLeastFloat32, at_least_float32, full_precision

_GOLDEN = (math.sqrt(5) - 1) / 2


class Neighbours(Distance):
    """The mean squared distance of a query from the nearest neighbours of its key, all of length 1.

    The neighbours come from a queue of the latest targets, which begins with random vectors. It includes the
    current batch, so the first neighbour is the key itself, and ``count=1`` is BYOL's loss. Outside a
    training there is no queue, and the key is the only neighbour.

    Source: Koohpayegani et al. 2021, section 3, Eq. 1; with ``blend``, the code of Long et al. 2025 (MNN).
    """

    kind: Literal["neighbours"] = "neighbours"
    count: int = Field(5, ge=1)
    """Number of neighbours of each key."""
    queue: int = Field(4096, ge=1)
    """Number of targets among which they are sought."""
    blend: bool = False
    """As in MNN: seek them among earlier batches only, and blend each with the key by a share from 0 to 1
    that changes in every step. Their mean distance is added to that from the key."""

    @model_validator(mode="after")
    def _has_enough(self) -> Self:
        if self.count > self.queue:
            raise ValueError(f"count {self.count} is more than the queue of {self.queue} holds")
        return self

    def __call__(self, query: Tensor, key: Tensor) -> Tensor:
        return squared_l2(query, key)

    def build(self, dim: int) -> "Queue":
        return Queue(self, dim)

    def formula(self) -> str:
        near = f"n_j the {self.count} nearest to k among the last {self.queue} targets"
        if self.blend:
            return f"d(q, k) = e(k) + mean_j e(s n_j + (1 - s) k), e(n) = || q/||q|| - n/||n|| ||^2, {near}"
        return f"d(q, k) = mean_j || q/||q|| - n_j/||n_j|| ||^2, {near}, k included"


class _Queued(Neighbours):
    """The distance of a training, whose ``source`` has the queue."""

    source: Any

    def __call__(self, query: Tensor, key: Tensor) -> Tensor:
        with full_precision(query.device):
            key = at_least_float32(key)
            bank, nearest = self.source.search(key)
            if not self.blend:
                return squared_l2(query[:, None], bank[nearest])
            blended = torch.lerp(key[:, None], bank[nearest], self.source.share.to(key.dtype))
            return squared_l2(query, key) + squared_l2(query[:, None], blended)


class Queue(DistanceModule, AtLeastFloat32):
    """The latest targets of all processes, ``rows`` (Q, D), with the newest first."""

    rows: Tensor
    share: Tensor

    def __init__(self, settings: Neighbours, dim: int) -> None:
        super().__init__()
        self.settings = settings
        self.register_buffer("rows", unit(torch.randn(settings.queue, dim)))
        self.register_buffer("share", torch.rand(()))
        self._queued = _Queued(**dict(settings), source=self)

    @property
    def current(self) -> Neighbours:
        return self._queued

    def search(self, keys: Tensor) -> tuple[Tensor, Tensor]:
        """Return the vectors that are searched for keys (B, D), and which are the nearest, int64 (B, K)."""
        bank = self.rows
        if not self.settings.blend:
            batch = all_gather_with_grad(keys)
            bank = torch.cat([batch, bank[: max(0, len(bank) - len(batch))]])
        with torch.no_grad():
            return bank, (unit(keys) @ unit(bank).T).topk(self.settings.count).indices

    def after_step(self, t: Sequence[Tensor], progress: float) -> None:
        new = [all_gather_with_grad(tv.to(self.rows.dtype)).nan_to_num(0.0, 0.0, 0.0) for tv in t]
        self.rows.copy_(torch.cat([*new, self.rows])[: len(self.rows)])
        self.share.add_(_GOLDEN).frac_()  # uniform over the steps, without a generator
