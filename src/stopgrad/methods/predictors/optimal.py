"""The optimal linear predictor, computed in closed form.

Legend: B batch, D width of the projection, V views, M = E[z z^T] and M_2 = E[t_u z_v^T] (D, D) over the pairs
u != v of views, both averaged over the steps.
"""

from collections.abc import Sequence
from typing import ClassVar, Literal

import torch
from pydantic import Field
from torch import Tensor

from stopgrad.errors import UsageError
from stopgrad.methods.precision import eigenvectors
from stopgrad.methods.predictors.moments import Moments, Rho, joined
from stopgrad.methods.predictors.predictor import ClosedForm, PredictorOptions

Form = Literal["right", "left", "symmetrised", "lyapunov"]

EQUATIONS: dict[Form, str] = {
    "right": "W_p = M_2 (M + {ridge:g} I)^-1",
    "left": "W_p = (M + {ridge:g} I)^-1 M_2",
    "symmetrised": "W_p = (M_2 + M_2^T)/2 (M + {ridge:g} I)^-1",
    "lyapunov": "M W_p + W_p M + {ridge:g} W_p = M_2 + M_2^T",
}


class Optimal(PredictorOptions):
    """The linear predictor W_p that best predicts the target projections. Source: Tian et al. 2021, Table 1.

    In theory it fails: if W_p is always optimal, only weight decay changes W W^T of a linear encoder W, so
    that no feature can grow.
    """

    closed_form: ClassVar[bool] = True
    kind: Literal["optimal"] = "optimal"
    form: Form = "right"
    """The equation that W_p solves. right: least squares, the minimum of E||W z_v - t_u||^2 + ridge ||W||^2.
    symmetrised: the same with M_2 made symmetric, as in the table's caption (W_p itself is not symmetric).
    left: the inverse on the other side, the default of the authors' code. (Their code lacks a diag there, so
    its inverse is a vector, and it does not explain the table.) lyapunov: the best symmetric W_p, which is
    the fixed point of the symmetrised dynamics; minimal_space in their code."""
    ridge: float = Field(1e-4, ge=0)
    """Strength of the regularisation, as in the authors' code. With 0, the solution has the smallest norm."""
    rho: Rho = 0.3
    """How much of the averages is kept at each step, or mean for the average over all steps so far."""
    freq: int = Field(1, ge=1)
    """Steps from one computation of the predictor to the next. In between, it learns by gradient steps."""

    def build(self, dim: int) -> "OptimalPredictor":
        return OptimalPredictor(dim, self)

    def equation(self) -> str:
        every = "step" if self.freq == 1 else f"{self.freq} steps"
        m = Moments.equation(self.rho, "M", "E[z z^T]")
        cross = Moments.equation(self.rho, "M_2", "E[t_u z_v^T]")
        solution = EQUATIONS[self.form].format(ridge=self.ridge)
        return f"p_v = W_p z_v, {solution} every {every}, where {m}, {cross}"


class OptimalPredictor(ClosedForm):
    """The optimal linear predictor as a module: call ``after_step((z1, z2), (t1, t2))`` once per step."""

    def __init__(self, dim: int, settings: Optimal):
        moments = Moments(settings.rho, correlation=(dim, dim), cross=(dim, dim))
        super().__init__(dim, dim, settings.freq, moments)
        self.settings = settings

    def observe(self, z: Sequence[Tensor], t: Sequence[Tensor]) -> None:
        """Update M and M_2. Every view predicts the targets of all other views.

        Raises:
            UsageError: if targets of the same views are missing, or there is only one view.
        """
        if len(t) != len(z) or len(z) < 2:
            raise UsageError(
                f"after_step: the optimal predictor needs projections and targets of the same two or more "
                f"views, not of {len(z)} and {len(t)}"
            )
        joint, targets = joined(z), joined(t)
        # for each row of z_v, the sum of the targets of all other views
        others = targets.unflatten(0, (len(t), -1)).sum(dim=0).repeat(len(t), 1) - targets
        cross = others.T @ joint / (len(t) - 1)
        self.moments.update(len(joint), torch.cat([joint, targets]), correlation=joint.T @ joint, cross=cross)

    def solve(self) -> Tensor:
        cross = self.moments.get_buffer("cross")
        form, ridge = self.settings.form, self.settings.ridge
        s, u = eigenvectors(self.moments.get_buffer("correlation"))
        s = s.clamp(min=0)
        if form in ("symmetrised", "lyapunov"):
            cross = (cross + cross.T) / 2
        if form == "lyapunov":
            within = 2 * (u.T @ cross @ u) * _inverse(s + s.unsqueeze(-1) + ridge, s)
            return u @ within @ u.T
        inverse = (u * _inverse(s + ridge, s)) @ u.T
        return inverse @ cross if form == "left" else cross @ inverse


def _inverse(x: Tensor, s: Tensor) -> Tensor:
    """Return 1/x, or 0 where x is within the rounding error of the spectrum ``s``."""
    noise = len(s) * torch.finfo(s.dtype).eps * s.amax()
    return torch.where(x <= noise, 0, 1 / x)
