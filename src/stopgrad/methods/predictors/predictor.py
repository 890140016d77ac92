"""Base classes of the predictors.

Legend: B batch, D width of the projection; z_v and t_v (B, D) the online and the target projection of view v.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import ClassVar

import torch
from torch import Tensor, nn

from stopgrad._utils.frozen import Frozen
from stopgrad._utils.uncompiled import uncompiled
from stopgrad.errors import UsageError
from stopgrad.methods.precision import AtLeastFloat32, full_precision, one_thread
from stopgrad.methods.predictors.moments import Moments


class PredictorOptions(Frozen, ABC):
    """Base class of the settings of all predictors.

    Attributes:
        closed_form: whether the weights are computed from the projections instead of learned by gradients.
    """

    closed_form: ClassVar[bool] = False

    @abstractmethod
    def build(self, dim: int) -> "Predictor":
        """Return the module for projections of width ``dim``."""

    @property
    def takes_positions(self) -> bool:
        """Whether it predicts tokens at the positions that it is given, see `Predictor.at_positions`."""
        return False

    def build_for_grid(self, dim: int, grid: int) -> "Predictor":
        """Return the module for the tokens of ``grid`` x ``grid`` patches."""
        return self.build(dim)

    @abstractmethod
    def equation(self) -> str:
        """Return the equation of the prediction p_v, in one line."""


class Predictor(nn.Module):
    """Maps projections (B, D) to predictions (B, D).

    A predictor that changes its own weights does so in `after_step`, which the trainer calls once per
    training step. It never does so in ``forward``, so evaluation changes nothing.
    """

    @property
    def matrix(self) -> Tensor | None:
        """W_p (D, D) of a predictor p = W_p z (+ b). None for other predictors, and before W_p is set."""
        return None

    def at_positions(self, z: Tensor, context: Tensor, hidden: Tensor) -> Tensor:
        """Predict the tokens (B, M T, D) of M blocks at the positions ``hidden`` (B, M, T).

        ``z`` (B, K, D) has the tokens at the positions ``context`` (B, K).
        """
        raise NotImplementedError

    def join(self, z: Sequence[Tensor], p: Sequence[Tensor]) -> tuple[Tensor, ...]:
        """Return the predictions for the loss, given all views' projections and their ``forward`` outputs."""
        return tuple(p)

    def after_step(self, z: Sequence[Tensor], t: Sequence[Tensor] = ()) -> None:
        """Update the predictor after the optimiser's step.

        Args:
            z: the online projections of this step's views, each (B, D) and detached.
            t: the target projections of the same views in the same order; only `OptimalPredictor` reads them.
        """


class ClosedForm(Predictor, AtLeastFloat32, ABC):
    """p = W_p z, with W_p computed from averages over the training steps instead of learned.

    W_p is computed after the first step, and then after every ``freq``-th step, as in the code of Tian et
    al. 2021. In between, the optimiser trains it as usual, and keeps its momentum.

    Args:
        dim: width D of the projections.
        rows: number of rows of W_p, D for a single matrix.
        freq: number of steps between two computations of W_p, >= 1.
        moments: the averages.
    """

    def __init__(self, dim: int, rows: int, freq: int, moments: Moments):
        super().__init__()
        self.freq, self.moments = freq, moments
        self.linear = nn.Linear(dim, rows, bias=False, dtype=next(moments.buffers()).dtype)
        # a weight that is overwritten at every step needs no gradient
        self.linear.weight.requires_grad_(freq > 1)

    @property
    def matrix(self) -> Tensor | None:
        """W_p (D, D). None before the first step, or if the rows belong to several matrices."""
        weight = self.linear.weight
        return weight if self.moments.steps and len(weight) == weight.shape[1] else None

    def forward(self, z: Tensor) -> Tensor:
        if not isinstance(z, Tensor) or z.shape[-1:] != (self.linear.in_features,):
            raise self._not_projections("predictor", [z])
        return in_type_of(self.linear.weight, self.linear, z)

    @uncompiled  # it counts its steps in Python
    @torch.no_grad()
    def after_step(self, z: Tensor | Sequence[Tensor], t: Sequence[Tensor] = ()) -> None:
        """Update the averages with this step's projections, and compute W_p if it is due.

        Args:
            z: the raw projections of each view, (B, D): uncentred and not normalised. A single matrix counts
                as one view.
            t: the raw target projections of the same views.

        Raises:
            UsageError: if a view is not (B, D), or there is no row.
        """
        z = [z] if isinstance(z, Tensor) and z.ndim < 3 else list(z)
        fits = all(isinstance(view, Tensor) and view.shape[1:] == (self.linear.in_features,) for view in z)
        if not fits or not any(map(len, z)):
            raise self._not_projections("after_step", z)
        due = self.moments.steps % self.freq == 0
        with full_precision(z[0].device):
            self.observe(z, t)
            if due:
                with one_thread(self.linear.weight):
                    self.linear.weight.copy_(self.solve())

    def _not_projections(self, where: str, given: Sequence[object]) -> UsageError:
        found = [str(tuple(x.shape)) if isinstance(x, Tensor) else type(x).__name__ for x in given]
        return UsageError(
            f"{where}: the projections of a view are a tensor (B, {self.linear.in_features}), got "
            f"{', '.join(found[:4]) or 'no view'}"
        )

    @abstractmethod
    def observe(self, z: Sequence[Tensor], t: Sequence[Tensor]) -> None:
        """Update the averages by one step. No other method changes them."""

    @abstractmethod
    def solve(self) -> Tensor:
        """Return W_p (rows, D) for the current averages."""


def in_type_of(weight: Tensor, layer: Callable[[Tensor], Tensor], z: Tensor) -> Tensor:
    """Compute ``layer(z)`` in the type of its ``weight``, and return it in that of ``z``.

    Inside ``torch.autocast``, that chooses both types.
    """
    if z.dtype == weight.dtype or not z.is_floating_point() or torch.is_autocast_enabled(z.device.type):
        return layer(z)
    return layer(z.to(weight.dtype)).to(z.dtype)
