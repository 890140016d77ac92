"""Checks before training: problems that a single batch can already show.

Legend: B batch of one process; views (B, ...) each.
"""

import copy
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

import torch
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _BatchNorm

from stopgrad._utils.ranks import world_size
from stopgrad.diagnostics.attached import AROUND, ViewTensors, loss_of
from stopgrad.diagnostics.published import adds_decay, rates
from stopgrad.diagnostics.spread import view_noise

# Largest number whose square is finite in half precision
HALF = 255.0

Views = tuple[Tensor, Tensor] | None
"""The first two views of a batch, or None if it has none."""


@dataclass(frozen=True)
class Finding:
    """One problem: the name of the check, such as "target-gradient", what it has found, and what to change.

    A "fault" makes the run fail or learn nothing; a "warning" is something unusual.
    """

    check: str
    level: Literal["fault", "warning"]
    says: str
    fix: str


def preflight(
    model: nn.Module,
    batch: Any,
    optimizer: torch.optim.Optimizer | None = None,
    *,
    predictor: str | None = "predictor",
    target: str | Sequence[str] | None = "target",
    update: Callable[[nn.Module], None] | None = None,
) -> list[Finding]:
    """Run one batch on a copy of the model and look for problems. The model itself does not change.

    Args:
        model: ``model(batch)`` returns the loss, or an object with ``.loss`` or ``["loss"]``.
        batch: the model's argument. If it is a sequence of two or more tensors of one shape, they are the
            views.
        optimizer: the optimiser of the model's parameters; its parameter groups are checked.
        predictor, target: names of the submodules; names that the model does not have are ignored.
        update: the function that your training loop calls after each optimiser step to update the target. It
            is called with the copy, after the copy's trained weights have changed.

    Returns:
        The findings, faults first; an empty list when nothing is wrong.

    Examples:
        >>> class Loss(torch.nn.Linear):
        ...     def forward(self, views):
        ...         return torch.dist(*map(super().forward, views))
        >>> images = torch.randn(64, 16)
        >>> "identical-views" in [one.check for one in preflight(Loss(16, 8), (images, images))]
        True
    """
    own = dict(model.named_modules())
    names = (target,) if isinstance(target, str) else target or ()
    slow = tuple(f"{name}." for name in names if name in own)
    views = _pair(batch)
    findings = [
        *_identical(views),
        *_normalisation(model, batch, views),
        *_groups(model, views, optimizer, predictor, slow),
        *_decay(model, views, optimizer, predictor),
        *_pass(copy.deepcopy(model).train(), batch, predictor, slow, update),
    ]
    return sorted(findings, key=lambda finding: finding.level)


def _pair(batch: Any) -> Views:
    if not isinstance(batch, list | tuple):
        return None
    tensors = [x for x in batch if isinstance(x, Tensor) and x.is_floating_point()]
    if len(tensors) < 2 or tensors[0].shape != tensors[1].shape:
        return None
    return tensors[0], tensors[1]


def _identical(views: Views) -> list[Finding]:
    if views is None or not torch.equal(*views):
        return []
    return [Finding("identical-views", "fault", "both views are identical", "augment each view separately")]


def _normalisation(model: nn.Module, batch: Any, views: Views) -> list[Finding]:
    norms = [module for module in model.modules() if isinstance(module, _BatchNorm)]
    findings = []
    images = len(views[0]) if views is not None else len(batch) if isinstance(batch, Tensor) else None
    if norms and images == 1:
        says = "one image per process: batch normalisation needs at least two"
        fix = "raise the batch size, or use another normalisation"
        findings.append(Finding("batch-of-one", "fault", says, fix))
    plain = [norm for norm in norms if isinstance(norm, nn.BatchNorm1d | nn.BatchNorm2d | nn.BatchNorm3d)]
    if world_size() > 1 and plain:
        says = f"{len(plain)} batch normalisation layers use only the part of the batch in their own process"
        # PyTorch's function would remove the activations that timm keeps inside these layers
        of_timm = any(type(norm).__module__.startswith("timm.") for norm in plain)
        fix = f"{'timm.layers' if of_timm else 'torch.nn.SyncBatchNorm'}.convert_sync_batchnorm(model)"
        findings.append(Finding("sync-batch-norm", "warning", says, fix))
    return findings


