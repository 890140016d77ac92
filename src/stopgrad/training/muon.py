"""Muon, an optimiser that moves weight matrices at nearly the same speed in all directions."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import torch
from torch import Tensor

from stopgrad.training import recorded

SMALLEST = 16
"""Matrices with fewer rows or columns are updated by AdamW, as are biases and normalisation layers."""
FACTORS = (3.4445, -4.7750, 2.0315)
"""Coefficients of the polynomial, chosen by Jordan et al. to be fast rather than exact."""
ROUNDS = 5

Matrices = list[tuple[Tensor, dict[str, Any]]]
"""Weights, each with its group."""


class Muon(torch.optim.AdamW):
    """AdamW with another step for weight matrices, including convolutions as (out, in k k) matrices.

    The mean gradient over the last steps has a few strong directions and many weak ones. Muon gives all of
    them nearly the same length, so that rare patterns in the images are learned as fast as common ones. The
    steps are about as large as those of AdamW, so the same learning rates work.

    Source: Jordan et al. 2024 (Muon: an optimizer for hidden layers in neural networks); the size of the
    step is that of Liu et al. 2025 (Muon is scalable for LLM training), section 2.2.

    Args:
        params, lr: as for any PyTorch optimiser.
        momentum: share of the mean gradient that a step keeps.
        each: the built-in ``map``, or a version that runs its two calls at once, such as `TwoThreads.map`.
        bfloat16: whether to compute the direction of a step in bfloat16, see `equalised_roughly`.
    """

    def __init__(
        self,
        params: Any,
        lr: float,
        momentum: float = 0.95,
        each: Callable[..., Iterable[Any]] = map,
        bfloat16: bool = False,
    ) -> None:
        super().__init__(params, lr=lr)
        self._each, self._equalised = each, equalised_roughly if bfloat16 else equalised
        self._recorded: recorded.Recorded[list[Tensor]] | None = None
        for group in self.param_groups:
            group["momentum"] = momentum

    @contextmanager
    def replaying(self) -> Iterator[None]:
        """While open, a CUDA graph computes the directions. Each step needs the same gradients."""

        def directions(*gradients: Tensor) -> list[Tensor]:
            jobs = [(*own, gradient) for own, gradient in zip(self._matrices(), gradients, strict=True)]
            return recorded.across_streams(lambda job: self._direction(*job), jobs)

        self._recorded = recorded.Recorded(directions)
        try:
            yield
        finally:
            self._recorded = None

    @torch.no_grad()
    def step(self, closure: Callable[[], Any] | None = None) -> Any:
        """Take a step."""
        loss = None
        if closure is not None:
            with torch.enable_grad():
                loss = closure()
        matrices = self._matrices()
        gradients = [weight.grad for weight, _ in matrices if weight.grad is not None]
        for weight, _ in matrices:
            if not (state := self.state[weight]):
                state["step"], state["exp_avg"] = torch.zeros(()), torch.zeros_like(weight)
            state["step"] += 1
        if self._recorded is None or not matrices:
            tuple(self._each(self._move, _halves(matrices)))
        else:
            for (weight, group), direction in zip(matrices, self._recorded(*gradients), strict=True):
                _move_along(weight, group, direction)
        for weight, _ in matrices:
            weight.grad = None  # AdamW skips weights without a gradient
        super().step()
        for (weight, _), gradient in zip(matrices, gradients, strict=True):
            weight.grad = gradient
        return loss

    def _matrices(self) -> Matrices:
        return [
            (weight, group)
            for group in self.param_groups
            for weight in group["params"]
            if weight.grad is not None and _is_matrix(weight)
        ]

    @torch.no_grad()  # needed again in each thread
    def _move(self, matrices: Matrices) -> None:
        for weight, group in matrices:
            assert weight.grad is not None
            _move_along(weight, group, self._direction(weight, group, weight.grad))

    def _direction(self, weight: Tensor, group: dict[str, Any], gradient: Tensor) -> Tensor:
        """Add a gradient to the mean of its weight, and return the direction of the step, as a matrix."""
        mean = self.state[weight]["exp_avg"].lerp_(gradient, 1 - group["momentum"])
        return self._equalised(gradient.lerp(mean, group["momentum"]).flatten(1))


def _move_along(weight: Tensor, group: dict[str, Any], direction: Tensor) -> None:
    size = 0.2 * max(direction.shape) ** 0.5
    weight.mul_(1 - group["lr"] * group["weight_decay"])
    weight.add_(direction.view_as(weight), alpha=-group["lr"] * size)


def _is_matrix(weight: Tensor) -> bool:
    return weight.ndim > 1 and min(len(weight), weight.numel() // len(weight)) >= SMALLEST


def _halves(matrices: Matrices) -> tuple[Matrices, Matrices]:
    """Split the matrices into two lists that need about the same time."""
    halves: tuple[Matrices, Matrices] = ([], [])
    taken = [0, 0]
    for weight, group in sorted(matrices, key=lambda item: -_work(item[0])):
        less = taken.index(min(taken))
        halves[less].append((weight, group))
        taken[less] += _work(weight)
    return halves


def _work(weight: Tensor) -> int:
    """Return a number proportional to the time that `equalised` needs."""
    rows, columns = len(weight), weight[0].numel()
    return rows * columns * min(rows, columns)


def equalised(matrix: Tensor) -> Tensor:
    """Return a matrix (M, N) with the same singular vectors, and singular values between about 0.7 and 1.2.

    Each round is X <- (a + b X X^T + c (X X^T)^2) X. X X^T is computed only once, and the rounds update it
    instead of X. This takes a third of the time if one side is much longer than the other. Singular values
    below about a thousandth of the largest stay smaller.
    """
    a, b, c = FACTORS
    wide = matrix if matrix.shape[0] <= matrix.shape[1] else matrix.T
    wide = wide / wide.norm().clamp(min=1e-12)
    square, product = wide @ wide.T, None
    for i in range(ROUNDS):
        factor = torch.addmm(square, square, square, beta=b, alpha=c)
        factor.diagonal().add_(a)
        product = factor if product is None else factor @ product
        if i < ROUNDS - 1:
            square = factor @ square @ factor
    assert product is not None
    found = product @ wide
    return found if found.shape == matrix.shape else found.T


def equalised_roughly(matrix: Tensor) -> Tensor:
    """Return `equalised` to a few percent, computed in bfloat16.

    The rounds update X itself: in X X^T, the small singular values would be lost to rounding.
    """
    a, b, c = FACTORS
    is_wide = matrix.shape[0] <= matrix.shape[1]
    wide = (matrix / matrix.norm().clamp(min=1e-12)).bfloat16()
    wide = wide if is_wide else wide.T
    for _ in range(ROUNDS):
        square = wide @ wide.T
        wide = torch.addmm(wide, torch.addmm(square, square, square, beta=b, alpha=c), wide, beta=a)
    return (wide if is_wide else wide.T).to(matrix.dtype)
