"""Lemma 1 of Tian et al. 2021: gradient flow is the limit of SGD."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import numpy as np
import torch
from torch import Tensor

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import traces
from stopgrad.lab.papers.tian2021.common import N1, random_flow
from stopgrad.theory import sgd
from stopgrad.theory.flow import Flow
from stopgrad.theory.statistics import ViewMoments, gaussian_views


def lemma1(lrs: Sequence[float] = (0.04, 0.02, 0.01), t_end: float = 3.0, seed: int = 0) -> Result:
    """Lemma 1: the flow of Eqs. 2-4 is gradient descent on Eq. 1 with weight decay, and the limit of its SGD.

    Numbers: ``gradient_error``, the largest difference between the rates and the gradient of a sample's loss,
    relative to the largest rate; ``twin_error``, the relative distance of W after SGD with the
    smallest of ``lrs``; ``order``, the exponent with which this distance falls with the learning rate.
    """
    random = np.random.default_rng(seed)
    flow = random_flow(random, beta=0.6)
    x1, x2 = gaussian_views(flow.X, flow.X_prime, 200, seed)
    moments = ViewMoments.empty(N1)
    moments.update(x1, x2)
    flow = replace(flow, X=moments.X, X_prime=moments.X_prime)
    errors = []
    for lr in lrs:
        twin = sgd.train(flow, x1, x2, t_end, lr=lr, points=11)
        own = flow.trajectory(twin.t)
        errors.append(np.linalg.norm(twin.W - own.W, axis=(1, 2)).max() / own.norm_W.max())
    order = np.polyfit(np.log(lrs), np.log(errors), 1)[0]
    numbers = {
        "gradient_error": _gradient_error(flow, x1, x2),
        "twin_error": float(errors[-1]),
        "order": float(order),
    }
    return Result(numbers, {"lr": list(lrs), "twin_error": [float(e) for e in errors]})


def _gradient_error(flow: Flow, x1: Tensor, x2: Tensor) -> float:
    """Return how far the rates are from gradient descent on the sample's loss with weight decay."""
    W, W_p = (torch.tensor(block, requires_grad=True) for block in flow.start[:2])
    W_a = torch.from_numpy(flow.start[2])
    errors = torch.cat([a @ W.T @ W_p.T - b @ W_a.T for a, b in ((x1, x2), (x2, x1))])
    by_W, by_W_p = torch.autograd.grad(errors.square().sum() / (4 * len(x1)), (W, W_p))
    dW, dW_p, _ = flow.rates(*flow.start)
    gaps = (
        dW + by_W.numpy() + flow.eta * flow.W,
        dW_p + flow.alpha_p * by_W_p.numpy() + flow.decay_p * flow.W_p,
    )
    return max(np.abs(gap).max() / np.abs(rate).max() for gap, rate in zip(gaps, (dW, dW_p), strict=True))


LEMMA1 = Experiment(
    id="tian2021-lemma1",
    section="section 2, Lemma 1",
    title="Gradient flow as the limit of SGD",
    claim="Eqs. 2-4 are the descent of the loss of Eq. 1 with weight decay, and SGD on it converges to them "
    "at first order in the learning rate.",
    function=lemma1,
    picture=partial(
        traces.lines,
        y={"twin_error": "relative distance between W of SGD and of the flow"},
        see="The distance falls in proportion to the learning rate.",
        x=("lr", "learning rate"),
        log="xy",
    ),
    rule=All(
        Always("all", "gradient_error", high=1e-8),
        Always("all", "order", low=0.9, high=1.1),
        Always("all", "twin_error", high=0.02),
    ),
)