def _groups(
    model: nn.Module,
    views: Views,
    optimizer: torch.optim.Optimizer | None,
    predictor: str | None,
    slow: tuple[str, ...],
) -> list[Finding]:
    """Check the parameters and the learning rates of the optimiser."""
    if optimizer is None:
        return []
    held = {id(w) for group in optimizer.param_groups for w in group["params"]}
    # frozen weights are fine: they have no gradient, so the optimiser does not change them
    trained = [(n, id(w) in held) for n, w in model.named_parameters() if w.requires_grad]
    findings = []
    missing = [n for n, is_held in trained if not is_held and not n.startswith(slow)]
    if missing:
        of_predictor = predictor and all(n.startswith(f"{predictor}.") for n in missing)
        part = "the predictor" if of_predictor else missing[0]
        says = f"{len(missing)} parameters are not in the optimiser: {part}"
        findings.append(Finding("not-optimised", "fault", says, "pass model.parameters() to the optimiser"))
    stray = [n for n, is_held in trained if is_held and n.startswith(slow)]
    if stray:
        says = f"{len(stray)} parameters of the target are in the optimiser: {stray[0]}"
        findings.append(Finding("target-optimised", "fault", says, "only the EMA may change the target"))
    return findings + _rates(optimizer, len(views[0]) if views is not None else 256)


def _rates(optimizer: torch.optim.Optimizer, images: int) -> list[Finding]:
    low, high = rates(type(optimizer).__name__, images)
    findings = []
    for place, group in enumerate(optimizer.param_groups):
        if group["params"] and not low <= group["lr"] <= high:
            says = (
                f"group {place} has lr {group['lr']:g}; published recipes use {low:.1g} to {high:.1g} for "
                f"{type(optimizer).__name__} with {images} images per batch"
            )
            fix = "scale the published rate by batch / 256"
            findings.append(Finding("learning-rate", "warning", says, fix))
    return findings


def _decay(
    model: nn.Module, views: Views, optimizer: torch.optim.Optimizer | None, predictor: str | None
) -> list[Finding]:
    """Compare eta with tau^2 / (4 (1 + sigma^2)), tau = 1, in units of what both views share."""
    if views is None or optimizer is None or len(views[0]) < 2:
        return []
    sigma2 = view_noise(*views)
    if math.isinf(sigma2):
        says = "two views of an image are no more similar than two different images"
        return [Finding("views", "warning", says, "use weaker augmentations")]
    bound = 1 / (4 * (1 + sigma2))
    decay = _eta(model, optimizer, predictor)
    if decay <= bound:
        return []
    says = f"weight decay {decay:g} is above {bound:.3g} = 1 / (4 (1 + sigma^2)), sigma^2 = {sigma2:.3g}"
    fix = "lower it: the linear model predicts a collapse above this bound"
    return [Finding("weight-decay", "fault", says, fix)]


def _eta(model: nn.Module, optimizer: torch.optim.Optimizer, predictor: str | None) -> float:
    """Return the theory's eta, the largest in the optimiser's groups; 0 if no weight decay there is an eta.

    See `adds_decay` for the optimisers whose weight decay is an eta.

    Groups of the predictor do not count: they hold eta / alpha_p, and the bound is on the encoder's decay.
    """
    heads = {id(w) for name, w in model.named_parameters() if predictor and name.startswith(f"{predictor}.")}
    name = type(optimizer).__name__
    decays = [
        float(group.get("weight_decay") or 0.0)
        for group in optimizer.param_groups
        if adds_decay(name, group.get("decoupled_weight_decay"))
        and any(id(w) not in heads for w in group["params"])
    ]
    return max(decays, default=0.0)


def _pass(
    twin: nn.Module,
    batch: Any,
    predictor: str | None,
    slow: tuple[str, ...],
    update: Callable[[nn.Module], None] | None,
) -> list[Finding]:
    """Check a forward and a backward pass of the copy, and an update of its target."""
    widest, seen = _largest_outputs(twin), _predictor_inputs(twin, predictor)
    loss = loss_of(twin(batch))
    if loss is None:
        raise ValueError("model: model(batch) must be a scalar loss, or have one as .loss or ['loss']")
    if not bool(torch.isfinite(loss)):
        says = f"the loss is {float(loss.detach())}"
        return [Finding("loss", "fault", says, "check the inputs for NaN")]
    if not loss.requires_grad:
        return [Finding("loss", "fault", "the loss has no gradient", "do not detach the online side")]
    loss.backward()
    is_trained = any(w.requires_grad for n, w in twin.named_parameters() if n.startswith(f"{predictor}."))
    findings = [*_gradients(twin, slow), *_around(seen, is_trained), *_overflow(widest)]
    return findings if update is None or not slow else findings + _moves(twin, slow, update)


