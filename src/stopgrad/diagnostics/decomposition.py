"""Split rows into centre and residual, also for the gradient that a method adds to a naive Siamese network.

Source: Zhang et al. 2022, sections 3.1 to 3.3. Rows are (N, D).
"""

from dataclasses import dataclass
from typing import NamedTuple

from torch import Tensor

from stopgrad.diagnostics.spread import double, unit


class Parts(NamedTuple):
    """Rows, split into their mean, the centre (D,), and the rest, the residual (N, D)."""

    center: Tensor
    residual: Tensor


def decompose(rows: Tensor) -> Parts:
    """Split rows (N, D) into centre o and residual r. It does not normalise them; use `unit` for that.

    Raises:
        ValueError: unless rows is a matrix with at least one row.

    Examples:
        >>> import torch
        >>> center, residual = decompose(torch.tensor([[1.0, 2.0], [3.0, 2.0]]))
        >>> center.tolist(), residual.tolist()
        ([2.0, 2.0], [[-1.0, 0.0], [1.0, 0.0]])
    """
    if rows.ndim != 2 or not len(rows):
        raise ValueError(f"rows: must be a matrix of at least one row, its shape is {tuple(rows.shape)}")
    center = rows.mean(dim=0)
    return Parts(center, rows - center)


@dataclass(frozen=True)
class Gradient:
    """The negative gradient with respect to the anchors, (N, D), as two parts.

    The naive Siamese network has the basic part. The method adds the extra part, G_e.
    """

    basic: Tensor
    extra: Tensor

    @property
    def full(self) -> Tensor:
        """basic + extra. (N, D)"""
        return self.basic + self.extra

    @property
    def o_e(self) -> Tensor:
        """The extra gradient's centre. (D,)"""
        return decompose(self.extra).center

    @property
    def r_e(self) -> Tensor:
        """The extra gradient's residual. (N, D)"""
        return decompose(self.extra).residual

    def target(self, *, center: bool = True, residual: bool = True) -> Tensor:
        """Return sg(basic + the kept parts of G_e). The loss -<anchor, target> has exactly this gradient.

        ``residual=False`` is "removing r_e" of Tables 3 and 4, ``center=False`` "removing o_e". (N, D)
        """
        o_e, r_e = decompose(self.extra)
        return (self.basic + (o_e if center else 0.0) + (r_e if residual else 0.0)).detach()


class ExtraCosines(NamedTuple):
    """Cosines of the extra gradient's components, each in [-1, 1]; see `extra_cosines`."""

    o_e_o_z: float
    r_e_decorrelation: float


def extra_cosines(gradient: Gradient, z: Tensor) -> ExtraCosines:
    """Compare the direction of o_e with the centre of z, and that of r_e with de-correlating z.

    The cosine of o_e with o_z is negative if the method de-centres z. The cosine of r_e with
    `decorrelation_pull` is positive if the method de-correlates z. Source: Zhang et al. 2022, sections 3.2 to
    3.5, Figs. 5a and 5c.

    Args:
        gradient: the method's, (N, D), such as `Gradient(unit(p_b), unit(z_b) - unit(p_b))` for SimSiam.
        z: projections of the anchors (N, D), not yet normalised.

    Returns:
        The cosines; for r_e, the matrices are flattened first. A cosine with a zero vector is NaN.

    Examples:
        >>> import torch
        >>> z = unit(torch.randn(64, 8) + 1)
        >>> with_negatives = Gradient(basic=z, extra=-z.roll(1, 0))
        >>> round(extra_cosines(with_negatives, z).o_e_o_z, 2)
        -1.0
    """
    centre = decompose(unit(z)).center
    return ExtraCosines(_cosine(gradient.o_e, centre), _cosine(gradient.r_e, decorrelation_pull(z)))


def decorrelation_pull(z: Tensor) -> Tensor:
    """Return minus the gradient of `off_diagonal_covariance` with respect to the l2-normalised rows, (N, D).

    Source: Zhang et al. 2022, A.6. Its rows sum to zero.

    Raises:
        ValueError: unless z is a matrix with at least two rows.

    Examples:
        >>> import torch
        >>> from stopgrad.diagnostics.spectra import off_diagonal_covariance
        >>> z = unit(torch.randn(64, 8) + torch.randn(64, 1))
        >>> bool(off_diagonal_covariance(z + decorrelation_pull(z)) < off_diagonal_covariance(z))
        True
    """
    if z.ndim != 2 or len(z) < 2:
        raise ValueError(f"z: must be a matrix of at least two rows, its shape is {tuple(z.shape)}")
    count, dim = z.shape
    residual = decompose(unit(z)).residual
    covariance = residual.T @ residual / (count - 1)
    off_diagonal = covariance - covariance.diagonal().diag()
    return -4 / (dim * (count - 1)) * residual @ off_diagonal


def _cosine(a: Tensor, b: Tensor) -> float:
    a, b = double(a.flatten()), double(b.flatten())
    return float(a @ b / (a.norm() * b.norm()))
