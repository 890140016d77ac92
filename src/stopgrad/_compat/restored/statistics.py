"""Statistics of streams that can be merged, also over processes. Legend: N rows of width D, V views."""

import math
from collections.abc import Callable

import torch
import torch.distributed as dist
from torch import Tensor

from stopgrad.diagnostics.spectra import FLOOR, LIDAR_DELTA, RANKME_EPS, Scatter, groups, shares_of
from stopgrad.diagnostics.spread import double, unit
from stopgrad.diagnostics.statistics import SAMPLE_KEPT, VectorStatistics


def moment(self: Scatter) -> Tensor:
    """Return the sum of (x - mean) (x - mean)^T, (D, D)."""
    self._fold()
    return self._moment


def merge_scatter(self: Scatter, other: Scatter) -> None:
    """Add the rows of another scatter, which stays as it is."""
    held, count, mean, about = tuple(other._held), other._folded, other._mean, other._moment
    if count:
        if self._folded:
            total, gap = self._folded + count, mean - self._mean
            mean = self._mean + gap * (count / total)
            about = self._moment + about + torch.outer(gap, gap) * (self._folded * count / total)
        self._mean, self._moment = mean, about
        self._folded += count
        self.count += count
    for rows in held:
        self.add(rows)


def reduce_scatter(self: Scatter, total: Callable[[Tensor], Tensor]) -> None:
    """Add the rows of all other processes; ``total`` sums a tensor over the processes."""
    self._fold()
    count, mean = self._folded, self._mean
    sums = total(torch.cat([mean * count, mean.new_tensor([count])]))
    self.count = self._folded = int(sums[-1])
    self._mean = sums[:-1] / max(self.count, 1)
    gap = mean.to(sums.device) - self._mean
    own = self._moment if count else self._moment.new_zeros(self.dim, self.dim)
    self._moment = total(own.to(sums.device) + count * torch.outer(gap, gap))


def merge_vectors(self: VectorStatistics, other: VectorStatistics) -> None:
    """Add what other statistics have seen, which stay as they are."""
    if not other._counts[0]:
        return
    merge_scatter(self._raw, other._raw)
    merge_scatter(self._unit, other._unit)
    self._counts = self._counts.to(other._counts) + other._counts
    own, more = self._sample, other._sample
    rows = _shuffled(more.rows, seed=self._raw.count)
    _keep(self, torch.cat([own.rows.to(rows), rows]), torch.cat([own.keys, more.keys]))


def reduce_vectors(self: VectorStatistics) -> None:
    """Add what all other processes have seen. Each of them must call this once."""
    if not _distributed():
        return
    reduce_scatter(self._raw, _total)
    reduce_scatter(self._unit, _total)
    self._counts = _total(self._counts)
    rows, keys = _shuffled(self._sample.rows, seed=dist.get_rank()), self._sample.keys
    missing = SAMPLE_KEPT - len(keys)
    keys = _gathered(torch.cat([keys, keys.new_full((missing,), math.inf)])).cpu()
    rows = _gathered(torch.cat([rows, rows.new_zeros(missing, self.dim)]))
    _keep(self, rows[keys.isfinite()], keys[keys.isfinite()])


def _shuffled(rows: Tensor, seed: int) -> Tensor:
    """All samples draw the same keys. Without this, the same places of each stream would be kept."""
    return rows[torch.randperm(len(rows), device="cpu", generator=torch.Generator().manual_seed(seed))]


def _keep(statistics: VectorStatistics, rows: Tensor, keys: Tensor) -> None:
    chosen = keys.argsort(stable=True)[:SAMPLE_KEPT]
    statistics._sample.rows, statistics._sample.keys = rows[chosen], keys[chosen]