def _gradients(twin: nn.Module, slow: tuple[str, ...]) -> list[Finding]:
    findings = []
    leaks = [n for n, w in twin.named_parameters() if n.startswith(slow) and not _idle(w)]
    if leaks:
        says = f"a gradient reaches {len(leaks)} parameters of the target: {leaks[0]}"
        findings.append(Finding("target-gradient", "fault", says, "compute the target under torch.no_grad()"))
    still = [
        name
        for name, child in twin.named_children()
        if (weights := [w for n, w in child.named_parameters() if not f"{name}.{n}".startswith(slow)])
        and all(_idle(w) for w in weights)
    ]
    for name in still:
        says = f"no gradient reaches '{name}'"
        findings.append(Finding("frozen", "warning", says, "unfreeze it, unless a formula sets it"))
    return findings


def _predictor_inputs(twin: nn.Module, predictor: str | None) -> list[ViewTensors]:
    """Return a list that a forward pass fills with the predictor's inputs, for the gradients at them."""
    views: list[ViewTensors] = []

    def enters(module: nn.Module, inputs: tuple[Any, ...]) -> tuple[Any, ...] | None:
        if not (inputs and isinstance(inputs[0], Tensor) and inputs[0].requires_grad):
            return None
        known = next((view for view in views if view.z is inputs[0]), None)
        if known is None:
            views.append(known := ViewTensors(inputs[0]))
            known.follow("whole", inputs[0])
        return (known.enter(), *inputs[1:])

    module = dict(twin.named_modules()).get(predictor) if predictor else None
    if module is not None:
        module.register_forward_pre_hook(enters)
    return views


def _around(views: Sequence[ViewTensors], is_trained: bool) -> list[Finding]:
    """Check the stop-gradient where the target is the projection: no gradient may bypass the predictor.

    A loss may bypass it entirely, as IsoLoss does, unless the predictor ``is_trained``.
    """
    predicted = is_trained or any("through" in view.gradients for view in views)
    shares = [share for view in views if (share := view.around(predicted)) is not None]
    if max(shares, default=0.0) <= AROUND:
        return []
    says = f"{max(shares):.0%} of the gradient at the projections did not come through the predictor"
    return [Finding("target-gradient", "fault", says, "detach the projections that serve as the target")]


def _idle(weight: nn.Parameter) -> bool:
    return not weight.requires_grad or weight.grad is None or not bool(weight.grad.abs().max() > 0)


def _largest_outputs(twin: nn.Module) -> dict[str, float]:
    """Return a dictionary that a forward pass fills with the largest absolute output of each leaf module."""
    found: dict[str, float] = {}

    def note(name: str, module: nn.Module, inputs: Any, output: Any) -> None:
        if isinstance(output, Tensor) and output.numel() and output.is_floating_point():
            found[name] = max(found.get(name, 0.0), float(output.detach().abs().max()))

    for name, module in twin.named_modules():
        if not list(module.children()):
            module.register_forward_hook(partial(note, name))
    return found


def _overflow(widest: dict[str, float]) -> list[Finding]:
    name = max(widest, key=lambda key: widest[key], default=None)
    if name is None or widest[name] <= HALF:
        return []
    says = f"'{name}' outputs {widest[name]:.3g}; squares of numbers above {HALF:g} overflow in float16"
    return [Finding("half-precision", "warning", says, "use bfloat16 or float32, or normalise this output")]


@torch.no_grad()
def _moves(twin: nn.Module, slow: tuple[str, ...], update: Callable[[nn.Module], None]) -> list[Finding]:
    """Change all trained weights, update, and check that each named part of the target has moved."""
    for name, w in twin.named_parameters():
        if w.requires_grad and not name.startswith(slow):
            w.add_(0.1 * w.abs().mean().clamp(min=0.1))
    before = {n: w.clone() for n, w in twin.named_parameters() if n.startswith(slow)}
    update(twin)
    now = dict(twin.named_parameters())
    parts = {prefix: [n for n in before if n.startswith(prefix)] for prefix in slow}
    still = [
        prefix.removesuffix(".")
        for prefix, names in parts.items()
        if names and all(torch.equal(now[n], before[n]) for n in names)
    ]
    if not still:
        return []
    says = f"'{still[0]}' did not change when the target was updated"
    fix = "update it after each optimiser step, with tau below 1"
    return [Finding("frozen-target", "fault", says, fix)]
