"""Kernel ridge regression in a `Space`, which also gives each label's prediction from all others.

Shapes: L labelled images, S of them that support the solution, A anchors, T targets.
Source: Rasmussen and Williams 2006, sections 5.4.2 (leaving one out) and 8.3.1 (a subset of regressors).
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import normalize

from stopgrad.classifiers.space import LOCAL, Space, closeness
from stopgrad.evaluation.cross_validation import folds

SUPPORT = 2000
"""Most supporting images. More labels than these still count, at a cost that grows linearly."""
RIDGE, RIDGES = 0.04, (0.2, 1.0)
"""A classifier's ridge for each label per class, and its limits. Many labels can outvote a wrong one."""
LINEAR_RIDGE = 0.08
"""The ridge of the linear kernel, which has to reach the weak directions of the vectors."""


class Prior(NamedTuple):
    """The scores that a solution adds to. Its ``support`` are centred vectors from outside the space."""

    mean: Tensor
    support: Tensor
    weights: Tensor

    def scores(self, vectors: Tensor) -> Tensor:
        """Return the scores (N, T) of vectors (N, D)."""
        return closeness(normalize(vectors - self.mean) @ normalize(self.support).T) @ self.weights


class Solution(NamedTuple):
    """``weights`` (S, T) for the rows ``support`` (S,), and ``left_out`` (L, T)."""

    support: Tensor
    weights: Tensor
    left_out: Tensor
    prior: Prior | None = None

    def scores(self, space: Space, rows: Tensor) -> Tensor:
        """Return the scores of some images of the space."""
        scores = space.kernel(rows, self.support) @ self.weights
        return scores if self.prior is None else scores + self.prior.scores(space.vectors[rows])


class Queries(Protocol):
    """Stands in for the images of a space when they are scored, as their cheap vectors do."""

    def kernel(self, space: Space, rows: Tensor, support: Tensor) -> Tensor:
        """Return what takes the place of `Space.kernel`."""

    def values(self, function: Callable[[Tensor], Tensor], rows: Tensor) -> Tensor:
        """Return what takes the place of a function of the images' vectors."""

    def times(self, matrix: Tensor) -> "Queries":
        """Return the same for vectors that are multiplied by a matrix."""


def ridge_for(labels: int, classes: int, locality: float) -> float:
    """Return the ridge of a classifier with so many labels and classes."""
    usual = np.clip(RIDGE * labels / classes, *RIDGES)
    return float(np.interp(locality, (0, LOCAL), (LINEAR_RIDGE, usual)))


def solve(
    space: Space, rows: Tensor, targets: Tensor, ridge: float, queries: Queries | None = None
) -> Solution:
    """Fit ``targets`` (L, T) at the images ``rows`` (L,), of which the first `SUPPORT` are the support.

    With ``queries``, ``left_out`` is predicted from these.
    """
    targets, support = targets.double(), rows[:SUPPORT]
    kernel, identity = space.kernel(support, support).double(), torch.eye(len(support))
    if len(rows) == len(support):
        inverse = torch.cholesky_inverse(torch.linalg.cholesky(kernel + ridge * identity))
        weights = inverse @ targets
        errors = weights / inverse.diag()[:, None]
        if queries is None:
            return Solution(support, weights.float(), (targets - errors).float())
        asked = queries.kernel(space, rows, support).double()
        influence = (asked * inverse).sum(1, keepdim=True)  # of each target on its own prediction
        return Solution(support, weights.float(), (asked @ weights - influence * errors).float())

    moments, products = _sums(space, rows, targets, support)
    factor = torch.linalg.cholesky(moments + _penalty(kernel, ridge))
    weights, left_out = torch.cholesky_solve(products, factor), []
    for some, wanted in zip(rows.split(SUPPORT), targets.split(SUPPORT), strict=True):
        features = space.kernel(some, support).double()
        leverage = torch.linalg.solve_triangular(factor, features.T, upper=False).square().sum(0)
        errors = (wanted - features @ weights) / (1 - leverage[:, None])
        if queries is None:
            left_out.append(wanted - errors)
        else:
            asked = queries.kernel(space, some, support).double()
            influence = (asked * torch.cholesky_solve(features.T, factor).T).sum(1, keepdim=True)
            left_out.append(asked @ weights - influence * errors)
    return Solution(support, weights.float(), torch.cat(left_out).float())