class PairStatistics:
    """The `alignment` of two views.

    Args:
        dim: D.

    Raises:
        ValueError: by `update`, unless both views are rows of this width and as many.
    """

    def __init__(self, dim: int):
        self.dim = dim
        self._sums = torch.zeros(3, dtype=torch.float64)  # pairs seen, finite ones, their squared distances

    @torch.no_grad()
    def update(self, x1: Tensor, x2: Tensor) -> None:
        """Take in the rows (N, D) of two views, row i of both from image i."""
        if x1.ndim != 2 or x1.shape[1] != self.dim or x1.shape != x2.shape:
            shapes = f"{tuple(x1.shape)} and {tuple(x2.shape)}"
            raise ValueError(f"x1, x2: must be as many rows of width {self.dim}, their shapes are {shapes}")
        distances = (unit(double(x1)) - unit(double(x2))).square().sum(dim=-1)
        finite = distances.isfinite()
        sums = [distances.new_tensor(len(distances)), finite.sum(), distances[finite].sum()]
        self._sums = self._sums.to(distances.device) + torch.stack(sums)

    def merge(self, other: "PairStatistics") -> None:
        """Take in what another one has seen; the other stays as it is."""
        self._sums = self._sums + other._sums

    def reduce(self) -> None:
        """Become that of all ranks, see `VectorStatistics.reduce`."""
        if _distributed():
            self._sums = _total(self._sums)

    def compute(self) -> dict[str, float]:
        """``count`` of the pairs, the share that is ``finite``, and their ``alignment``; NaN without one."""
        seen, finite, distances = self._sums.tolist()
        return {
            "count": int(seen),
            "finite": finite / seen if seen else math.nan,
            "alignment": distances / finite if finite else math.nan,
        }


class GroupStatistics:
    """The `lidar` of groups of views; every view weighs the same where groups differ in size.

    Args:
        dim: D.

    Raises:
        ValueError: by `update`, unless there are groups of two views or more of this width.
    """

    def __init__(self, dim: int):
        self.dim = dim
        self._means, self._deviations = Scatter(dim), Scatter(dim)
        self._seen = torch.zeros(1, dtype=torch.float64)

    @torch.no_grad()
    def update(self, x: Tensor) -> None:
        """Take in groups of V views of the same image, (N, V, D)."""
        if x.ndim != 3 or x.shape[-1] != self.dim:
            raise ValueError(f"x: must be groups of views (N, V, {self.dim}), its shape is {tuple(x.shape)}")
        self._seen = self._seen + len(x)
        finite = x[double(x).square().sum(dim=(1, 2)).isfinite().to(x.device)]
        if len(finite):
            means, deviations = groups(finite)
            self._means.add(means)
            self._deviations.add(deviations)

    def merge(self, other: "GroupStatistics") -> None:
        """Take in what another one has seen; the other stays as it is."""
        merge_scatter(self._means, other._means)
        merge_scatter(self._deviations, other._deviations)
        self._seen = self._seen + other._seen

    def reduce(self) -> None:
        """Become that of all ranks, see `VectorStatistics.reduce`."""
        if _distributed():
            reduce_scatter(self._means, _total)
            reduce_scatter(self._deviations, _total)
            self._seen = _total(self._seen)

    @torch.no_grad()
    def compute(self) -> dict[str, float]:
        """``count`` of the groups, the share that is ``finite``, and their ``lidar``; NaN without one."""
        seen, count = int(self._seen), self._means.count
        value = float(lidar_of(self._means, self._deviations)) if count else math.nan
        return {"count": seen, "finite": count / seen if seen else math.nan, "lidar": value}


def lidar_of(means: Scatter, deviations: Scatter) -> Tensor:
    """What `lidar` is of the groups' means and of the views' deviations from them."""
    between, within = moment(means) / means.count, moment(deviations) / deviations.count
    spread = between.trace()
    scale = spread + means.mean().square().sum() + within.trace()
    finite = scale.isfinite()
    between = torch.where(finite & (spread > FLOOR**2 * scale), between, 0.0)
    within = torch.where(finite, within, 0.0)
    within = within + LIDAR_DELTA * torch.eye(means.dim, dtype=within.dtype, device=within.device)
    root = torch.linalg.cholesky(within)
    half = torch.linalg.solve_triangular(root, between, upper=False)
    whitened = torch.linalg.solve_triangular(root, half.mT, upper=False)
    eigenvalues = torch.linalg.eigvalsh((whitened + whitened.mT) / 2).clamp(min=0)
    rank = torch.special.entr(shares_of(eigenvalues) + RANKME_EPS).sum().exp()
    return torch.where(finite, rank, torch.nan)


def _distributed() -> bool:
    return dist.is_available() and dist.is_initialized() and dist.get_world_size() > 1


def _shared(x: Tensor) -> Tensor:
    """``x`` where the ranks can exchange it."""
    return x.cuda() if dist.get_backend() == "nccl" else x.cpu()


def _total(x: Tensor) -> Tensor:
    total = _shared(x).clone()
    dist.all_reduce(total)
    return total


def _gathered(x: Tensor) -> Tensor:
    x = _shared(x).contiguous()
    parts = [torch.empty_like(x) for _ in range(dist.get_world_size())]
    dist.all_gather(parts, x)
    return torch.cat(parts)
