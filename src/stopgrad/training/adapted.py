"""The learner of a run of `stopgrad adapt`. `stopgrad.adaptation` makes such runs."""

from collections.abc import Sequence

from torch import Tensor, nn

from stopgrad.method import Branch, Learner, Nodes
from stopgrad.networks.encoders import Encoder


class SolvedLearner(Learner):
    """An encoder that is not trained by gradients: h, z and p are all its vectors."""

    def __init__(self, encoder: Encoder) -> None:
        super().__init__()
        self.encoder, self.projector, self.predictor = encoder, nn.Identity(), nn.Identity()

    def branch(self, x: Tensor) -> Branch:
        """Compute the encoder's vectors, which are used for all nodes."""
        return Branch(*[self.encoder(x)] * len(Branch._fields))

    def join(
        self, branches: Sequence[Branch], labels: Tensor | None = None, indices: Tensor | None = None
    ) -> Nodes:
        """Compute the mean squared difference of two views' vectors."""
        h = tuple(branch.h for branch in branches)
        return Nodes(nn.functional.mse_loss(h[0], h[1]), h, h, h, h, indices)
