"""Gradient descent of a small linear network whose loss compares unit vectors (raft2021, zhang2022).

The network has the projections z = W x and the predictions p = W_p z. The last entry of each input x is 1, so
W includes a bias. The target is a moving average of W. Every step uses all images.

Shapes: N images, n inputs, D outputs, K steps. Arrays of views have a first axis of length 2.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

RIDGE = 1e-7  # keeps a covariance invertible after a collapse

Pull = Callable[[np.ndarray, np.ndarray], np.ndarray]
"""Takes the unit predictions and unit targets (2, N, D). Returns N times minus the loss's gradient for the
first. Its part along a prediction has no effect."""


class Descent(NamedTuple):
    """Unit projections ``z``, predictions ``p`` and targets ``t`` before each step. (K, 2, N, D) each"""

    z: np.ndarray
    p: np.ndarray
    t: np.ndarray


def noisy_views(shared: tuple[float, ...], sigma2: float, count: int, seed: int) -> np.ndarray:
    """Return two views of Gaussian images with the variances ``shared``, with noise of variance sigma2."""
    random = np.random.default_rng(seed)
    half = random.standard_normal((count // 2, len(shared))) * np.sqrt(shared)
    views = half + np.sqrt(sigma2) * random.standard_normal((2, *half.shape))
    views = np.concatenate([views, -views], axis=1)  # so that the sample has no centre of its own
    return np.concatenate([views, np.ones((*views.shape[:2], 1))], axis=2)


def clustered_views(classes: int, noise: float, count: int, seed: int) -> np.ndarray:
    """Return two views of images, each the one-hot code of its class minus their mean, plus noise."""
    codes = np.eye(classes)[np.arange(count) % classes] - 1 / classes
    views = codes + noise * np.random.default_rng(seed).standard_normal((2, *codes.shape))
    return np.concatenate([views, np.ones((2, count, 1))], axis=2)


def descend(
    x: np.ndarray, W: np.ndarray, W_p: np.ndarray | None, pull: Pull, steps: int, lr: float, tau: float = 0.0,
    shortest: float = 0.0,
) -> Descent:  # fmt: skip
    """Train the network from W (D, n) and W_p (D, D), or without a predictor, on the views x (2, N, n).

    ``tau`` is the momentum of the target. With 0, the target is the network itself, without gradient.

    The gradient of a unit vector has no bound where its prediction is near 0, so one such image can shake the
    network. A prediction counts there as at least ``shortest`` times as long as the mean one.
    """
    target, course = W, []
    rows = x.reshape(-1, x.shape[-1])
    for _ in range(steps):
        z = rows @ W.T
        p = z if W_p is None else z @ W_p.T
        length = _length(p)
        found = np.stack([z / _length(z), p / length, (t := rows @ target.T) / _length(t)])
        course.append(found := found.reshape(3, *x.shape[:2], -1))
        down, along = pull(found[1], found[2]).reshape(p.shape), found[1].reshape(p.shape)
        length = length.clip(min=shortest * length.mean())
        down = (down - along * np.einsum("ij,ij->i", down, along)[:, None]) * (lr / x.shape[1] / length)
        if W_p is not None:
            down, W_p = down @ W_p, W_p + down.T @ z
        W = W + down.T @ rows
        target = tau * target + (1 - tau) * W
    return Descent(*np.stack(course, axis=1))


def raft_pull(a: float, b: float) -> Pull:
    """Return the pull of a L_align + b L_cross: BYOL' for b > 0, and RAFT for b < 0."""
    return lambda p, t: 2 * a * p[::-1] + b * t


def centred_pull(centring: float, decorrelation: float) -> Pull:
    """Return the pull towards the other view's Z, plus an extra gradient -centring o + decorrelation r_e.

    o is the centre of the unit vectors Z, r = Z - o, and C is the covariance of r. r_e = (C^-1 / D - I /
    tr C) r lowers log(tr C) - log(det C) / D, which is lowest if the dimensions are uncorrelated in every
    basis. Like the paper's r_e, it has no centre, and it favours no size of r.

    The paper's own loss (A.6) is the sum of the squared covariances between dimensions. For unit vectors it
    is 0 after a collapse too, so it cannot prevent one here.
    """

    def pull(Z: np.ndarray, _: np.ndarray) -> np.ndarray:
        o = Z.mean(axis=(0, 1))
        r = (Z - o).reshape(-1, len(o))
        C = r.T @ r / len(r) + RIDGE * np.eye(len(o))
        r_e = r @ np.linalg.inv(C) / len(o) - r / np.trace(C)
        return (Z[::-1] - centring * o + decorrelation * r_e.reshape(Z.shape)) / 2

    return pull


def _length(rows: np.ndarray) -> np.ndarray:
    return np.sqrt(np.einsum("ij,ij->i", rows, rows))[:, None]