def group_folds(classes: Tensor, groups: Tensor) -> Tensor | None:
    """Return folds (L,) that keep each group together; None for one group, or if each has one label.

    Where that is cheap, each group is a fold. Folds that are balanced by the labels score above chance.
    """
    if not 1 < len(groups.unique()) < len(groups):
        return None
    return groups if len(groups) <= SUPPORT else folds(classes, groups)


def from_other_folds(
    space: Space, rows: Tensor, targets: Tensor, ridge: float, fold: Tensor, queries: Queries | None = None
) -> Tensor:
    """Return the prediction (L, T) of each target from those outside its ``fold`` (L,), as by `solve`."""
    held = [fold == number for number in fold.unique()]
    if len(rows) <= SUPPORT:
        return _without_each(space, rows, targets.double(), ridge, held, queries)
    # one pass gives the sums for all folds; the support is used without its labels
    support = rows[:SUPPORT]
    sums = [_sums(space, rows[own], targets[own].double(), support) for own in held]
    moments = _penalty(space.kernel(support, support).double(), ridge) + sum(one for one, _ in sums)
    products = sum(one for _, one in sums)
    predicted = torch.empty(targets.shape)
    for own, (own_moments, own_products) in zip(held, sums, strict=True):
        weights = torch.linalg.solve(moments - own_moments, products - own_products).float()
        kernels = (kernel_at(space, some, support, queries) for some in rows[own].split(SUPPORT))
        predicted[own] = torch.cat([kernel @ weights for kernel in kernels])
    return predicted


def _without_each(
    space: Space, rows: Tensor, targets: Tensor, ridge: float, held: list[Tensor], queries: Queries | None
) -> Tensor:
    """Do `from_other_folds` with one inverse: the formula for leaving one out also holds for blocks."""
    kernel = space.kernel(rows, rows).double()
    inverse = torch.cholesky_inverse(torch.linalg.cholesky(kernel + ridge * torch.eye(len(rows))))
    weights, asked = inverse @ targets, kernel_at(space, rows, rows, queries).double()
    predicted = asked @ weights
    for own in held:
        errors = torch.linalg.solve(inverse[own][:, own], weights[own])
        predicted[own] -= asked[own] @ inverse[own].T @ errors
    return predicted.float()


def kernel_at(space: Space, rows: Tensor, support: Tensor, queries: Queries | None) -> Tensor:
    """Return the kernel of some images with the support, from their ``queries`` if there are any."""
    return space.kernel(rows, support) if queries is None else queries.kernel(space, rows, support)


def _penalty(kernel: Tensor, ridge: float) -> Tensor:
    return ridge * (kernel + 1e-2 * torch.eye(len(kernel)))  # copies would make it singular


def _sums(space: Space, rows: Tensor, targets: Tensor, support: Tensor) -> tuple[Tensor, Tensor]:
    """Return both sides of the normal equations, (S, S) and (S, T), without the penalty."""
    moments = targets.new_zeros(len(support), len(support))
    products = targets.new_zeros(len(support), targets.shape[1])
    for some, wanted in zip(rows.split(SUPPORT), targets.split(SUPPORT), strict=True):
        features = space.kernel(some, support).double()
        moments += features.T @ features
        products += features.T @ wanted
    return moments, products


def in_turns(index: np.ndarray) -> Tensor:
    """Return the rows with a class in ``index`` (N,), in a random order in which the classes take turns."""
    rows = np.random.default_rng(0).permutation(np.flatnonzero(index >= 0))
    rows = rows[np.argsort(index[rows], kind="stable")]
    turn = np.arange(len(rows)) - np.searchsorted(index[rows], index[rows])
    return torch.from_numpy(rows[np.argsort(turn, kind="stable")])
