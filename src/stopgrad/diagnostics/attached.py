"""The hooks through which the monitor reads a model's own forward and backward passes.

Legend: B batch of one process, N images in evaluation mode, D width of a node.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from statistics import fmean
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook

from stopgrad._utils.ranks import of_ranks
from stopgrad.diagnostics.hooks import Hook, while_in_use
from stopgrad.diagnostics.spread import unit
from stopgrad.diagnostics.submodules import inside, mode, submodule
from stopgrad.diagnostics.targets import Targets

# Number of images to run in evaluation mode
EVALUATED = 64
# If more than this share of the gradient at z has bypassed the predictor, the target is not detached
AROUND = 1e-3


class ViewTensors:
    """The tensors of one pass through the projector.

    Attributes:
        z, p: the projector's output, and the predictor's output for it, (B, D).
        gradients: (B, D), float32, by name: "whole" is the gradient at z, "through" the part of it that came
            through the predictor, and "p" the gradient at p.
    """

    def __init__(self, z: Tensor) -> None:
        self.z = z
        self.p: Tensor | None = None
        self.gradients: dict[str, Tensor] = {}

    def follow(self, name: str, x: Tensor, then: Callable[[], None] = lambda: None) -> None:
        """Store the gradient that reaches ``x`` as ``name``, and call ``then`` when it arrives."""
        gradients = self.gradients  # the hook must not refer to self, or z would keep itself alive

        def arrives(gradient: Tensor) -> None:
            # added up, as a predictor may run on one z more than once, and so may the backward pass
            then()
            own = gradient.detach().float()
            gradients[name] = gradients[name] + own if name in gradients else own

        if x.requires_grad:
            x.register_hook(arrives)

    def enter(self) -> Tensor:
        """Return an alias of z as the predictor's input. Its gradient is the part through the predictor."""
        alias = self.z.view_as(self.z)
        self.follow("through", alias)
        return alias

    def around(self, predicted: bool) -> float | None:
        """Return the share of the gradient at z that bypassed the predictor; None if it is not known.

        Args:
            predicted: whether the loss trains the predictor. Then a z without a prediction is a target.
        """
        whole, through = (self.gradients.get(name) for name in ("whole", "through"))
        if whole is None or not (size := whole.norm()).isfinite():
            return None
        if through is None:
            return 1.0 if predicted and self.p is None and size > 0 else None
        return float((whole - through).norm() / size.clamp(min=1e-30))

    def pull(self, other: "ViewTensors") -> float | None:
        """Return the cosine between the negative gradient and the direction to the other view's z.

        In [-1, 1]; 1 for SimSiam. It is measured on the sphere, at p, or at z if p has no gradient, and is a
        mean over the rows.
        """
        x, gradient = (self.p, "p") if self.p is not None and "p" in self.gradients else (self.z, "whole")
        down = self.gradients.get(gradient)
        if down is None or x.shape != other.z.shape:
            return None
        here, there = (unit(rows.detach().flatten(1)) for rows in (x, other.z))
        way = there - (there * here).sum(dim=1, keepdim=True) * here
        found = -functional.cosine_similarity(down.flatten(1), way, dim=1).mean()
        return float(found) if found.isfinite() else None


