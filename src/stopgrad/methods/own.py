"""A user's own part in a training step. Its settings are a `stopgrad._utils.own.Own`.

Legend: B the joint batch of all processes, D width of the projection.
"""

from collections import OrderedDict, deque
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from stopgrad._utils.own import Own, asked_for
from stopgrad._utils.ranks import all_gather_with_grad
from stopgrad._utils.source_hash import OF_EVERY_MODULE
from stopgrad.errors import UsageError
from stopgrad.methods.precision import at_least_float32, full_precision

NODES = ("h", "z", "p", "t")
AFTER_STEP = (*NODES, "indices", "progress", "online")
"""The arguments that a part's ``after_step`` may ask for by name."""


class OwnCode(nn.Module):
    """Calls a user's module or function with the arguments that it names, and checks what it returns.

    Args:
        settings: the part.
        offered: what its class may ask for.
    """

    def __init__(self, settings: Own, **offered: Any) -> None:
        super().__init__()
        self.settings, self.code = settings, settings.made(**offered)
        self.asked, self._options = settings.caller(self.code)
        update = getattr(self.code, "after_step", None)
        self._after = None if update is None else list(asked_for(update, dict.fromkeys(AFTER_STEP)))

    def forward(self, *first: Tensor, **offered: Any) -> Any:
        with self.settings.blamed():
            return self.code(*first, **{name: offered[name] for name in self.asked}, **self._options)

    def loss(self, *first: Tensor, **offered: Any) -> Tensor:
        """Return a scalar, computed without autocast. Of one number for each image, it is the mean."""
        some = next(iter((*first, *offered.values())))
        some = some if isinstance(some, Tensor) else some[0]
        with full_precision(some.device):
            loss = self(*first, **offered)
        if not isinstance(loss, Tensor) or loss.shape not in ((), (1,), some.shape[:1]):
            raise self._wrong("a tensor with one number, or with one for each image", loss)
        return at_least_float32(loss).mean()

    def vectors(self, like: Tensor, *first: Tensor, **offered: Any) -> Tensor:
        """Return vectors of the same shape as ``like``."""
        made = self(*first, **offered)
        if not isinstance(made, Tensor) or made.shape != like.shape:
            raise self._wrong(f"a tensor of the projections' shape {tuple(like.shape)}", made)
        return made

    def update(self, offered: Mapping[str, Any]) -> None:
        """Call the ``after_step`` of the user's module, if it has one. Tensors have the joint batch."""
        if self._after is not None:
            arguments = {name: joint(offered[name]) for name in self._after}
            with self.settings.blamed(), torch.no_grad():
                self.code.after_step(**arguments)  # type: ignore[attr-defined]

    def _wrong(self, wanted: str, got: object) -> UsageError:
        found = f"the shape {tuple(got.shape)}" if isinstance(got, Tensor) else type(got).__name__
        return UsageError(f"{self.settings.role}: {self.settings.code} must return {wanted}, got {found}")


def joint(node: Any) -> Any:
    """Return a tensor, or one for each view, with the rows of all processes and in at least float32."""
    if isinstance(node, Tensor):
        return all_gather_with_grad(at_least_float32(node) if node.is_floating_point() else node)
    return tuple(map(joint, node)) if isinstance(node, Sequence) else node


def own_code(learner: nn.Module) -> list[OwnCode]:
    """Return the users' parts in a learner."""
    return [module for module in learner.modules() if isinstance(module, OwnCode)]


def attributes_of(learner: nn.Module) -> dict[str, dict[str, Any]]:
    """Return the numbers and tensors that users' modules keep in plain attributes, by the module's name.

    A ``state_dict`` leaves them out, and a resumed run would silently begin with their first values.
    """
    found = {}
    for name, module in _users_modules(learner).items():
        own = {key: value for key, value in vars(module).items() if key not in OF_EVERY_MODULE}
        found[name] = {key: moved(value, None) for key, value in own.items() if can_be_saved(value)}
    return found


def restore_attributes(
    learner: nn.Module, saved: Mapping[str, Mapping[str, Any]], device: torch.device
) -> None:
    """Set the `attributes_of` a learner again."""
    for name, module in _users_modules(learner).items():
        for key, value in saved.get(name, {}).items():
            first = vars(module).get(key)
            value = moved(value, first.device if isinstance(first, Tensor) else device)
            vars(module)[key] = deque(value, first.maxlen) if isinstance(first, deque) else value


def _users_modules(learner: nn.Module) -> dict[str, nn.Module]:
    parts = [(name, part.code) for name, part in learner.named_modules() if isinstance(part, OwnCode)]
    return {
        inner: module
        for name, code in parts
        if isinstance(code, nn.Module)
        for inner, module in code.named_modules(prefix=name)
        if not type(module).__module__.startswith(("torch.", "stopgrad."))
    }


def can_be_saved(value: object) -> bool:
    """Whether a checkpoint can hold a value, and be opened again without running code."""
    if type(value) in (dict, OrderedDict) and isinstance(value, dict):
        return can_be_saved([*value, *value.values()])
    if isinstance(value, list | tuple | deque):
        return type(value) in (list, tuple, deque) and all(map(can_be_saved, value))
    return value is None or type(value) in (bool, int, float, str, Tensor)


def moved(value: Any, device: torch.device | None) -> Any:
    """Return what `can_be_saved` in new lists and dictionaries, with its tensors on a device."""
    if isinstance(value, dict):
        return {key: moved(inner, device) for key, inner in value.items()}
    if isinstance(value, list | tuple | deque):
        return (tuple if isinstance(value, tuple) else list)(moved(inner, device) for inner in value)
    return value.detach().to(device) if isinstance(value, Tensor) else value
