"""Old functions, methods and arguments of the theory."""

from dataclasses import dataclass, replace
from typing import Any, get_args

import numpy as np
import torch
import torch.distributed as dist
from torch import Tensor, nn

from stopgrad._compat.calls import Function
from stopgrad.data.sources import ArrayPart, Part
from stopgrad.data.views import Views
from stopgrad.diagnostics import Gradient, unit
from stopgrad.errors import UsageError
from stopgrad.theory import regimes
from stopgrad.theory.basins import collapses
from stopgrad.theory.decomposition import _rows
from stopgrad.theory.domain import POSITIVE, REAL, ROUNDING, reals
from stopgrad.theory.linear_algebra import joint_eigenbasis
from stopgrad.theory.modes import Modes
from stopgrad.theory.nonisotropic import _statistics
from stopgrad.theory.predict import NoClosedForm
from stopgrad.theory.predict.data import DataStatistics, joint_modes
from stopgrad.theory.reduced import Reduced
from stopgrad.theory.regimes import Name
from stopgrad.theory.representation import Loss, Siamese, Variant
from stopgrad.theory.representation import WeightTrajectory as Course
from stopgrad.theory.statistics import ViewMoments


@dataclass(frozen=True)
class Regime:
    """What becomes of a mode, and why.

    Attributes:
        name: of the regime, see the module; "frozen-target" for one that never follows the network.
        text: the regime in one sentence, with the inequality that decides it.
        collapses: whether this start ends at s = 0; None if that was not asked for.
        fate: where this start ends, in one sentence; empty if that was not asked for.
    """

    name: Name
    text: str
    collapses: bool | None
    fate: str


def regime(new: Function, modes: Modes, *, fate: bool = True) -> Regime:
    """Return the regime of one mode and, with ``fate``, how its start ends."""
    name, text = new(modes)
    if not fate:
        return Regime(name, text, None, "")
    return Regime(name, text, bool(collapses(modes)), regimes.fate(modes))


def expand(self: Modes, shape: torch.Size) -> Modes:
    """Broadcast modes to a shape."""
    return replace(self, p0=self.p0.expand(shape))


def from_matrices(X: Any, X_prime: Any, tolerance: float = ROUNDING) -> DataStatistics:
    """Return the modes of two matrices that commute."""
    return joint_modes(X, X_prime, min(tolerance, 1.0))[0]


def euclidean_rates(
    new: Function, z: Any, lam: Any, variant: Variant = "plain", **noise: float
) -> np.ndarray:
    """Return dz/dt, where today's function returns the rate relative to z."""
    return reals("z", z, REAL).numpy() * new(lam, variant, **noise)


def predict(new: Function, *args: Any, network: nn.Module | None = None, **kwargs: Any) -> Any:
    """Predict nothing for a network that is not one linear layer."""
    found, wrong = new(*args, **kwargs), _beyond_network(network)
    return found if wrong is None or isinstance(found, NoClosedForm) else NoClosedForm(f"network: {wrong}")


def _beyond_network(network: nn.Module | None) -> str | None:
    if network is None:
        return None
    leaves = [module for module in network.modules() if not list(module.children())]
    layers = [module for module in leaves if not isinstance(module, nn.Identity | nn.Flatten)]
    for layer in layers:
        if not isinstance(layer, nn.Linear):
            return f"it holds {type(layer).__name__}; the theory is of one linear layer without bias"
    if len(layers) != 1 or layers[0].bias is not None:
        return "the theory is of one linear layer without bias, not of several or of one with a bias"
    return None


def estimate(
    new: Function, images: Tensor | Part, views: Views, *, device: Any = "cpu", **kwargs: Any
) -> ViewMoments:
    """Estimate the moments of a tensor of images too. They are computed on the CPU for every ``device``."""
    if isinstance(images, Tensor):
        if images.ndim != 4:
            raise UsageError(f"images: uint8 (N, C, H, W) are needed, got shape {tuple(images.shape)}")
        images = ArrayPart(images.cpu(), None, [])
    return new(images, views, **kwargs)


def empty_moments(new: Function, cls: type, *args: Any, device: Any = "cpu", **kwargs: Any) -> ViewMoments:
    """Return empty moments. They stay on the CPU, and take views from any ``device``."""
    return new(cls, *args, **kwargs)


def all_reduced(self: ViewMoments) -> ViewMoments:
    """Return the moments of all processes together. Each of them must call this."""
    if not (dist.is_available() and dist.is_initialized()):
        return replace(self)
    parts = [self] * dist.get_world_size()
    dist.all_gather_object(parts, self)
    total = ViewMoments.empty(len(self.mean), centred=self.centred)
    for part in parts:
        total.merge(part)
    return total