class Attached:
    """The hooks on one model, and what they have recorded since the optimiser's last step.

    Args:
        model, projector, predictor, encoder, targets: see `Monitor.attach`.
        due: returns whether to read the coming step.
        stepped: called with this object after each step of an optimiser of the model.

    Attributes:
        targets: the slow copies, and how far weights move.
        loss: the loss, if the model computes it, else None.
        images: the encoder's inputs, at most `EVALUATED` of each view.
        spent: seconds that the hook before the optimiser's step took.
    """

    def __init__(
        self,
        model: nn.Module,
        projector: str,
        predictor: str | None,
        encoder: str | None,
        targets: Sequence[str | nn.Module] | None,
        due: Callable[[], bool],
        stepped: Callable[["Attached", torch.optim.Optimizer], None],
    ) -> None:
        self._due, self._tell = due, stepped
        self.projector = submodule(model, projector)
        self.predictor = None if predictor is None else submodule(model, predictor)
        self.encoder = None if encoder is None else submodule(model, encoder)
        roles = {"projector": self.projector}
        roles |= {} if self.predictor is None else {"predictor": self.predictor}
        roles |= {} if self.encoder is None else {"encoder": self.encoder}
        named = [submodule(model, own) if isinstance(own, str) else own for own in targets or ()]
        self.targets = Targets(inside(model), roles, None if targets is None else named)
        slow = {id(w) for w in self.targets.named}
        self._weights = {id(w) for w in model.parameters()} - slow
        self._clear()
        self._hooks = [
            self.projector.register_forward_hook(Hook(self._projected)),
            inside(model).register_forward_hook(Hook(self._returned)),
            register_optimizer_step_pre_hook(while_in_use(self._steps)),
            register_optimizer_step_post_hook(while_in_use(self._stepped)),
        ]
        if self.predictor is not None:
            self._hooks += [
                self.predictor.register_forward_pre_hook(Hook(self._entered)),
                self.predictor.register_forward_hook(Hook(self._predicted)),
            ]
        if self.encoder is not None:
            self._hooks.append(self.encoder.register_forward_pre_hook(Hook(self._seen)))
        torch.compiler.reset()  # code that was compiled before ignores the hooks

    @property
    def saw_views(self) -> bool:
        """Whether there is anything to read."""
        return bool(self._views) and (self._training or any(view.gradients for view in self._views))

    def remove(self) -> None:
        """Remove the hooks."""
        for hook in self._hooks:
            hook.remove()
        self._hooks = []
        self.targets.remove()
        self._clear()

    def _clear(self) -> None:
        self._passed = False
        self.loss: Tensor | None = None
        self.spent = 0.0
        self._features: torch.Size | None = None  # shape of the projector's input, without the batch
        self._autocast: dict[str, Any] = {}
        self._left: Tensor | None = None  # largest gradient left in the projector by earlier steps
        self._begin()

    def _begin(self) -> None:
        """Begin a new batch, or with gradient accumulation a new part of it."""
        self._views: list[ViewTensors] = []
        self._loose: list[Tensor] = []  # predictions from other inputs than z, such as normalised z
        self._into: ViewTensors | None = None
        self.images: list[Tensor] = []
        self._backward = False
        self._training = False

    def _trains(self) -> bool:
        """Whether this may be a training pass. In evaluation mode: only if no pass was in training mode."""
        return self.projector.training or (torch.is_grad_enabled() and not self._training)

    def _reads(self) -> bool:
        return bool(self._hooks) and self._trains() and self._due()

    def _starts(self) -> None:
        """Before the first pass of a batch, forget the last batch and any evaluation in between."""
        if self._backward or self.projector.training > self._training:
            self._begin()
            self._training = self.projector.training

    def _projected(self, module: nn.Module, inputs: tuple[Any, ...], output: Any) -> None:
        if not (self._trains() and isinstance(output, Tensor)):
            return
        self._passed = True
        if not self._reads():
            return
        self._starts()
        view = ViewTensors(output)
        view.follow("whole", output, self._arrives)
        self._views.append(view)
        self._features = inputs[0].shape[1:] if inputs and isinstance(inputs[0], Tensor) else None

    def _entered(self, module: nn.Module, inputs: tuple[Any, ...]) -> tuple[Any, ...] | None:
        """Replace the predictor's input z by an alias."""
        self._into = None
        if not (self._reads() and inputs):
            return None
        self._into = next((view for view in self._views if view.z is inputs[0]), None)
        if self._into is None or not inputs[0].requires_grad:
            return None
        return (self._into.enter(), *inputs[1:])

    def _arrives(self) -> None:
        """When a gradient reaches z, look for old gradients in the projector: this step's come later."""
        self._backward = True
        if self._left is None:
            old = [w.grad.detach().abs().max() for w in self.projector.parameters() if w.grad is not None]
            self._left = torch.stack([x.float() for x in old]).max() if old else torch.zeros(())

    def _predicted(self, module: nn.Module, inputs: tuple[Any, ...], output: Any) -> None:
        if not (self._reads() and isinstance(output, Tensor)):
            return
        if self._into is None:
            self._loose.append(output)
        else:
            self._into.p = output
            self._into.follow("p", output)

    def _seen(self, module: nn.Module, inputs: tuple[Any, ...]) -> None:
        if self._reads() and len(inputs) == 1 and isinstance(inputs[0], Tensor):
            self._starts()
            self.images.append(inputs[0].detach()[:EVALUATED])
            kind = inputs[0].device.type
            self._autocast = {
                "device_type": kind,
                "enabled": torch.is_autocast_enabled(kind),
                "dtype": torch.get_autocast_dtype(kind),
            }

    def _returned(self, module: nn.Module, inputs: tuple[Any, ...], output: Any) -> None:
        """Record the loss if the model returns one and the backward pass starts from it."""
        loss = loss_of(output) if self._hooks and self._due() else None
        if loss is not None and loss.requires_grad:
            own = loss.detach()
            loss.register_hook(lambda _: setattr(self, "loss", own))

    def _steps(self, optimizer: torch.optim.Optimizer, args: Any, kwargs: Any) -> None:
        began = time.perf_counter()
        self.targets.before_step(optimizer, read=self._due())  # a closure runs the model later
        self.spent += time.perf_counter() - began

    def _stepped(self, optimizer: torch.optim.Optimizer, args: Any, kwargs: Any) -> None:
        """Report a step of an optimiser of this model. A closure has run by then.

        Steps without a forward pass before them are not reported: they occur if a model has two optimisers,
        or one inside another. Steps that a GradScaler skips do not call this hook.
        """
        if not any(id(w) in self._weights for group in optimizer.param_groups for w in group["params"]):
            return
        self.targets.optimizers.add(optimizer)
        if self._passed:
            self._tell(self, optimizer)
            self._clear()

    def nodes(self) -> dict[str, tuple[Tensor | None, Tensor | None]]:
        """Return z and p of the first two online views; with gradient accumulation, of the last part."""
        first, second = self._pair()
        p = [view.p for view in (first, second) if view is not None and view.p is not None]
        p = (p or self._loose)[:2]
        if len(p) == 2 and p[0].shape != p[1].shape:
            p = p[:1]
        return {
            "z": (first.z, None if second is None else second.z),
            "p": (p[0] if p else None, p[1] if len(p) == 2 else None),
            "t": (None, None),
        }

    def _pair(self) -> tuple[ViewTensors, ViewTensors | None]:
        """Return the first two views of one shape. Views without gradients may be targets and come last."""
        views = [view for view in self._views if view.z.requires_grad] or self._views
        first, *others = views
        return first, next((view for view in others if view.z.shape == first.z.shape), None)

    def facts(self) -> dict[str, Any]:
        """Return the facts about the method that are known so far, for `examine`."""
        known: dict[str, Any] = {"optimizer": self.targets.rates()}
        # A stop-gradient is assumed here. Leaks are measured at every step and have their own verdict.
        return known if self.predictor is None else known | {"predictor": "named", "stops_gradient": True}

    def signs(self, moved: Sequence[float]) -> dict[str, float]:
        """Return signs of errors, 1.0 if present on any rank, and the mean `ViewTensors.pull` of the loss."""
        first, second = self._pair()
        pulls = [] if second is None else [first.pull(second), second.pull(first)]
        known = [pull for pull in pulls if pull is not None]
        found = {
            "target_gradient": self._leaks(moved),
            "evaluation_mode": not self._training,
            "old_gradient": None if self._left is None else not bool(self._left == 0),
        }
        signs = {name: of_ranks(None if so is None else float(so)) for name, so in found.items()}
        pull = of_ranks(sum(known) / len(known) if known else None)
        means = {"pull": fmean(pull)} if pull else {}
        return {name: max(own) for name, own in signs.items() if own} | means

    def predictor_updates(self) -> int | None:
        """Return how often ``after_step`` has run on a predictor such as DirectPred; None for other kinds."""
        moments = getattr(self.predictor, "moments", None)
        return getattr(moments, "steps", None)

    def _leaks(self, moved: Sequence[float]) -> bool | None:
        """Whether a gradient reaches z around the predictor, or reaches a slow copy; None if not known."""
        predicted = not self._loose and any("p" in view.gradients for view in self._views)
        shares = [share for view in self._views if (share := view.around(predicted)) is not None]
        # the two gradients are sums of a few terms in different order
        rounding = 4 * max(torch.finfo(view.z.dtype).eps for view in self._views)
        slow = self.targets.leaks(moved)
        return slow if not shares else bool(slow) or max(shares) > max(AROUND, rounding)

    @torch.no_grad()
    def evaluated(self) -> Tensor | None:
        """Compute z of the last images in evaluation mode.

        None without an encoder or images, or if the projector's input is not the encoder's flattened output.
        """
        if self.encoder is None or not self.images:
            return None
        with (
            torch.autocast(**self._autocast, cache_enabled=False),
            torch.compiler.set_stance("force_eager"),
            mode(self.encoder, training=False),
            mode(self.projector, training=False),
        ):
            h = self.encoder(self.images[-1])
            if not isinstance(h, Tensor) or h.flatten(1).shape[1:] != self._features:
                return None
            z = self.projector(h.flatten(1))
        return z if isinstance(z, Tensor) else None


def loss_of(output: Any) -> Tensor | None:
    """Return a model's scalar loss: its output, the output's ``loss``, or the first item of a tuple."""
    if isinstance(output, Mapping):
        output = output.get("loss")
    elif hasattr(output, "loss"):
        output = output.loss
    elif isinstance(output, tuple) and output:
        output = output[0]
    return output if isinstance(output, Tensor) and output.ndim == 0 else None
