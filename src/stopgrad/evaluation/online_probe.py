"""A linear classifier that learns beside an encoder, in the trainer or in any other loop.

Legend: B images of a batch, Dh features of an image, K classes.
"""

from collections.abc import Callable, Sequence
from functools import cached_property

import torch
from torch import Tensor, nn

from stopgrad.diagnostics.submodules import mode
from stopgrad.errors import UsageError
from stopgrad.methods.precision import AtLeastFloat32


class OnlineProbe(AtLeastFloat32):
    """A linear classifier of detached features, trained beside the encoder without affecting it.

    Its accuracy is a running estimate of the accuracy of a linear probe. It lags behind the encoder, so
    report a linear probe at the end of the run instead. It has its own ``optimizer``, and moves to the device
    of the features. It stays in float32, and does not learn from features that are not finite.

    Args:
        width: number of features Dh.
        classes: number of classes K.
        lr: learning rate of SGD on the features as they are, as in solo-learn. None: Adam on standardised
            features, which needs no tuning.

    Examples:
        >>> probe, h, labels = OnlineProbe(4, 4), torch.eye(4), torch.arange(4)
        >>> running = [probe.step(h, labels) for _ in range(1200)]
        >>> running[-1], probe.accuracy(h, labels)
        (1.0, 1.0)
    """

    def __init__(self, width: int, classes: int, lr: float | None = None):
        super().__init__()
        self.width, self.lr = width, lr
        first = nn.BatchNorm1d(width, affine=False) if lr is None else nn.Identity()
        self.layers = nn.Sequential(first, nn.Linear(width, classes))
        self.float()  # the default type may be half

    @cached_property
    def optimizer(self) -> torch.optim.Optimizer:
        """The optimiser of the classifier. It is created for the device that the probe is on at first use."""
        if self.lr is not None:
            return torch.optim.SGD(self.parameters(), lr=self.lr, momentum=0.9)
        fused = next(self.parameters()).device.type in ("cpu", "cuda")
        return torch.optim.AdamW(self.parameters(), lr=1e-3, weight_decay=0, fused=fused)

    def forward(self, h: Tensor) -> Tensor:
        """Return class scores (B, K) for features (B, Dh)."""
        return self.layers(h)

    def step(self, h: Tensor | Sequence[Tensor], labels: Tensor) -> float:
        """Learn from a batch, and return the accuracy on it before this step: 0 to 1, or NaN if it has none.

        Args:
            h: the encoder's features (B, Dh), or a list of those of several views.
            labels: classes (B,) from 0 to K - 1, and -1 for images without a label.

        Raises:
            UsageError: if the shapes do not fit.
        """
        views = [h] if isinstance(h, Tensor) else h
        if labels.ndim != 1 or {view.shape for view in views} != {(len(labels), self.width)}:
            raise UsageError(
                f"OnlineProbe.step: needs features (B, {self.width}) and labels (B,), got "
                f"{[tuple(view.shape) for view in views]} and {tuple(labels.shape)}"
            )
        device = views[0].device
        self.to(device).train()
        if not len(labels) or not all(view.isfinite().all() for view in views):  # as in a skipped step
            return float("nan")
        self.layers[0].train(len(views) * len(labels) > 1)  # a single row has no statistics of its own
        with torch.enable_grad(), torch.autocast(device.type, enabled=False):
            scores = train_step(self, self.optimizer, views, labels.to(device, torch.int64))
        return _accuracy(scores, labels.repeat(len(views)))

    @torch.no_grad()
    def accuracy(self, h: Tensor, labels: Tensor) -> float:
        """Return the accuracy on features (B, Dh) without learning. Labels (B,) of -1 are left out."""
        with mode(self, training=False):
            return _accuracy(self(h.to(next(self.parameters()))), labels)


def train_step(
    probe: Callable[[Tensor], Tensor],
    optimizer: torch.optim.Optimizer,
    h: Sequence[Tensor],
    labels: Tensor,
    backward: Callable[[Tensor], object] = Tensor.backward,
) -> Tensor:
    """Train a probe on the features of V views, and return its scores (V B, K) before the step.

    The trainer passes ``probe``, ``optimizer`` and ``backward`` as Fabric wraps them for several processes.
    """
    scores, truth = probe(torch.cat([view.detach().float() for view in h])), labels.repeat(len(h))
    total = nn.functional.cross_entropy(scores, truth, ignore_index=-1, reduction="sum")
    backward(total / len(truth))  # divided by all images, since the batch of a process may have no label
    optimizer.step()
    optimizer.zero_grad(set_to_none=True)
    return scores.detach()


def _accuracy(scores: Tensor, labels: Tensor) -> float:
    labels = labels.cpu()
    return float((scores.argmax(dim=1).cpu() == labels)[labels >= 0].double().mean())
