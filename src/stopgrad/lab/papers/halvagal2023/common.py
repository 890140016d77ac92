"""What several claims of Halvagal et al. 2023 share: views, exact gradients, and the plot of growth rates.

Legend: B pairs of views, n inputs, M outputs and modes; W (M, n), s (M,) the eigenvalues of W W^T = U diag(s)
U^T, lam = s those of the predictor; zhat = U^T z. The noise has variance q in the view with the predictor,
and k in the other. t times (T,). Time is steps times learning rate.

All random numbers come from NumPy's default generator with the ``seed`` of a claim's function. Gradients are
computed by automatic differentiation through the parts that train networks. Where they represent
expectations, the moments of the sample equal those of the population.
"""

from html import escape

import numpy as np
import torch

from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.page import traces
from stopgrad.methods.distances import Cosine, Distance, Euclidean
from stopgrad.methods.gradient import straight_through
from stopgrad.theory.figures import style
from stopgrad.theory.representation import Loss, Variant

M, N = 4, 8

DISTANCES: dict[Loss, Distance] = {"euclidean": Euclidean(), "cosine": Cosine()}
SMALL = (1e-3, 0.1)
"""Range of the eigenvalues for modes whose growth is compared."""
PLAIN_AND_ISO: tuple[Variant, Variant] = ("plain", "isoloss")
ROUNDING = 1e-8
"""Allowed error of identities between sums of some hundred terms, or between solutions with an error of 1e-10
per step."""

TIME = "t, steps × learning rate"
EIGENVALUE = "λ, eigenvalue of W W<sup>T</sup>"


def views(random: np.random.Generator, q: float, k: float, pairs: int = 400) -> tuple[np.ndarray, np.ndarray]:
    """Return two views whose first and second moments equal the population's: I (1 + q), I (1 + k), I."""
    sample = random.standard_normal((pairs // 2, 3 * N))
    sample = np.concatenate([sample, -sample])
    sample = sample @ np.linalg.inv(np.linalg.cholesky(sample.T @ sample / pairs)).T
    x, first, second = np.split(sample, 3, axis=1)
    return x + q**0.5 * first, x + k**0.5 * second


def _loss(z1: torch.Tensor, z2: torch.Tensor, lam: np.ndarray, loss: Loss, variant: Variant) -> torch.Tensor:
    """Return the mean loss of pairs in the eigenbasis, computed by the parts that train networks."""
    p = z1 if variant == "no-predictor" else z1 * torch.from_numpy(lam)
    if variant == "isoloss":
        p = straight_through(z1, p)
    return DISTANCES[loss](p, z2 if variant == "no-stop-gradient" else z2.detach())


def pair_rates(z1: np.ndarray, z2: np.ndarray, lam: np.ndarray, loss: Loss, variant: Variant) -> np.ndarray:
    """Return minus the gradient of each pair's loss with respect to zhat1. (B, M)"""
    first = torch.tensor(z1, requires_grad=True)
    _loss(first, torch.from_numpy(z2), lam, loss, variant).backward()
    return -len(z1) * np.asarray(first.grad)


def rates(
    zhat: np.ndarray, lam: np.ndarray, x1: np.ndarray, x2: np.ndarray, loss: Loss, variant: Variant
) -> np.ndarray:
    """Return minus the gradient of the mean loss with respect to U^T W, ``zhat`` (M, n).

    This is how the modes move per unit of time.
    """
    weight = torch.tensor(zhat, requires_grad=True)
    z1, z2 = (torch.from_numpy(x) @ weight.T for x in (x1, x2))
    _loss(z1, z2, lam, loss, variant).backward()
    return -np.asarray(weight.grad)


def apart(found: np.ndarray, expected: np.ndarray) -> float:
    """Return the largest entry of the difference over the largest expected entry."""
    return float(np.abs(found - expected).max() / np.abs(expected).max())


def draw_rates(row: Row) -> style.Sketch:
    """Draw how fast modes grow relative to their size, plain and with IsoLoss, for Theorems 1 and 2."""
    figure = style.sketch(
        escape(row.experiment.title),
        "With the plain loss, small modes grow in proportion to their eigenvalue. IsoLoss removes this "
        "factor.",
        panels=row.arms,
        share_y=True,
        gap=0.04,
    )
    for col, arm in enumerate(row.arms, start=1):
        for name, entry, colour in (("plain", "plain", style.BLUE), ("isoloss", "IsoLoss", style.ORANGE)):
            traces.draw(figure, traces.collect(row.series(arm), name, "s"), entry, colour, col=col)
        style.axes(figure, EIGENVALUE, "relative rate, dlog z / dt" if col == 1 else "", col=col)
    figure.update_xaxes(type="log", dtick=1)
    return figure
