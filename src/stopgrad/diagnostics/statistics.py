"""Measures of vectors that arrive in batches, in memory that does not grow with their number.

The result does not depend on how the rows are split into batches. It equals that of the functions in
`stopgrad.diagnostics.spread` and `stopgrad.diagnostics.spectra` on all finite rows together, up to rounding
in float64. All rows must be on one device.

Legend: N rows of width D.
"""

import math

import torch
from torch import Tensor

from stopgrad.diagnostics.spectra import Scatter, alpha_of, participation_of, rank_of, rankme_of, shares_of
from stopgrad.diagnostics.spread import double, uniformity, unit

SPECTRUM_KEPT = 128
SAMPLE_KEPT = 1024
VALUES_AT_ONCE = 2**22


class VectorStatistics:
    """The measures of one node's vectors, see `compute`.

    Accumulators are float64: at most four matrices (D, D) and a sample of 1024 rows. Rows with a value that
    is not finite, or a norm that overflows, are counted but not measured.

    Args:
        dim: D.

    Raises:
        ValueError: by `update`, if the rows have another width.

    Examples:
        >>> statistics = VectorStatistics(2)
        >>> statistics.update(torch.tensor([[1.0, 0.0], [0.0, 2.0]]))
        >>> statistics.update(torch.tensor([[-1.0, 0.0], [0.0, -2.0]]))
        >>> measures = statistics.compute()
        >>> measures["count"], round(measures["std"], 6), round(measures["effective_rank"], 3)
        (4, 1.0, 1.89)
    """

    def __init__(self, dim: int):
        self.dim = dim
        self._raw, self._unit = Scatter(dim), Scatter(dim)
        # rows seen, zero rows, sum of norms
        self._counts = torch.zeros(3, dtype=torch.float64, device="cpu")
        self._sample = _Reservoir(dim)

    @torch.no_grad()
    def update(self, x: Tensor) -> None:
        """Add rows (N, D) of any floating-point dtype."""
        if x.ndim != 2 or x.shape[1] != self.dim:
            raise ValueError(f"x: must be rows of width {self.dim}, its shape is {tuple(x.shape)}")
        for rows in x.detach().split(max(VALUES_AT_ONCE // self.dim, 1)):
            self._take(rows.clone() if rows.dtype == torch.float64 else double(rows))  # rows are stored

    @torch.no_grad()
    def compute(self, spectrum: bool = True) -> dict[str, float | list[float]]:
        """Return the measures of all rows so far.

        Args:
            spectrum: whether to include ``spectrum``, which needs another eigendecomposition.

        For all rows: ``count``, ``dim`` (their width) and ``finite`` (the share of finite rows). For the
        finite rows: ``zero_rows`` (the share of zero rows), ``norm`` (the mean norm), ``raw_std`` (standard
        deviation of the raw rows, with division by N, averaged over dimensions), ``std`` (`embedding_std`),
        ``m_o`` (`center_norm`), ``m_r`` (`residual_norm`), and the results of the functions with these names:
        ``effective_rank``, ``rankme``, ``participation_ratio``, ``alpha_req``, ``off_diagonal_covariance``,
        ``uniformity`` and ``spectrum`` (a list, at most 128 values). For more than 1024 rows, ``uniformity``
        is estimated from a sample of 1024.

        Undefined measures are NaN: all of them without a finite row, ``uniformity`` for one row, and
        ``alpha_req`` for fewer than two directions.
        """
        seen, zeros, norms = self._counts.tolist()
        count = self._raw.count
        measures: dict[str, float | list[float]] = {
            "count": int(seen),
            "dim": self.dim,
            "finite": count / seen if seen else math.nan,
            **dict.fromkeys(MEASURES, math.nan),
        }
        if count:
            measures |= {"zero_rows": zeros / count, "norm": norms / count}
            measures |= {name: float(value) for name, value in self._of_raw_rows().items()}
            measures |= {name: float(value) for name, value in self._of_unit_rows().items()}
        if spectrum:
            shares = shares_of(self._unit.eigenvalues())[:SPECTRUM_KEPT] if count else self._counts[:0]
            measures["spectrum"] = shares.tolist()
        return measures

    def _of_raw_rows(self) -> dict[str, Tensor]:
        eigenvalues = self._raw.eigenvalues()
        return {
            "raw_std": _deviations(self._raw).mean(),
            "effective_rank": rank_of(eigenvalues),
            "rankme": rankme_of(self._raw.eigenvalues(centred=False)),
            "participation_ratio": participation_of(eigenvalues),
            "alpha_req": alpha_of(eigenvalues),
        }

    def _of_unit_rows(self) -> dict[str, Tensor]:
        rows = self._unit
        measures = {
            "std": _deviations(rows).mean() * math.sqrt(self.dim),
            "m_o": rows.mean().norm(),
            "m_r": (rows.squares().sum() / rows.count).sqrt(),
            "off_diagonal_covariance": rows.off_diagonal(),
        }
        if rows.count > 1:
            measures["uniformity"] = uniformity(self._sample.rows)
        return measures

    def _take(self, rows: Tensor) -> None:
        norms = rows.norm(dim=-1)
        finite = norms.isfinite()
        seen = len(rows)
        if not finite.all():
            rows, norms = rows[finite], norms[finite]
        units = unit(rows)
        sums = [rows.new_tensor(seen), (norms == 0).sum(), norms.sum()]
        self._counts = self._counts.to(rows.device) + torch.stack(sums)
        self._sample.add(units)
        self._raw.add(rows)
        self._unit.add(units)


MEASURES = (
    "zero_rows", "norm", "raw_std", "std", "m_o", "m_r", "effective_rank", "rankme", "participation_ratio",
    "alpha_req", "off_diagonal_covariance", "uniformity",
)  # fmt: skip


class _Reservoir:
    """A random sample of at most `SAMPLE_KEPT` rows: those with the smallest random keys.

    The keys are drawn in the order of the rows, so the sample does not depend on how these are split. They
    are on the CPU, whatever the device of the rows and torch's default device are.
    """

    def __init__(self, dim: int):
        self.rows = torch.empty(0, dim, dtype=torch.float64, device="cpu")
        self.keys = torch.empty(0, dtype=torch.float64, device="cpu")
        self._random = torch.Generator().manual_seed(0)

    def add(self, rows: Tensor) -> None:
        """Add float64 rows (N, D)."""
        keys = torch.rand(len(rows), dtype=torch.float64, device="cpu", generator=self._random)
        if len(self.keys) == SAMPLE_KEPT:  # sorted; most rows of a long stream have larger keys
            early = keys < self.keys[-1]
            rows, keys = rows[early], keys[early]
        keys = torch.cat([self.keys, keys])
        chosen = keys.argsort()[:SAMPLE_KEPT]
        self.keys, self.rows = keys[chosen], torch.cat([self.rows.to(rows.device), rows])[chosen]


def _deviations(rows: Scatter) -> Tensor:
    """Return the standard deviation of each dimension, (D,)."""
    return (rows.squares() / rows.count).sqrt()
