"""Averages of batch statistics over the training steps, from which closed-form predictors are computed.

Legend: B batch of one process, D width of the projection, V views.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Literal

import torch
from pydantic import Field
from torch import Tensor

from stopgrad._utils.ranks import joint_means
from stopgrad.diagnostics.spread import double
from stopgrad.methods.precision import AtLeastFloat32, at_least_float32

Rho = Annotated[float, Field(ge=0, lt=1)] | Literal["mean"]
"""How much of an average is kept per step (Tian et al. 2021, Eq. 19), or the mean of all steps so far."""


class Moments(AtLeastFloat32):
    """Averages that `update` changes once per training step. They are saved with the weights.

    The first step sets them. Under ``torch.distributed`` every rank has the same averages as a single process
    with the joint batch. They are at least float32, whatever the precision of the training.

    Args:
        rho: how much is kept per step, in [0, 1), or "mean".
        shapes: shape of each average by its name; each is a buffer of that name.

    Examples:
        >>> moments = Moments(0.5, mean=(1,))
        >>> moments.update(2, mean=torch.tensor([6.0]))
        >>> moments.update(2, mean=torch.tensor([2.0]))
        >>> moments.mean
        tensor([2.])
    """

    def __init__(self, rho: float | Literal["mean"], **shapes: tuple[int, ...]):
        super().__init__()
        self.rho, self.steps = rho, 0
        for name, shape in shapes.items():
            self.register_buffer(name, at_least_float32(torch.zeros(shape)))

    @torch.no_grad()
    def update(self, count: int, samples: Tensor | None = None, **sums: Tensor) -> None:
        """Update every average by one step.

        Args:
            count: number of samples in this process.
            samples: what the sums were computed from. If one of these numbers is not finite, on any rank, the
                averages keep their values: a gradient scaler skips such a step, and the training goes on.
            sums: for every average, the sum of its statistic over these samples.
        """
        self.steps += 1
        fresh = 1 / self.steps if self.rho == "mean" else self._weight_of_newest(self.rho)
        # 0 x is NaN unless x is finite; asking in Python would wait for the device
        means = joint_means(sums if samples is None else {**sums, "zero": (0 * samples).sum()}, count)
        is_finite = None if samples is None else means.pop("zero") == 0
        for name, mean in means.items():
            average = self.get_buffer(name)
            newest = mean.to(average.dtype)
            average.lerp_(newest if is_finite is None else newest.where(is_finite, average), fresh)

    def _weight_of_newest(self, rho: float) -> float:
        return 1 - rho if self.steps > 1 else 1.0

    def get_extra_state(self) -> Tensor:
        """Return the number of steps taken, which is counted on the CPU."""
        return torch.tensor(self.steps)

    def set_extra_state(self, state: Tensor) -> None:
        """Restore the number of steps."""
        self.steps = int(state)

    @staticmethod
    def equation(rho: float | Literal["mean"], name: str, batch: str) -> str:
        """Return the formula by which the average ``name`` follows the statistic ``batch``, in one line."""
        if rho == "mean":
            return f"{name} = mean of {batch} over the steps"
        return f"{name} <- {rho:g} {name} + {1 - rho:g} {batch}"


class DebiasedMoments(Moments):
    """Averages that start at zero and are divided by the sum of their weights, as those of Adam.

    The first batch then counts no more than the following ones, which matters if rho is near 1.
    """

    counted: Tensor
    """``steps`` on the device. A CUDA graph would keep the number that Python had when it was recorded."""

    def __init__(self, rho: float | Literal["mean"], **shapes: tuple[int, ...]):
        super().__init__(rho, **shapes)
        self.register_buffer("counted", torch.tensor(0), persistent=False)

    def update(self, count: int, samples: Tensor | None = None, **sums: Tensor) -> None:
        super().update(count, samples, **sums)
        self.counted.fill_(self.steps)

    def set_extra_state(self, state: Tensor) -> None:
        super().set_extra_state(state)
        self.counted.fill_(self.steps)

    def updated(
        self, averages: Mapping[str, Tensor], step: Tensor, count: int, **sums: Tensor
    ) -> dict[str, Tensor]:
        """Return what `update` number ``step`` would make of ``averages``. The module stays as it is."""
        exact = double(step)
        fresh = 1 / exact if self.rho == "mean" else (1 - self.rho) / (1 - self.rho**exact)
        pairs = ((name, averages[name], mean) for name, mean in joint_means(sums, count).items())
        return {name: old.lerp(mean.to(old.dtype), fresh.to(old)) for name, old, mean in pairs}

    def _weight_of_newest(self, rho: float) -> float:
        return (1 - rho) / (1 - rho**self.steps)


def joined(views: Sequence[Tensor]) -> Tensor:
    """Concatenate the vectors of all views to (V B, D), detached and at least float32."""
    return at_least_float32(torch.cat([view.detach() for view in views]))
