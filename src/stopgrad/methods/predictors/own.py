"""A user's own predictor."""

from collections.abc import Sequence
from typing import ClassVar

from torch import Tensor

from stopgrad._utils.own import Own
from stopgrad.methods.own import OwnCode
from stopgrad.methods.predictors.predictor import Predictor, PredictorOptions


class OwnPredictor(Own, PredictorOptions):
    """Your own module or function from projections (B, D) to predictions (B, D). Its options are settings."""

    model_config = Own.model_config

    role: ClassVar[str] = "predictor"
    built_with: ClassVar[tuple[str, ...]] = ("dim",)
    positional: ClassVar[int] = 1

    def build(self, dim: int) -> "OwnPredictorModule":
        return OwnPredictorModule(OwnCode(self, dim=dim))

    def equation(self) -> str:
        return f"p_v = {self} of z_v"


class OwnPredictorModule(Predictor):
    """Runs the user's predictor."""

    def __init__(self, own: OwnCode) -> None:
        super().__init__()
        self.own = own

    @property
    def matrix(self) -> Tensor | None:
        matrix = getattr(self.own.code, "matrix", None)
        return matrix if isinstance(matrix, Tensor) else None

    def forward(self, z: Tensor) -> Tensor:
        return self.own.vectors(z, z)

    def join(self, z: Sequence[Tensor], p: Sequence[Tensor]) -> tuple[Tensor, ...]:
        return self.own.code.join(z, p) if isinstance(self.own.code, Predictor) else tuple(p)
