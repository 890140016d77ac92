"""A user's own predictor."""

from collections.abc import Sequence
from functools import partial
from typing import ClassVar

from torch import Tensor

from stopgrad._utils.own import Own, asked_for
from stopgrad.methods.own import OwnCode
from stopgrad.methods.predictors.predictor import Predictor, PredictorOptions


class OwnPredictor(Own, PredictorOptions):
    """Your own module or function from projections (B, D) to predictions (B, D). Its options are settings.

    With a mask it may ask for ``positions`` (B, T). It then gets the tokens (B, K, D) at the positions
    ``context`` (B, K), and returns the tokens (B, T, D). Its class may ask for the number of ``patches``.
    """

    model_config = Own.model_config

    role: ClassVar[str] = "predictor"
    built_with: ClassVar[tuple[str, ...]] = ("dim", "patches")
    called_with: ClassVar[tuple[str, ...]] = ("context", "positions")
    positional: ClassVar[int] = 1

    def build(self, dim: int) -> "OwnPredictorModule":
        return OwnPredictorModule(OwnCode(self, dim=dim))

    def build_for_grid(self, dim: int, grid: int) -> "OwnPredictorModule":
        return OwnPredictorModule(OwnCode(self, dim=dim, patches=grid * grid))

    @property
    def takes_positions(self) -> bool:
        code = self.passed.func if isinstance(self.passed, partial) else self.passed
        if isinstance(code, type):
            code = getattr(code, "forward", code.__call__)
        return code is not None and bool(asked_for(code, dict.fromkeys(self.called_with)))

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
        return z if self.own.asked else self.own.vectors(z, z)  # pooled vectors have no positions

    def at_positions(self, z: Tensor, context: Tensor, hidden: Tensor) -> Tensor:
        each, context = (x.repeat_interleave(hidden.shape[1], dim=0) for x in (z, context))
        like = z.new_empty(()).expand(len(each), hidden.shape[2], z.shape[2])
        p = self.own.vectors(like, each, context=context, positions=hidden.flatten(0, 1))
        return p.reshape(len(z), -1, z.shape[2])

    def join(self, z: Sequence[Tensor], p: Sequence[Tensor]) -> tuple[Tensor, ...]:
        return self.own.code.join(z, p) if isinstance(self.own.code, Predictor) else tuple(p)