def mirror(p_b: Tensor, z_b: Tensor) -> Gradient:
    """Of -<Z_a, sg(P_b)> by Z_a, SimSiam with its paths swapped (section 2.3): G_e = P_b - Z_b.

    Args and errors as of :func:`simsiam`.
    """
    _rows(p_b=p_b, z_b=z_b)
    p_b, z_b = unit(p_b), unit(z_b)
    return Gradient(z_b, p_b - z_b)


def infonce_weights(z_a: Tensor, z_b: Tensor, temperature: float) -> Tensor:
    """lam (N, N): the softmax over the keys i of <Z_a, Z_i> / temperature (A.7), one anchor a row.

    The keys are the rows of ``z_b``: anchor j's positive is key j, the other rows are its negatives.

    Raises:
        UsageError: unless both are matrices of one shape and the temperature is > 0.
    """
    _rows(z_a=z_a, z_b=z_b)
    temperature = reals("temperature", temperature, POSITIVE).item()
    return (unit(z_a) @ unit(z_b).T / temperature).softmax(dim=1)


def decoupled_modes(sigma_d: Any, sigma_s: Any) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """l_d, l_s (n1,) and the common eigenvectors, in rows (n1, n1), of matrices that commute.

    In descending order of rho = l_d / l_s. Each row is the mode of a
    :class:`stopgrad.theory.triplet.Triplet`.

    Raises:
        UsageError: if Sigma_d and Sigma_s do not commute, or are not what they must be.
    """
    sigma_d, sigma_s = _statistics(sigma_d, sigma_s)
    gap = np.abs(sigma_d @ sigma_s - sigma_s @ sigma_d).max()
    if gap > ROUNDING * np.abs(sigma_d).max() * np.abs(sigma_s).max() * len(sigma_d):
        raise UsageError(f"sigma_d: must commute with sigma_s to decouple, the commutator is {gap:g}")
    vectors = joint_eigenbasis(sigma_d, sigma_s)
    l_d, l_s = (np.einsum("ij,ik,kj->j", vectors, sigma, vectors) for sigma in (sigma_d, sigma_s))
    order = np.argsort(-l_d / l_s, kind="stable")
    return l_d[order], l_s[order], vectors.T[order]


def alignment_matrix(W_p: np.ndarray, F: np.ndarray, reduced: Reduced) -> np.ndarray:
    """K of Theorem 3 (tian2021, Eq. 9): eigenspaces turn towards each other where it is positive definite.

    Args:
        W_p, F: symmetric. (..., n2, n2)
        reduced: the hyper-parameters.

    Returns:
        K; its eigenvalues are those of :func:`stopgrad.theory.modes.alignment` where W_p and F commute.
        (..., n2, n2)

    Raises:
        UsageError: if the predictor's gradient is not symmetrised.
    """
    if not reduced.symmetric:
        raise UsageError("K: Theorem 3 is about symmetric predictors, with symmetric=True")
    decay = 1.5 * reduced.eta * np.eye(W_p.shape[-1])
    return reduced.kappa * (reduced.alpha_p / 2 * F + W_p @ W_p) - reduced.tau * W_p + decay


def halvagal2023_fig4(points: int = 151, seed: int = 2) -> dict[Loss, tuple[Course, Course, Course]]:
    """Figure 4 of halvagal2023: two neurons under either distance, from three starts.

    As in the published code: 6 inputs, lam = s, a clean query, noise of 0.1 on the key, times up to 15 (1500
    steps of 0.01), starts W/4, W/2 and another W/2 with W standard normal. The seed is ours, and the flow is
    the expected one. Both eigenvalues end at 1 (Euclidean) or at their initial mean (cosine).
    """
    rng = np.random.default_rng(seed)
    first, second = rng.standard_normal((2, 2, 6))
    starts = (first / 4, first / 2, second / 2)
    t = np.linspace(0, 15, points)
    losses: tuple[Loss, ...] = get_args(Loss)
    return {loss: tuple(Siamese(loss).flow(w, t) for w in starts) for loss in losses}  # type: ignore[misc]


def halvagal2023_fig5(
    steps: int = 1500, batch: int = 500, seed: int = 2
) -> dict[tuple[Loss, Variant], Course]:
    """Figure 5 of halvagal2023: 10 ReLU neurons on 15 inputs, every distance and variant.

    Gradient descent with the settings of :func:`halvagal2023_fig4`, from weights of variance 1/15 (the start
    of the published picture is not known). As in a linear network, but more slowly, all but the smallest
    eigenvalues draw together (plain, IsoLoss) or die (no stop-gradient); under the cosine IsoLoss they grow.
    """
    w0 = np.random.default_rng(seed).standard_normal((10, 15)) / 15**0.5
    return {
        (loss, variant): Siamese(loss, variant).descend(w0, steps, batch=batch, activation="relu", seed=seed)
        for loss in get_args(Loss)
        for variant in get_args(Variant)
    }
