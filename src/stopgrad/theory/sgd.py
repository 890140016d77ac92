"""Train a linear network by plain SGD, to compare it with the flow.

`train` builds the same learner as the trainer (`Method.build`, with its predictor, target and loss), around a
linear encoder without bias. It takes SGD steps on pairs of views. The flow of :mod:`stopgrad.theory.flow` is
the limit of small steps and many samples, with errors of order lr and 1 / sqrt(samples). Time is
t = lr * steps.

The settings correspond as follows (tian2021, section 2):

- The learning rate is lr for W and lr alpha_p for W_p.
- PyTorch's ``weight_decay`` is eta for W and eta_p / alpha_p for W_p, because PyTorch multiplies it by the
  learning rate of the parameter group.
- The moving average keeps gamma_a = 1 - lr beta.
- The loss is 1/2 || p - t ||^2, averaged over both orders of the views, as J in the paper.

Shapes: n1 inputs, n2 outputs, B pairs in a sample, N times. All numbers float64.
"""

import itertools
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from stopgrad.errors import UsageError
from stopgrad.methods.distances import Euclidean
from stopgrad.methods.method import Method, SiameseLearner
from stopgrad.methods.predictors import Identity, Linear
from stopgrad.methods.target import Ema, Same
from stopgrad.methods.target_modules import EmaTarget
from stopgrad.networks.encoders import Encoder, EncoderSettings
from stopgrad.networks.heads import ProjectorSettings
from stopgrad.theory.domain import POSITIVE, reals, whole
from stopgrad.theory.flow import Flow, FlowTrajectory


def method_of(flow: Flow, lr: float) -> Method:
    """Return the method that corresponds to the flow when trained by SGD with learning rate ``lr``.

    Raises:
        UsageError: for the predictor "optimal", which no method can train, or an ``lr`` above 1 / beta, with
            which the moving average would overshoot.
    """
    if flow.predictor == "optimal":
        raise UsageError("predictor: 'optimal' cannot be trained; use 'linear', 'frozen' or 'none'")
    if flow.target == "ema" and lr * flow.beta > 1:
        raise UsageError(f"lr: {lr:g} is above 1 / beta = {1 / flow.beta:g}; the target would overshoot")
    return Method(
        target=Ema(tau=1 - lr * flow.beta)
        if flow.target == "ema"
        else Same(stop_gradient=flow.stop_gradient),
        predictor=Identity() if flow.predictor == "none" else Linear(symmetric=flow.predictor == "symmetric"),
        distance=Euclidean(),
    )


def learner_of(flow: Flow, lr: float) -> SiameseLearner:
    """Build the learner of :func:`method_of` in float64, with the flow's initial weights.

    Its encoder is the identity and its projector is W, so a view is a row of n1 values.
    """
    W, W_p, W_a = (torch.from_numpy(np.array(block)) for block in flow.start)
    outputs, inputs = W.shape
    encoder = Encoder(nn.Identity(), EncoderSettings(), channels=1, image_size=1, width=inputs)
    projector = ProjectorSettings(hidden=(), out=outputs, bias=False)
    learner = method_of(flow, lr).build(encoder, projector).double()
    with torch.no_grad():
        _weight(learner.projector).copy_(W)
        if isinstance(learner.target, EmaTarget):
            _weight(learner.target).copy_(W_a)
        if flow.predictor != "none":
            _weight(learner.predictor).copy_(W_p).requires_grad_(flow.predictor != "frozen")
    return learner


def optimizer_of(flow: Flow, learner: SiameseLearner, lr: float) -> torch.optim.SGD:
    """Return SGD without momentum, with the learning rates and weight decays of the module docstring."""
    groups: list[dict[str, Any]] = [{"params": [_weight(learner.projector)], "weight_decay": flow.eta}]
    learned = [weight for weight in learner.predictor.parameters() if weight.requires_grad]
    if learned:
        rate, decay = lr * flow.alpha_p, flow.decay_p / flow.alpha_p
        groups.append({"params": learned, "lr": rate, "weight_decay": decay})
    return torch.optim.SGD(groups, lr=lr)


def train(
    flow: Flow,
    x1: Tensor,
    x2: Tensor,
    t_end: float,
    *,
    lr: float = 1e-3,
    batch_size: int | None = None,
    points: int = 51,
) -> FlowTrajectory:
    """Train the network that corresponds to a flow on pairs of views, and record its matrices.

    Raises UsageError for an argument outside its domain.

    Args:
        flow: initial weights and hyper-parameters. Its X and X' are only used by the diagnostics of the
            returned trajectory (F = W X W^T).
        x1, x2: the pairs. (B, n1)
        t_end: end time, > 0; round(t_end / lr) steps are taken.
        lr: learning rate, > 0.
        batch_size: pairs per step, by default all. Batches are taken in the order of the pairs, again and
            again. Pairs at the end that do not fill a batch are not used.
        points: number of times to record, >= 2, spread as evenly over the steps as whole steps allow.

    Returns:
        The trajectory at the recorded steps, t = lr * step. `flow.trajectory(result.t)` is the flow at the
        same times.
    """
    lr, t_end = (reals(name, value, POSITIVE).item() for name, value in (("lr", lr), ("t_end", t_end)))
    x1, x2 = _pairs(flow, x1), _pairs(flow, x2)
    if x1.shape != x2.shape:
        raise UsageError(f"views: x1 has shape {tuple(x1.shape)}, x2 has {tuple(x2.shape)}")
    size = len(x1) if batch_size is None else batch_size
    if not 1 <= size <= len(x1):
        raise UsageError(f"batch_size: {size} is outside its domain [1, {len(x1)}], the pairs given")
    learner, steps = learner_of(flow, lr), max(1, round(t_end / lr))
    optimizer = optimizer_of(flow, learner, lr)
    recorded = np.unique(np.linspace(0, steps, whole("points", points, 2)).round().astype(int))
    states, last = [_matrices(learner)], 0
    full = len(x1) - len(x1) % size
    batches = itertools.cycle(list(zip(x1[:full].split(size), x2[:full].split(size), strict=True)))
    for step in recorded[1:]:
        for views in itertools.islice(batches, int(step) - last):
            nodes = learner(views)
            optimizer.zero_grad()
            nodes.loss.backward()
            optimizer.step()
            learner.after_step(nodes, 0.0)
        states.append(_matrices(learner))
        last = int(step)
    W, W_p, W_a = (np.stack(blocks) for blocks in zip(*states, strict=True))
    return FlowTrajectory(flow, lr * recorded, W, W_p, W_a)


def _pairs(flow: Flow, x: Tensor) -> Tensor:
    columns = flow.W.shape[1]
    if x.ndim != 2 or x.shape[1] != columns or not len(x):
        raise UsageError(f"views: of shape (B, {columns}) are needed, got {tuple(x.shape)}")
    return x.double()


def _weight(module: nn.Module) -> nn.Parameter:
    (weight,) = module.parameters()
    return weight


def _matrices(learner: SiameseLearner) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Return copies of W, W_p and W_a."""
    W = _weight(learner.projector).detach().numpy().copy()
    learned = [weight.detach().numpy().copy() for weight in learner.predictor.parameters()]
    follows = isinstance(learner.target, EmaTarget)
    target = _weight(learner.target).numpy().copy() if follows else W
    return W, learned[0] if learned else np.eye(len(W)), target
