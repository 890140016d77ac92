"""How many directions a representation uses: measures of the eigenvalues of its covariance.

Legend: N vectors of width D, one per row; lambda_j the eigenvalues of their covariance in descending order;
sigma_j = sqrt(N lambda_j) the singular values of the centred rows.

All measures are computed in float64 from second moments. So the same code serves rows in memory and rows that
arrive in batches (`stopgrad.diagnostics.statistics`). Singular values below 1e-6 of the Frobenius norm of the
uncentred rows count as zero. This limit is above the rounding errors of float32, by which equal rows can
differ, and above the error of squaring in float64. If any value is not finite, the result is NaN.
"""

import torch
from torch import Tensor

from stopgrad.diagnostics.spread import double, matrix, unit

FLOOR = 1e-6
RANKME_EPS = 1e-7
LIDAR_DELTA = 1e-4
FITTED = 50
"""Number of eigenvalues that `alpha_req` looks at."""
TINY = torch.finfo(torch.float64).tiny


def spectrum(x: Tensor, largest: int | None = None) -> Tensor:
    """Shares of the variance of the l2-normalised rows along the principal axes, descending, sum 1.

    Args:
        x: vectors (N, D).
        largest: how many to return; all min(N, D) by default.

    Returns:
        Shares in [0, 1]; all zero when the rows do not vary at all.

    Raises:
        ValueError: unless x is a matrix with at least one row. This holds for all measures in this file.

    Examples:
        >>> spectrum(torch.eye(3), largest=2).float()  # three points span a plane
        tensor([0.5000, 0.5000])
    """
    return shares_of(Scatter.of(unit(matrix(x))).eigenvalues())[:largest]


def effective_rank(x: Tensor) -> Tensor:
    """exp of the entropy of sigma_j / sum sigma, in [1, min(N - 1, D)].

    It is 1 if the rows do not vary, or only along one line. Rotation and scale do not change it.
    Source: Roy and Vetterli 2007. `rankme` is the same without centring.

    Examples:
        >>> round(float(effective_rank(torch.eye(3))), 2)  # three points span a plane
        2.0
    """
    return rank_of(Scatter.of(matrix(x)).eigenvalues())


def rankme(x: Tensor) -> Tensor:
    """RankMe as published: exp(-sum p log p), p = s_j / sum s + 1e-7, s_j the uncentred singular values.

    The sum has K = min(N, D) terms, so the result is in [1, K] up to the epsilon. Rows are not centred, so
    the mean counts as a direction. A rank of r gives about r (1 + 1.6e-6 (K - r)): complete collapse, with
    all rows equal, gives 1.003 instead of 1 at K = 2048. Source: Garrido et al. 2023, Eqs. 1 and 2, epsilon
    for float32.

    Examples:
        >>> round(float(rankme(torch.eye(3))), 2)
        3.0
    """
    return rankme_of(Scatter.of(matrix(x)).eigenvalues(centred=False))


def participation_ratio(x: Tensor) -> Tensor:
    """(sum lambda)^2 / sum lambda^2 of the centred rows, in [1, min(N - 1, D)]; 1 if they do not vary.

    It is k for k equal eigenvalues. It counts mainly the large directions; `effective_rank` also counts
    smaller ones and is never below it. Source: Gao et al. 2017.

    Examples:
        >>> round(float(participation_ratio(torch.eye(3))), 2)
        2.0
    """
    return participation_of(Scatter.of(matrix(x)).eigenvalues())


def alpha_req(x: Tensor) -> Tensor:
    """The exponent alpha of lambda_j ~ j^-alpha: least squares of log lambda_j on log j for the first 50.

    It is 0 for an isotropic cloud, and large if few directions dominate. Agrawal et al. 2022 found that good
    features have values near 1. Zero eigenvalues are left out; the result is NaN if fewer than two remain.
    All points have the same weight, as in the paper's text. The authors' code weights them by 1 / j and
    starts at the 11th, which a collapsed representation does not have.

    Examples:
        >>> x = torch.randn(20000, 50) / torch.arange(1, 51) ** 0.25  # variances fall as j^-0.5
        >>> round(float(alpha_req(x)), 1)
        0.5
    """
    return alpha_of(Scatter.of(matrix(x)).eigenvalues())


