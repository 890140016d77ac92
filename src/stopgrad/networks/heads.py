"""Projectors: the head between encoder features h (B, D) and projections z (B, d)."""

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator
from torch import nn

from stopgrad._utils.frozen import Frozen
from stopgrad.errors import UsageError

Width = Annotated[int, Field(gt=0)]


class ProjectorSettings(Frozen):
    """Settings of a projector.

    The published recipes as values:

    - BYOL and DirectPred on small images: one hidden layer, no final norm (the defaults). DirectPred's
      own code (Tian et al. 2021): ``hidden=(512,), out=128, hidden_affine=False``. BYOL's own code
      (Grill et al. 2020) has ``hidden=(4096,), out=256, bias=False``.
    - SimSiam (Chen & He 2021; Zhang et al. 2022, appendix): ``hidden=(2048, 2048), out=2048,
      final_bn="plain"``.
    - RAFT (Shi et al. 2021), with a final norm against collapse: ``final_bn="affine"``.
    """

    kind: Literal["mlp", "none"] = "mlp"
    """mlp: linear layers with batch normalisation and ReLU between them. none: no projector; the loss
    compares the encoder's own vectors, and out must be their width."""
    hidden: tuple[Width, ...] = (256,)
    """Widths of the hidden layers; an empty list makes a single linear layer."""
    out: Width = 64
    """Width of the vectors that the loss compares."""
    final_bn: Literal["none", "plain", "affine"] = "none"
    """Batch normalisation at the end: none, plain (no learned scale and shift), or affine (with them)."""
    hidden_affine: bool = True
    """Let the hidden batch normalisations learn a scale and a shift."""
    bias: bool = True
    """Give the last layer a bias, if no batch normalisation follows it."""

    @model_validator(mode="after")
    def _has_layers(self) -> Self:
        if self.kind == "none":
            for name in ("hidden", "final_bn", "hidden_affine", "bias"):
                if getattr(self, name) != type(self).model_fields[name].default:
                    raise ValueError(f"{name} has no effect without a projector; set projector.kind=mlp too")
        return self


def build_projector(settings: ProjectorSettings, width: int) -> nn.Module:
    """Build a projector (B, ``width``) -> (B, ``settings.out``) with random weights.

    A Linear directly before a batch norm has no bias, as in SimSiam's code. The code of DirectPred, IsoLoss
    and RAFT keeps this bias, but it has no effect: the norm subtracts it, and its gradient is zero.

    Raises:
        UsageError: without a projector, if the encoder's vectors do not have the width ``settings.out``.
    """
    if settings.kind == "none":
        if width != settings.out:
            raise UsageError(
                f"projector.kind: without a projector, the encoder's vectors need {settings.out} numbers, "
                f"but they have {width}; use --set projector.kind=mlp"
            )
        return nn.Identity()
    layers: list[nn.Module] = []
    for outputs in settings.hidden:
        layers += [
            nn.Linear(width, outputs, bias=False),
            nn.BatchNorm1d(outputs, affine=settings.hidden_affine),
            nn.ReLU(inplace=True),
        ]
        width = outputs
    if settings.final_bn == "none":
        layers.append(nn.Linear(width, settings.out, bias=settings.bias))
    else:
        layers += [
            nn.Linear(width, settings.out, bias=False),
            nn.BatchNorm1d(settings.out, affine=settings.final_bn == "affine"),
        ]
    return nn.Sequential(*layers)
