"""Dropout and stochastic depth over the images of all processes.

All processes have the same random numbers, so they would drop the same rows of their parts of a batch.
"""

from torch import Tensor, nn

from stopgrad.runs.fabric import Fabric


class JointDropout(nn.Module):
    """Draws the mask of a layer for the joint batch, and applies the rows of this process."""

    def __init__(self, layer: nn.Module, rank: int, world: int) -> None:
        super().__init__()
        self.layer, self.rank, self.world = layer, rank, world
        self.p = _rate(layer)  # timm's attention reads it
        self.train(layer.training)

    def forward(self, x: Tensor) -> Tensor:
        """Drop numbers of (B, ...), or for stochastic depth whole rows."""
        if not self.training:
            return x
        row = x.shape[1:] if isinstance(self.layer, nn.Dropout) else (1,) * (x.ndim - 1)
        mask: Tensor = self.layer(x.new_ones(self.world * len(x), *row))
        return x * mask.chunk(self.world)[self.rank]


def join_dropout(module: nn.Module, fabric: Fabric) -> None:
    """Make the layers of dropout and of timm's stochastic depth, as in Swin, act as on the joint batch."""
    if fabric.world_size == 1 or isinstance(module, JointDropout):
        return
    for name, child in module.named_children():
        if _rate(child):
            setattr(module, name, JointDropout(child, fabric.global_rank, fabric.world_size))
        else:
            join_dropout(child, fabric)


def _rate(layer: nn.Module) -> float:
    if isinstance(layer, nn.Dropout):
        return layer.p
    return getattr(layer, "drop_prob", 0.0) if type(layer).__name__ == "DropPath" else 0.0