def off_diagonal_covariance(x: Tensor) -> Tensor:
    """Sum of the squared covariances between different dimensions of the l2-normalised rows, over D; >= 0.

    Covariances divide by N - 1; the result is 0 for one row. Complete collapse gives 0, just as decorrelation
    does, so look at `embedding_std` too. Source: Zhang et al. 2022, section 3.4 and A.6, Algorithm 5 (on raw
    rows).

    Examples:
        >>> round(float(off_diagonal_covariance(torch.tensor([[1.0, 1.0], [-1.0, -1.0]]))), 2)
        1.0
    """
    return Scatter.of(unit(matrix(x))).off_diagonal()


def lidar(x: Tensor) -> Tensor:
    """LiDAR: the rank, as `rankme` defines it, of the views' linear discriminant analysis.

    It uses the eigenvalues of Sw^{-1/2} Sb Sw^{-1/2}. Sb is the covariance of the groups' means (divided by
    N). Sw is the covariance of the views about their group's mean (divided by N V), plus 1e-4 on its
    diagonal. The result is in [1, min(N - 1, D)] up to RankMe's epsilon. Because of the 1e-4, it depends on
    the rows' scale. Source: Thilak et al. 2024, section 4.

    Args:
        x: N groups of V >= 2 views of the same image, (N, V, D).

    Raises:
        ValueError: if x has another shape.

    Examples:
        >>> views = torch.randn(1000, 2, 8)
        >>> views[:, :, :3] += 100 * torch.randn(1000, 1, 3)  # three features tell the images apart
        >>> round(float(lidar(views)))
        3
    """
    means, deviations = groups(x)
    centred = means - means.mean(dim=0)
    between, within = (rows.T @ rows / len(rows) for rows in (centred, deviations))
    scale = double(x).square().sum(dim=-1).mean()
    if not scale.isfinite():
        return torch.full_like(scale, torch.nan)
    if between.trace() <= FLOOR**2 * scale:
        between = torch.zeros_like(between)
    within.diagonal().add_(LIDAR_DELTA)
    root = torch.linalg.cholesky(within)
    half = torch.linalg.solve_triangular(root, between, upper=False)
    whitened = torch.linalg.solve_triangular(root, half.mT, upper=False)
    eigenvalues = torch.linalg.eigvalsh((whitened + whitened.mT) / 2).clamp(min=0)
    return torch.special.entr(shares_of(eigenvalues) + RANKME_EPS).sum().exp()


def groups(x: Tensor) -> tuple[Tensor, Tensor]:
    """Return the means (N, D) of groups (N, V, D) and the views' deviations from them (N V, D), in float64.

    Raises:
        ValueError: unless x holds groups of at least two views.
    """
    if x.ndim != 3 or not len(x) or x.shape[1] < 2:
        raise ValueError(f"x: must be groups of views (N, V, D) with V >= 2, its shape is {tuple(x.shape)}")
    x = double(x)
    means = x.mean(dim=1)
    return means, (x - means[:, None]).flatten(0, 1)


