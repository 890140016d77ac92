"""A user's own distance."""

from typing import Any, ClassVar

from pydantic import Field
from torch import Tensor

from stopgrad._utils.own import Own
from stopgrad.methods.distances.distance import Distance, DistanceModule
from stopgrad.methods.own import OwnCode
from stopgrad.methods.precision import at_least_float32


class OwnDistance(Own, Distance):
    """Your own function or module from queries and keys (B, D) to a number. Its options are settings."""

    model_config = Own.model_config

    role: ClassVar[str] = "distance"
    built_with: ClassVar[tuple[str, ...]] = ("dim",)
    positional: ClassVar[int] = 2
    of_batch: ClassVar[bool] = True  # it may be
    normalises: ClassVar[bool] = False
    built: Any = Field(None, exclude=True, repr=False)

    def __call__(self, query: Tensor, key: Tensor) -> Tensor:
        own: OwnCode = self.built or OwnCode(self, dim=query.shape[-1])
        return own.loss(at_least_float32(query), at_least_float32(key))

    def build(self, dim: int) -> "OwnDistanceModule":
        return OwnDistanceModule(self, dim)

    def formula(self) -> str:
        return f"d(q, k) = {self} of q and k"


class OwnDistanceModule(DistanceModule):
    """Holds the weights of the user's distance."""

    def __init__(self, settings: OwnDistance, dim: int) -> None:
        super().__init__()
        self.own = OwnCode(settings, dim=dim)

    @property
    def current(self) -> Distance:
        distance = self.own.settings.model_copy(update={"built": self.own})
        assert isinstance(distance, Distance)
        return distance
