"""Kernel ridge regression in a `Space`, which also gives each label's prediction from all others.

Shapes: L labelled images, S of them that support the solution, A anchors, T targets.
Source: Rasmussen and Williams 2006, sections 5.4.2 (leaving one out) and 8.3.1 (a subset of regressors).
"""

from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from stopgrad.answers.space import Space

SUPPORT = 2000
"""Most supporting images. More labels than these still count, at a cost that grows linearly."""


class Solution(NamedTuple):
    """``weights`` (S, T) for the rows ``support`` (S,), and ``left_out`` (L, T)."""

    support: Tensor
    weights: Tensor
    left_out: Tensor


def solve(space: Space, rows: Tensor, targets: Tensor, ridge: float) -> Solution:
    """Fit ``targets`` (L, T) at the images ``rows`` (L,), of which the first `SUPPORT` are the support."""
    targets, support = targets.double(), rows[:SUPPORT]
    kernel, identity = space.kernel(support, support).double(), torch.eye(len(support))
    if len(rows) == len(support):
        inverse = torch.cholesky_inverse(torch.linalg.cholesky(kernel + ridge * identity))
        weights = inverse @ targets
        return Solution(support, weights.float(), (targets - weights / inverse.diag()[:, None]).float())

    moments = ridge * (kernel + 1e-2 * identity)  # copies would make it singular
    products = targets.new_zeros(len(support), targets.shape[1])
    batches = list(zip(rows.split(SUPPORT), targets.split(SUPPORT), strict=True))
    for some, wanted in batches:
        features = space.kernel(some, support).double()
        moments += features.T @ features
        products += features.T @ wanted
    factor = torch.linalg.cholesky(moments)
    weights, left_out = torch.cholesky_solve(products, factor), []
    for some, wanted in batches:
        features = space.kernel(some, support).double()
        leverage = torch.linalg.solve_triangular(factor, features.T, upper=False).square().sum(0)
        left_out.append(wanted - (wanted - features @ weights) / (1 - leverage[:, None]))
    return Solution(support, weights.float(), torch.cat(left_out).float())


def in_turns(index: np.ndarray) -> Tensor:
    """Return the rows with a class in ``index`` (N,), in a random order in which the classes take turns."""
    rows = np.random.default_rng(0).permutation(np.flatnonzero(index >= 0))
    rows = rows[np.argsort(index[rows], kind="stable")]
    turn = np.arange(len(rows)) - np.searchsorted(index[rows], index[rows])
    return torch.from_numpy(rows[np.argsort(turn, kind="stable")])
