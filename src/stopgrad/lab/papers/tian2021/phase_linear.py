"""Phase diagrams of linear networks, over weight decay and alpha_p or beta.

Symbols: see :mod:`stopgrad.lab.papers.tian2021.phases`; B pairs per batch, K batches.
"""

import itertools
from collections.abc import Sequence
from functools import partial

import numpy as np
import torch
from torch import Tensor

from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.tian2021.phases import DataModes, agreement, axis, draw, modes_of, panel
from stopgrad.theory.basins import collapses
from stopgrad.theory.statistics import ViewMoments, gaussian_views

# Eigenvalues of X and of X', in the same random basis
SHARED = (1.0, 0.8, 0.6, 0.45, 0.3, 0.2)
NOISE = 0.2
PAIRS, BATCH = 4096, 32
LINEAR_LR, LINEAR_TIME = 0.05, 600.0
P0, S0 = 0.8, 0.02
ALIVE = 0.05
"""A mode is alive if s exceeds this share of (l_d / l_s)^2 / alpha_p, its fixed point
on the parabola without weight decay. At the saddle-node the fixed point is 1/4 of that."""


def linear_row(
    alpha_p: float, beta: float, etas: Sequence[float], seed: int = 0, t_end: float = LINEAR_TIME
) -> Result:
    """Train one row of the linear network's panel.

    All networks are square: W = sqrt(S0) times a random orthogonal matrix, and W_p = P0 I. So every mode of
    any data starts at P0 and S0. They learn from `PAIRS` pairs of Gaussian views in batches of `BATCH`, by
    plain SGD. The prediction uses the moments of the same pairs. A network has collapsed if no mode is alive
    (see `ALIVE`). In theory (:func:`stopgrad.theory.basins.collapses`) it collapses if every mode is in the
    basin of 0.

    ``t_end`` is learning rate times steps. Numbers: ``right``, the share of the weight decays at which the
    theory predicts correctly whether the network collapses, and the counts of `agreement`.

    Series, one value for each of ``etas``, which are > 0: ``eta``, and the ``observed`` and the
    ``predicted`` number of living modes.
    """
    W, x1, x2 = linear_start(seed)
    W_p = P0 * torch.eye(len(W), dtype=torch.float64)
    moments = ViewMoments.empty(len(W))
    moments.update(x1, x2)
    data = DataModes.of(moments)
    p0, s0 = data.sizes(W, W_p)
    predicted = (~collapses(modes_of(data, p0, s0, etas, alpha_p, beta))).sum(dim=1).tolist()
    end = train_stacked(
        W, W_p, x1, x2, etas, alpha_p=alpha_p, beta=beta, t_end=t_end, lr=LINEAR_LR, batch_size=BATCH
    )
    _, s = data.sizes(*end)
    observed = (s * alpha_p * (data.l_s / data.l_d) ** 2 > ALIVE).sum(dim=1).tolist()
    numbers = agreement([n == 0 for n in predicted], [n == 0 for n in observed])
    return Result(numbers, {"eta": list(etas), "observed": observed, "predicted": predicted})


def linear_start(seed: int) -> tuple[Tensor, Tensor, Tensor]:
    """Return the initial W, (n1, n1), and both views of all pairs, (PAIRS, n1) each; see `linear_row`."""
    random = np.random.default_rng(seed)
    width = len(SHARED)
    basis, turn = (np.linalg.qr(random.standard_normal((width, width)))[0] for _ in range(2))
    X = basis * np.array(SHARED) @ basis.T
    x1, x2 = gaussian_views((X + X.T) / 2, NOISE * np.eye(width), PAIRS, seed)
    return torch.from_numpy(np.sqrt(S0) * turn), x1, x2


def train_stacked(
    W: Tensor,
    W_p: Tensor,
    x1: Tensor,
    x2: Tensor,
    etas: Sequence[float],
    *,
    alpha_p: float,
    beta: float,
    t_end: float,
    lr: float,
    batch_size: int,
) -> tuple[Tensor, Tensor]:
    """Train G linear networks at once; each ends as in :func:`stopgrad.theory.sgd.train`, up to rounding.

    The loss is 1/2 ||W_p W x1 - sg(W_a x2)||^2, over both orders of the views. Its gradients depend only on
    the moments of the batch. The target network starts equal to the online one and follows it at the rate
    beta.

    Args:
        W, W_p: initial weights of all networks. (n2, n1), (n2, n2)
        x1, x2: the pairs of views. Batches are taken in order, again and again. (K B, n1)
        etas: weight decay of each network. (G,)
        alpha_p, beta, t_end, lr, batch_size: as for that function.

    Returns:
        The final W and W_p. (G, n2, n1), (G, n2, n2)
    """
    first, second = (
        x.double()[: len(x) - len(x) % batch_size].unflatten(0, (-1, batch_size)) for x in (x1, x2)
    )
    cross = first.mT @ second / batch_size
    sigma_d = (cross + cross.mT) / 2
    sigma_s = (first.mT @ first + second.mT @ second) / (2 * batch_size)
    eta = torch.tensor(etas, dtype=torch.float64)[:, None, None]
    W, W_p = (weight.double().repeat(len(etas), 1, 1) for weight in (W, W_p))
    W_a = W.clone()
    batches = itertools.cycle(zip(sigma_s, sigma_d, strict=True))
    for one_s, one_d in itertools.islice(batches, max(1, round(t_end / lr))):
        away = W_p @ W @ one_s - W_a @ one_d
        of_W, of_W_p = W_p.mT @ away + eta * W, alpha_p * (away @ W.mT) + eta * W_p
        W, W_p = W - lr * of_W, W_p - lr * of_W_p
        W_a = W_a + lr * beta * (W - W_a)
    return W, W_p


_picture = partial(
    draw,
    measure="observed",
    scale="surviving modes after training",
    see="Each cell is a linear network trained by SGD on pairs of noisy views. The lines are not "
    "fitted.<br>They are computed from the moments of these views.",
    counts=True,
)

COLLAPSES_LINEAR = (
    "The modes of the data predict when a linear network collapses under SGD on noisy views. It always does "
    "for eta > l_d^2 / (4 l_s). For a smaller eta, it does if {} puts the start into the basin of 0."
)
ETAS_LINEAR = axis(0.01, 0.4)
_linear = partial(panel, "linear", low=0.95, function=linear_row, cost_minutes=0.5)

LINEAR_ALPHA = _linear(
    "alpha_p",
    axis(0.02, 20),
    {"beta": 0.5, "etas": ETAS_LINEAR, "seed": 1},
    claim=COLLAPSES_LINEAR.format("a slow predictor"),
    picture=partial(
        _picture, title="Predicted and observed collapse of linear networks, over η and α<sub>p</sub>"
    ),
)
LINEAR_BETA = _linear(
    "beta",
    axis(0.01, 3),
    {"alpha_p": 0.1, "etas": ETAS_LINEAR, "seed": 1},
    claim=COLLAPSES_LINEAR.format("a slow target"),
    picture=partial(_picture, title="Predicted and observed collapse of linear networks, over η and β"),
)
