"""The modules by which an encoder learns the features of a teacher, a network that never changes.

Shapes are as in `stopgrad.methods.target_modules`.
"""

from collections.abc import Sequence
from typing import Self

import torch
from torch import Tensor, nn

from stopgrad.methods.distances.pairwise import cosine
from stopgrad.methods.target_modules import TargetModule, known_indices

FAINT = 1e-3
"""Lower bound of a teacher feature's standard deviation, as a fraction of the mean over all features."""


class TeacherTarget(TargetModule):
    """The standardised features of a network that never changes; see `Teacher`.

    Until `remember` is called, the teacher processes every view.

    Args:
        network: the teacher, which maps images (B, C, S, S) to features (B, D). It is frozen, and stays in
            evaluation mode.
        dim: D.

    Examples:
        >>> target = TeacherTarget(nn.Flatten(), dim=2)
        >>> features = torch.tensor([[0.0, 5.0], [2.0, 5.0], [4.0, 5.0]])
        >>> target.standardise(features)
        >>> target.remember(features)
        >>> x = torch.zeros(2, 1, 1, 2)
        >>> target.join([target.branch(x, x)], torch.tensor([2, 1]))[0]
        tensor([[1., 0.],
                [0., 0.]])
    """

    mean: Tensor
    std: Tensor
    rows: Tensor | None

    def __init__(self, network: nn.Module, dim: int):
        super().__init__()
        self.network = network.requires_grad_(False).eval()
        self.register_buffer("mean", torch.zeros(dim))
        self.register_buffer("std", torch.ones(dim))
        self.register_buffer("rows", None, persistent=False)

    @property
    def needs_projections(self) -> bool:
        """False."""
        return False

    def train(self, mode: bool = True) -> Self:
        """Set the mode of this module, but keep the teacher in evaluation mode."""
        super().train(mode)
        self.network.eval()
        return self

    @torch.no_grad()
    def standardise(self, features: Tensor) -> None:
        """Compute m and s from the teacher's features (N, D) of N images.

        s is at least `FAINT` times its mean over the features, so that nearly constant features stay small.
        """
        std, mean = torch.std_mean(features, dim=0)
        self.mean.copy_(mean)
        self.std.copy_(std.clamp(min=FAINT * float(std.mean()) or 1.0))  # 1 if all images are equal

    @torch.no_grad()
    def remember(self, features: Tensor) -> None:
        """Store the teacher's features of the training images, as the targets of all their views.

        Args:
            features: of all training images, (M, D). Stored in half precision, and not in checkpoints.
        """
        self.rows = self.standardised(features).half().to(self.mean.device)

    def remembered(self, indices: Tensor) -> Tensor | None:
        """Return the stored features (N, D) of the training images ``indices`` (N,); None if none are stored.

        They are those given to `remember`, with the rounding errors of half precision.
        """
        return (
            None if self.rows is None else self.rows[known_indices(indices, self.rows)] * self.std + self.mean
        )

    def standardised(self, features: Tensor) -> Tensor:
        """Return the teacher's features (N, D) standardised, which are the targets."""
        return (features - self.mean.to(features.device)) / self.std.to(features.device)

    @torch.no_grad()
    def branch(self, x: Tensor, z: Tensor) -> Tensor:
        """Return the standardised features (B, D) of one view, or ``z`` if features are stored."""
        return z if self.rows is not None else self.standardised(self.network(x))

    def join(
        self, t: Sequence[Tensor], indices: Tensor | None, z: Sequence[Tensor] = ()
    ) -> tuple[Tensor, ...]:
        """Return the stored features of the images for all views, or ``t`` if none are stored.

        Raises:
            ValueError: if features are stored and ``indices`` is None.
        """
        if self.rows is None:
            return tuple(t)
        return (self.rows[known_indices(indices, self.rows)].to(self.mean.dtype),) * len(t)


class TeacherLoss(nn.Module):
    """The loss of the encoder's own vectors against the features of a teacher; see `ExtraTeacher`.

    Args:
        target: gives the teacher's features.
        projector: maps the encoder's vectors (B, Dh) to the teacher's features.
        alone: fraction of the run in which no other loss reaches the encoder, in [0, 1).
        strength: factor of the loss after that.

    Examples:
        >>> loss = TeacherLoss(TeacherTarget(nn.Flatten(), dim=2), nn.Identity(), alone=0.5)
        >>> h = torch.tensor([[1.0, 0.0]], requires_grad=True)
        >>> for progress in (0.4, 0.5):
        ...     loss.after_step(progress)
        ...     print(torch.autograd.grad(loss.gate(h).sum(), h)[0].tolist())
        [[0.0, 0.0]]
        [[1.0, 1.0]]
    """

    opened: Tensor

    def __init__(
        self, target: TeacherTarget, projector: nn.Module, alone: float, strength: float = 1.0
    ) -> None:
        super().__init__()
        self.target, self.projector, self.alone, self.strength = target, projector, alone, strength
        self.register_buffer("opened", torch.tensor(float(alone == 0)))

    def gate(self, h: Tensor) -> Tensor:
        """Return ``h``. Gradients flow through it only when the teacher's time alone is over."""
        fixed = h.detach()
        return fixed + self.opened * (h - fixed)

    def forward(self, h: Sequence[Tensor], t: Sequence[Tensor], indices: Tensor | None) -> Tensor:
        """Return the mean over the views of the negative cosine similarity, later times ``strength``.

        Args:
            h: the encoder's vectors, (B, Dh) for each view.
            t: the outputs of ``target.branch``, one for each view.
            indices: indices of the images in the training part, int64 (B,), or None.
        """
        pairs = zip(h, self.target.join(t, indices), strict=True)
        factor = 1 + self.opened * (self.strength - 1)
        return factor * torch.stack([cosine(self.projector(hv), tv) for hv, tv in pairs]).mean()

    def after_step(self, progress: float) -> None:
        """Open the gate once the fraction ``progress`` of the run is large enough."""
        self.opened.fill_(progress >= self.alone)
