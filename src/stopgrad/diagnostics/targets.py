"""Which weights of a model move, and which must follow others: slow copies, such as an EMA target.

A weight is a slow copy if it resembles a weight that the optimiser trains, but is not trained itself: it has
no gradient, no optimiser holds it, or something other than its optimiser moves it. A module that is built
like the projector and is not trained is a slow copy too, whatever its weights.

Legend: W matrices, with about `SAMPLED` numbers sampled from each; F sampled numbers of all of them.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any
from weakref import WeakSet

import torch
from torch import Tensor, nn
from torch.optim import Optimizer
from torch.utils.hooks import RemovableHandle

from stopgrad.diagnostics.hooks import Hook

SAMPLED = 64
# Least correlation of a weight with its copy, and how many numbers make it impossible by chance
ALIKE, ENOUGH = 0.9, 32
# If a weight moves by more than this share of its size, its moving average must move too, despite rounding:
# at tau = 0.9999, a movement of 1e-3 changes the average by 1e-7, the last digit of float32
FAR = 1e-3

Pair = tuple[int, int]
"""Indices of a weight and of the copy that must follow it."""


class Matrices:
    """The weight matrices of networks, in order.

    Vectors such as biases are left out: they start equal in all networks, so they do not reveal a copy.

    Attributes:
        weights: the W matrices; all weights if there is no matrix.
    """

    def __init__(self, weights: Iterable[Tensor]) -> None:
        given = list({id(w): w for w in weights}.values())
        self.weights = [w for w in given if w.ndim > 1] or given
        self._places = {id(w): place for place, w in enumerate(self.weights)}

    def places(self, weights: Iterable[Tensor]) -> list[int]:
        """Return the indices of these weights; weights that are not in the list are skipped."""
        return [self._places[id(w)] for w in weights if id(w) in self._places]

    @torch.no_grad()
    def sample(self) -> Tensor:
        """Return evenly spaced numbers of each matrix, as a copy in float32 on the CPU. (F,)"""
        # an odd stride does not stay in one column
        parts = [w.detach().flatten()[:: w.numel() // SAMPLED | 1].float() for w in self.weights]
        return torch.cat([part.to(parts[0].device) for part in parts]).cpu() if parts else torch.zeros(0)

    def each(self, sample: Tensor) -> list[Tensor]:
        """Split a sample by matrix."""
        return list(sample.split([len(range(0, w.numel(), w.numel() // SAMPLED | 1)) for w in self.weights]))

    def moved(self, before: Tensor, now: Tensor) -> list[float]:
        """Return how far each matrix has moved between two samples, relative to its norm. (W,)"""
        pairs = zip(self.each(before), self.each(now), strict=True)
        return [float((b - a).norm() / a.norm().clamp(min=1e-30)) for a, b in pairs]

    def copies(self, sample: Tensor) -> list[Pair]:
        """Return all pairs of matrices with the same shape and similar numbers, in order."""
        alike: dict[torch.Size, list[int]] = {}
        for place, weight in enumerate(self.weights):
            if weight.ndim > 1 and weight.numel() >= ENOUGH:
                alike.setdefault(weight.shape, []).append(place)
        parts, found = self.each(sample), []
        for places in alike.values():
            rows = torch.stack([parts[place] for place in places])
            rows = nn.functional.normalize(rows - rows.mean(dim=1, keepdim=True), dim=1)
            near = torch.nonzero((rows @ rows.T).triu(1) > ALIKE).tolist()
            found += [(places[i], places[j]) for i, j in near]
        return found


def following(pairs: Sequence[Pair], moved: Sequence[float]) -> dict[str, float]:
    """Return how far the slowest copy has moved, and how far the weight that it must follow.

    Empty until such a weight has moved so far that its copy must have moved too.
    """
    known = [(moved[slow], moved[online]) for online, slow in pairs if moved[online] > FAR]
    if not known:
        return {}
    target, online = min(known)
    return {"online_moved": online, "target_moved": target}


def of_parts(parts: Mapping[str, Sequence[int]], moved: Sequence[float]) -> dict[str, float]:
    """Return, as ``moved_NAME``, how far the matrix that moved most in each part has moved."""
    return {
        f"moved_{name}": max(moved[place] for place in places) for name, places in parts.items() if places
    }


class Targets:
    """The weights of a model, and which of them must follow others.

    Args:
        roles: parts of the model by role; "projector" is required.
        named: the slow copies. An empty sequence: there are none. None: find them.

    Attributes:
        matrices: the weight matrices of the model and of the named copies.
        parts: the trained parts by name: those in ``roles``, and the rest of the model.
        optimizers: those that have made a step so far.
    """

    def __init__(
        self, model: nn.Module, roles: Mapping[str, nn.Module], named: Sequence[nn.Module] | None
    ) -> None:
        self._model, self._projector = model, roles["projector"]
        self._finds = named is None
        self.named = [w for module in named or () for w in module.parameters()]
        self.matrices = Matrices([*model.parameters(), *self.named])
        self.parts = dict(_beside(model, [*roles.values(), *(named or ())])) | dict(roles)
        self.optimizers: WeakSet[Optimizer] = WeakSet()
        self._alike: list[Pair] | None = None  # weights and their copies, or the other way round
        self._built: list[Pair] = []  # the same for the projector and modules like it
        self._ran: set[int] = set()
        self._left: tuple[Optimizer, Tensor] | None = None
        self._before: Tensor | None = None  # the weights before the coming step
        self._largest: float | None = None
        self._elsewhere: set[int] = set()  # moved by something other than their optimiser
        self._hooks: list[RemovableHandle] = []

    def remove(self) -> None:
        """Remove the hooks."""
        for hook in self._hooks:
            hook.remove()
        self._hooks = []

    def look(self, sample: Tensor, optimizer: Optimizer) -> None:
        """Find the copies after the first step that is read; later calls only remove the hooks."""
        if self._alike is not None:
            self.remove()
            return
        self._alike = self.matrices.copies(sample)
        if self._finds:
            self._built = self._like_projector()
            self._left = (optimizer, sample)
            self._watch({place for pair in (*self._alike, *self._built) for place in pair})

    def before_step(self, optimizer: Optimizer, read: bool) -> None:
        """Sample the weights before a step that is read; once, also find those moved since the last step."""
        again = self._left is not None and self._left[0] is optimizer
        if not (again or read):
            return
        self._before = self.matrices.sample()
        if again and self._left is not None:
            moved = self.matrices.moved(self._left[1], self._before)
            self._elsewhere, self._left = {place for place, far in enumerate(moved) if far > 0}, None

    def largest_step(self, sample: Tensor, optimizer: Optimizer) -> float | None:
        """Return the largest step read so far, relative to the norm of the weights that it moved."""
        held = [w for group in optimizer.param_groups for w in group["params"] if w.grad is not None]
        places = self.matrices.places(held)
        if self._before is not None and places:
            before, now = self.matrices.each(self._before), self.matrices.each(sample)
            old, new = (torch.cat([parts[place] for place in places]) for parts in (before, now))
            step = float((new - old).norm() / old.norm().clamp(min=1e-30))
            self._largest = max(self._largest or 0.0, step)  # max ignores a step that is NaN
        self._before = None
        return self._largest

    def pairs(self, moved: Sequence[float]) -> list[Pair]:
        """Return pairs of a weight and the slow copy that must follow it."""
        alike = [*(self._alike or ()), *((b, a) for a, b in self._alike or ())]
        if not self._finds:
            slow = set(self.matrices.places(self.named))
            found = [(online, copy) for online, copy in alike if copy in slow and online not in slow]
            # a slow weight that resembles no other one is compared with the weight that moved most
            most = max(set(range(len(moved))) - slow, key=lambda place: moved[place], default=None)
            alone = slow - {copy for _, copy in found}
            return found + ([] if most is None else [(most, copy) for copy in alone])
        trained = self._trained()
        return [
            (online, copy)
            for online, copy in (*alike, *self._built)
            if online in trained and copy not in trained and {online, copy} <= self._ran
        ]

    def leaks(self, moved: Sequence[float]) -> bool | None:
        """Whether the optimiser trains a slow copy; None if there is no slow copy."""
        slow = {copy for _, copy in self.pairs(moved)}
        if not slow:
            return None
        held = self._held()
        weights = [self.matrices.weights[place] for place in slow]
        return any(id(w) in held and w.grad is not None and bool(w.grad.any()) for w in weights)

    def movement(self, moved: Sequence[float]) -> dict[str, float]:
        """Return how far the slow copies and the trainable parts have moved."""
        trainable = {
            name: self.matrices.places(w for w in part.parameters() if w.requires_grad)
            for name, part in self.parts.items()
        }
        return following(self.pairs(moved), moved) | of_parts(trainable, moved)

    def rates(self) -> dict[str, Any]:
        """Return name, learning rate and weight decay of the projector's optimiser; {} if it has none."""
        own = {id(w) for w in self._projector.parameters()}
        for optimizer in self.optimizers:
            for group in optimizer.param_groups:
                if any(id(w) in own for w in group["params"]):
                    decay = float(group.get("weight_decay") or 0.0)
                    lr = max(group["lr"], group.get("initial_lr", 0.0))  # a schedule may have lowered it
                    return {"name": type(optimizer).__name__, "lr": float(lr), "weight_decay": decay}
        return {}

    def _held(self) -> set[int]:
        return {id(w) for own in self.optimizers for group in own.param_groups for w in group["params"]}

    def _trained(self) -> set[int]:
        held = self._held()
        return {
            place
            for place, w in enumerate(self.matrices.weights)
            if w.grad is not None and id(w) in held and place not in self._elsewhere
        }

    def _like_projector(self) -> list[Pair]:
        """Pair the projector's matrices with those of modules with the same shapes and their own weights."""
        own = list(self._projector.parameters())
        found: list[Pair] = []
        for module in self._model.modules():
            other = list(module.parameters())
            if own and [w.shape for w in own] == [w.shape for w in other] and _apart(own, other):
                # a module that was added after the monitor was attached has no places
                found += zip(self.matrices.places(own), self.matrices.places(other), strict=False)
        return found

    def _watch(self, places: Iterable[int]) -> None:
        """Record which of these weights the forward passes use: a copy may be kept for another purpose."""
        ids = {id(self.matrices.weights[place]): place for place in places}
        for module in self._model.modules():
            own = {ids[id(w)] for w in module.parameters(recurse=False) if id(w) in ids}
            if own:
                self._hooks.append(module.register_forward_hook(Hook(partial(self._runs, own))))

    def _runs(self, places: set[int], module: nn.Module, inputs: Any, output: Any) -> None:
        self._ran |= places


def _apart(one: Iterable[nn.Parameter], other: Iterable[nn.Parameter]) -> bool:
    return not {id(w) for w in one} & {id(w) for w in other}


def _beside(model: nn.Module, known: Sequence[nn.Module]) -> Iterable[tuple[str, nn.Module]]:
    """Yield the largest submodules with trainable weights that share no weights with the known modules."""
    taken = [w for module in known for w in module.parameters()]
    for name, child in model.named_children():
        own = [w for w in child.parameters() if w.requires_grad]
        if own and _apart(own, taken):
            yield name, child
        elif own:
            yield from ((f"{name}.{inner}", part) for inner, part in _beside(child, known))
