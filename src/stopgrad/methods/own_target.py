"""A user's own target."""

from collections.abc import Sequence
from typing import ClassVar

import torch
from torch import Tensor, nn

from stopgrad._utils.own import Own
from stopgrad.errors import UsageError
from stopgrad.methods.own import OwnCode
from stopgrad.methods.target_modules import TargetModule


class OwnTarget(Own):
    """Your own module or function that returns the targets (B, D) of a view. Its options are settings.

    It names what it needs: the view's images x, their projections z, their ``indices`` in the training set,
    or the ``online`` network. It gets no gradient.
    """

    role: ClassVar[str] = "target"
    built_with: ClassVar[tuple[str, ...]] = ("dim", "online", "images")
    called_with: ClassVar[tuple[str, ...]] = ("x", "z", "indices", "online")

    def equation(self) -> str:
        """How t_v is made, in one line."""
        return f"t_v = sg({self} of view v)"

    def build(
        self, online: nn.Module, dim: int, images: int | None = None, teacher: nn.Module | None = None
    ) -> "OwnTargetModule":
        """Return the target module for an online network with projections of width ``dim``."""
        return OwnTargetModule(OwnCode(self, dim=dim, online=online, images=images), online)


class OwnTargetModule(TargetModule):
    """Runs the user's target, once the online network has seen all views."""

    def __init__(self, own: OwnCode, online: nn.Module) -> None:
        super().__init__()
        if not own.asked:
            names = ", ".join(OwnTarget.called_with)
            raise UsageError(f"target: {own.settings.code} must name its arguments {names}")
        self.own, self._offered = own, {"online": online}  # as an attribute, it would be saved twice
        trained = {id(weight) for weight in online.parameters()}
        for weight in own.parameters():
            weight.requires_grad_(weight.requires_grad and id(weight) in trained)

    @property
    def needs_projections(self) -> bool:
        return "z" in self.own.asked

    def branch(self, x: Tensor, z: Tensor) -> Tensor:
        return x

    @torch.no_grad()
    def join(
        self, t: Sequence[Tensor], indices: Tensor | None, z: Sequence[Tensor] = ()
    ) -> tuple[Tensor, ...]:
        views = zip(t, z, strict=True)
        return tuple(
            self.own.vectors(zv, x=x, z=zv.detach(), indices=indices, **self._offered) for x, zv in views
        )