class Scatter:
    """Count, mean and second moment of rows (N, D), in float64.

    Up to D rows are stored as they are, because their Gram matrix (N, N) is cheaper to decompose. Memory
    O(D^2). The second moment is always about the mean, so a large mean costs no precision (Chan et al. 1983).

    Attributes:
        dim: D.
        count: N.
    """

    def __init__(self, dim: int):
        self.dim, self.count = dim, 0
        self._held: list[Tensor] = []
        self._about_mean: tuple[Tensor, Tensor] | None = None  # of the stored rows
        self._folded = 0
        self._mean = torch.zeros(dim, dtype=torch.float64)
        self._moment = torch.zeros(1, 1, dtype=torch.float64)  # (D, D) once rows are folded

    @classmethod
    def of(cls, rows: Tensor) -> "Scatter":
        """Create an object from float64 rows (N, D)."""
        scatter = cls(rows.shape[1])
        scatter.add(rows)
        return scatter

    def add(self, rows: Tensor) -> None:
        """Add float64 rows (N, D)."""
        if not len(rows):
            return
        self._held.append(rows)
        self._about_mean = None
        self.count += len(rows)
        if self.count - self._folded > self.dim:
            self._fold()

    def mean(self) -> Tensor:
        """Return the mean of the rows, (D,)."""
        if self._folded:
            self._fold()
            return self._mean
        return self._held_about_mean()[0]

    def squares(self) -> Tensor:
        """Return the sum of the squared deviations from the mean for each dimension, (D,)."""
        if self._folded:
            self._fold()
            return self._moment.diagonal()
        return self._held_about_mean()[1].square().sum(dim=0)

    def eigenvalues(self, centred: bool = True) -> Tensor:
        """Return the min(N, D) squared singular values of the rows, centred or not, in descending order.

        Values below the floor are set to zero.
        """
        gram, number = self._gram(centred), min(self.count, self.dim)
        if not gram.isfinite().all():
            return gram.new_full((number,), torch.nan)
        values = torch.linalg.eigvalsh(gram).flip(-1)[:number]
        energy = self.squares().sum() + self.count * self.mean().square().sum()
        return torch.where(values > FLOOR**2 * energy, values, 0.0)

    def off_diagonal(self) -> Tensor:
        """Return the sum of squared covariances of different dimensions, divided by D; 0 for one row."""
        off = self._gram(centred=True).square().sum() - self.squares().square().sum()
        return off.clamp(min=0) / (max(self.count - 1, 1) ** 2 * self.dim)

    def _gram(self, centred: bool) -> Tensor:
        """Return X^T X (D, D) of the rows X, or X X^T (N, N) if smaller; their non-zero eigenvalues agree."""
        if not self._folded:
            rows = self._held_about_mean()[1] if centred else self._rows()
            return rows @ rows.T
        self._fold()
        return self._moment if centred else self._moment + self.count * torch.outer(self._mean, self._mean)

    def _held_about_mean(self) -> tuple[Tensor, Tensor]:
        """Return the mean (D,) of the stored rows, and the centred rows (N, D). Cached for other measures."""
        if self._about_mean is None:
            rows = self._rows()
            mean = rows.mean(dim=0)
            self._about_mean = mean, rows - mean
        return self._about_mean

    def _rows(self) -> Tensor:
        return self._held[0] if len(self._held) == 1 else torch.cat(self._held)

    def _fold(self) -> None:
        if not self._held:
            return
        mean, centred = self._held_about_mean()
        count, moment = len(centred), centred.T @ centred
        if self._folded:
            total, gap = self._folded + count, mean - self._mean
            mean = self._mean + gap * (count / total)
            moment = self._moment + moment + torch.outer(gap, gap) * (self._folded * count / total)
        self._held, self._about_mean = [], None
        self._mean, self._moment, self._folded = mean, moment, self._folded + count


def shares_of(eigenvalues: Tensor) -> Tensor:
    """Compute `spectrum` from squared singular values."""
    return eigenvalues / eigenvalues.sum().clamp(min=TINY)


def rank_of(eigenvalues: Tensor) -> Tensor:
    """Compute `effective_rank` from squared singular values of centred rows."""
    return torch.special.entr(shares_of(eigenvalues.sqrt())).sum().exp()


def rankme_of(eigenvalues: Tensor) -> Tensor:
    """Compute `rankme` from squared singular values, including zeros."""
    return torch.special.entr(shares_of(eigenvalues.sqrt()) + RANKME_EPS).sum().exp()


def participation_of(eigenvalues: Tensor) -> Tensor:
    """Compute `participation_ratio` from squared singular values of centred rows."""
    shares = shares_of(eigenvalues)
    return torch.where(shares.sum() == 0, 1.0, 1 / shares.square().sum())


def alpha_of(eigenvalues: Tensor) -> Tensor:
    """Compute `alpha_req` from squared singular values of centred rows."""
    largest = eigenvalues[:FITTED]
    logs = largest[largest > 0].log()
    index = torch.arange(1, len(logs) + 1, dtype=logs.dtype, device=logs.device).log()
    index = index - index.mean()
    return -(index * logs).sum() / index.square().sum()
