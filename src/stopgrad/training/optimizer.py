"""Optimisers and learning-rate schedules.

Terms of the theory (Tian et al. 2021, Eqs. 2-4): alpha is the learning rate, alpha_p is the predictor's
learning rate divided by alpha, and eta is the weight decay. PyTorch's ``weight_decay`` equals eta: the update
multiplies it by the learning rate, so weights shrink by alpha eta per step.
"""

import math
from collections.abc import Callable, Iterable
from typing import Any, Literal

import torch
from pydantic import Field
from torch import nn

from stopgrad.errors import require
from stopgrad.frozen import Frozen
from stopgrad.method import Learner
from stopgrad.training.muon import Muon


class PredictorOptimizerSettings(Frozen):
    """Learning rate and weight decay of the predictor, if they differ from the rest."""

    lr_scale: float = Field(1.0, gt=0)
    """The predictor's learning rate as a multiple of optimizer.lr (alpha_p in the theory)."""
    weight_decay: float | None = Field(None, ge=0)
    """The predictor's weight decay. null uses the same value as for the other weights."""
    decay: Literal["theory", "group"] = "theory"
    """How lr_scale affects the weight decay. theory: not at all; weights shrink by lr * weight_decay per
    step, as Theorem 1 requires. group: lr_scale multiplies the decay too, as PyTorch's parameter groups
    do."""
    constant_lr: bool = False
    """Keep the predictor's learning rate constant instead of following the schedule (Chen and He 2021,
    section 4.2)."""


class OptimizerSettings(Frozen):
    """The optimiser and its learning rate."""

    name: Literal["sgd", "adamw", "lars", "muon"] = "sgd"
    """The optimiser. muon learns the most in a short time. lars is made for batches of thousands of
    images."""
    lr: float = Field(gt=0)
    """The learning rate, used exactly as given: it is never scaled by the batch size."""
    momentum: float = Field(0.9, ge=0, lt=1)
    """How much of the previous steps' direction each step keeps, from 0 to 1 (sgd, lars and muon)."""
    weight_decay: float = Field(0.0, ge=0)
    """How strongly weights are pulled towards zero: they shrink by lr * weight_decay per step."""
    decay_all: bool = True
    """Apply the weight decay to biases and normalisation layers too, as the papers do with SGD. lars then
    also adapts the learning rate of these weights."""
    clip: float | None = Field(None, gt=0)
    """Maximum length (norm) of the gradient; longer gradients are scaled down. null sets no maximum."""
    predictor: PredictorOptimizerSettings = PredictorOptimizerSettings()
    """A separate learning rate or weight decay for the predictor."""


WARMUP_STEPS = 6
"""Fewest steps of a warm-up. Adam's first step moves every weight by the whole learning rate, however small
its gradient is. At the highest rate, this one step damages pretrained weights."""


class ScheduleSettings(Frozen):
    """The learning rate over the run, as a share of its highest value."""

    name: Literal["cosine", "constant"] = "cosine"
    """cosine: the learning rate falls slowly to its final value. constant: it stays the same."""
    warmup_epochs: float = Field(0, ge=0)
    """Number of epochs at the start in which the learning rate rises from zero. A warm-up has at least 6
    steps; 0 turns it off."""
    final: float = Field(0.0, ge=0, le=1)
    """Learning rate at the end of the run, as a share of optimizer.lr (cosine only)."""

    def factor(self, step: float, steps: int, steps_per_epoch: int) -> float:
        """Return the learning rate at ``step`` (from 0) of ``steps``, as a share of its peak."""
        warmup = max(round(self.warmup_epochs * steps_per_epoch), WARMUP_STEPS) if self.warmup_epochs else 0
        if step < warmup:
            return (step + 1) / warmup
        if self.name == "constant":
            return 1.0
        done = (step - warmup) / max(steps - warmup, 1)
        return self.final + (1 - self.final) * (1 + math.cos(math.pi * done)) / 2


def build_optimizer(
    settings: OptimizerSettings, learner: Learner, each: Callable[..., Iterable[Any]] = map
) -> torch.optim.Optimizer:
    """Create the optimiser for a learner's trainable weights.

    It has at most four parameter groups: predictor and other weights, each with and without decay. The
    ``peak`` of a group is its highest learning rate. ``each`` is passed to `Muon`.

    Raises:
        MissingExtra: for LARS without timm.
    """
    # an inverse predictor is a predictor too
    heads = [learner.predictor, *(m for name, m in learner.named_children() if name == "inverse")]
    predictor = {id(w) for head in heads for w in head.parameters()}
    weights = [w for w in learner.parameters() if w.requires_grad]
    groups = [
        *_groups(settings, [w for w in weights if id(w) not in predictor], of_predictor=False),
        *_groups(settings, [w for w in weights if id(w) in predictor], of_predictor=True),
    ]
    # a fused optimiser removes the fp16 loss scale inside its step, where it is too late to clip gradients
    can_be_fused = all(w.device.type in ("cpu", "cuda") and w.is_floating_point() for w in weights)
    fused = settings.clip is None and can_be_fused
    if settings.name == "sgd":
        return torch.optim.SGD(groups, lr=settings.lr, momentum=settings.momentum, fused=fused)
    if settings.name == "adamw":
        return torch.optim.AdamW(groups, lr=settings.lr, fused=fused)
    if settings.name == "muon":
        return Muon(groups, settings.lr, settings.momentum, each)
    lars = require("timm.optim", "vision").Lars
    return lars(groups, lr=settings.lr, momentum=settings.momentum)


def set_learning_rate(optimizer: torch.optim.Optimizer, factor: float) -> float:
    """Set every group's learning rate to its peak times ``factor``; return the rate of the first group."""
    for group in optimizer.param_groups:
        group["lr"] = group["peak"] * (1.0 if group["constant_lr"] else factor)
    return float(optimizer.param_groups[0]["lr"])


def _groups(
    settings: OptimizerSettings, weights: list[nn.Parameter], of_predictor: bool
) -> list[dict[str, Any]]:
    decay, peak = settings.weight_decay, settings.lr
    if of_predictor:
        own = settings.predictor
        decay = decay if own.weight_decay is None else own.weight_decay
        peak = settings.lr * own.lr_scale
        # PyTorch multiplies the decay by the group's learning rate, the theory does not
        decay = decay / own.lr_scale if own.decay == "theory" else decay
    common = {"lr": peak, "peak": peak, "constant_lr": of_predictor and settings.predictor.constant_lr}
    flat = [w for w in weights if w.ndim <= 1 and not settings.decay_all]
    others = [w for w in weights if w.ndim > 1 or settings.decay_all]
    pairs = ((others, decay), (flat, 0.0))
    return [{"params": own, "weight_decay": rate, **common} for own, rate in pairs if own]
