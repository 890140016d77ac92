"""SIGReg, the loss of LeJEPA: it brings the views together, and their distribution near a standard Gaussian.

Legend: B is the batch size, D the width, V the number of views, M the number of directions.
"""

from collections.abc import Sequence
from typing import Any, ClassVar, Literal

import torch
from pydantic import Field
from torch import Tensor

from stopgrad._utils.devices import send
from stopgrad.diagnostics import unit
from stopgrad.methods.distances.distance import BatchLoss, DistanceModule
from stopgrad.methods.distances.pairwise import euclidean_across
from stopgrad.methods.precision import at_least_float32, full_precision


def random_directions(seed: int, count: int, width: int) -> Tensor:
    """Return ``count`` random directions (M, D) of length 1, on the CPU."""
    # the compiler cannot follow a generator, but it can call an operator with a new seed in each step
    drawn: Tensor = (_operator if torch.compiler.is_compiling() else _draw)(seed, count, width)
    return drawn


def _draw(seed: int, count: int, width: int) -> Tensor:
    return unit(torch.randn(count, width, generator=torch.Generator().manual_seed(seed), device="cpu"))


_operator = torch.library.custom_op("stopgrad::random_directions", _draw, mutates_args=())
_operator.register_fake(lambda seed, count, width: at_least_float32(torch.empty(count, width, device="cpu")))


class SigReg(BatchLoss):
    """Brings the views together, and makes the vectors of a batch look Gaussian along random directions.

    The loss is (1 - weight) times the squared distance of a view from the mean of its image's views, divided
    by D, plus weight times the Epps-Pulley statistic, as a mean over views and directions. It is >= 0.

    Source: Balestriero and LeCun 2025 (LeJEPA), Algorithms 1 and 2, with global views only. Algorithm 1 has
    17 points from -5 to 5. We follow the authors' minimal example, which has them from 0 to 3.
    """

    kind: Literal["sigreg"] = "sigreg"
    normalises: ClassVar[bool] = False
    weight: float = Field(0.05, ge=0, le=1)
    """Share of the term that keeps the vectors Gaussian, the paper's lambda. The term grows with the batch
    size."""
    directions: int = Field(256, ge=1, le=65536)
    """Number of random directions along which the vectors are tested in a step."""
    limit: float = Field(3.0, gt=0)
    """Highest frequency at which the characteristic functions are compared."""
    points: int = Field(17, ge=2, le=1024)
    """Number of frequencies from 0 to the limit."""
    seed: int = Field(0, ge=0, lt=2**63)
    """Seed of the directions. A training adds the number of its step."""

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        views = torch.stack([query, key])
        return self.across(views, views)

    def across(self, queries: Tensor, keys: Tensor) -> Tensor:
        return self.along(self.draw(queries.shape[-1]), queries, keys, self.weight)

    def along(self, directions: Tensor, queries: Tensor, keys: Tensor, weight: float) -> Tensor:
        """Return the loss of views (V, B, D) along ``directions`` (M, D), with this ``weight`` of SIGReg."""
        views, _, width = queries.shape
        with full_precision(queries.device):
            from_mean = (views - 1) / (views * width) * euclidean_across(queries, keys)
            tested = at_least_float32(queries if keys is queries else torch.cat([queries, keys]))
            along = tested @ send(directions, tested.device, tested.dtype).T
            return (1 - weight) * from_mean + weight * self.epps_pulley(along).mean()

    def build(self, dim: int) -> "Directions":
        return Directions(self, dim)

    def draw(self, width: int) -> Tensor:
        """Return the directions (M, D), of length 1. They are the same on every device and rank."""
        return random_directions(self.seed, self.directions, width)

    def epps_pulley(self, x: Tensor) -> Tensor:
        """Return how far each column of ``x`` (..., B, M) is from a sample of N(0, 1), as (..., M).

        It is B times the integral of |mean_b exp(i t x_b) - g(t)|^2 g(t) over t, where g(t) = exp(-t^2 / 2)
        is the characteristic function of N(0, 1). The integrand is even, so only t >= 0 is computed.
        """
        t = torch.linspace(0, self.limit, self.points, dtype=x.dtype, device=x.device)
        gaussian, angles = torch.exp(-t.square() / 2), x.unsqueeze(-1) * t
        error = (angles.cos().mean(dim=-3) - gaussian).square() + angles.sin().mean(dim=-3).square()
        return 2 * x.shape[-2] * torch.trapezoid(error * gaussian, t)

    def formula(self) -> str:
        return (
            f"d(q, k) = {1 - self.weight:g} (V - 1) ||q - k||^2 / (2 V D) + {self.weight:g} (e(q) + e(k)) "
            "/ 2, V the number of views, e the batch's Epps-Pulley statistic against N(0, 1), mean over "
            f"{self.directions} random directions"
        )


class _Drawn(SigReg):
    """SIGReg along directions that are on the device already."""

    source: Any

    def draw(self, width: int) -> Tensor:
        drawn: Tensor = self.source.drawn
        return drawn


class Directions(DistanceModule):
    """The directions of a training's current step. The number of finished steps is saved with the weights.

    They are drawn after each step, so that the loss itself needs nothing from the CPU.
    """

    drawn: Tensor

    def __init__(self, settings: SigReg, width: int) -> None:
        super().__init__()
        self.settings, self.count = settings, 0
        self.register_buffer("drawn", settings.draw(width), persistent=False)
        self._drawn = _Drawn(**dict(settings), source=self)

    @property
    def current(self) -> SigReg:
        return self._drawn

    def after_step(self, t: Sequence[Tensor], progress: float) -> None:
        self._draw_for(self.count + 1)

    def get_extra_state(self) -> Tensor:
        return torch.tensor(self.count)

    def set_extra_state(self, state: Tensor) -> None:
        self._draw_for(int(state))

    def _draw_for(self, count: int) -> None:
        self.count = count
        drawn = self.settings.but(seed=self.settings.seed + count).draw(self.drawn.shape[1])
        self.drawn.copy_(send(drawn, self.drawn.device))
