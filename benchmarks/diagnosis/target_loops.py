"""DINO, I-JEPA and mean shift as people write them, each with a line that can be wrong.

Legend: B images a batch, S side of an image, N patches, D width, K prototypes, Q length of the queue.
"""

import copy
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional

from stopgrad.diagnostics.monitor import Monitor

WIDTH, PROTOTYPES, QUEUE, PATCH = 64, 256, 2048, 8

FAULTS = {
    "dino": {
        "no centring": "few-prototypes",
        "centre added": "few-prototypes",
        "no sharpening": "uniform-teacher",
        "temperature multiplied": "uniform-teacher",
    },
    "ijepa": {
        "pixels divided by 255 again": "position-only",
        "positions 30 times too large": "position-only",
        "tokens averaged too early": "alike-tokens",
        "no residual connections": "alike-tokens",
    },
    "mean-shift": {
        "queue never filled": "same-neighbours",
        "queue of zeros never filled": "same-neighbours",
        "similarities summed over the batch": "same-neighbours",
    },
}
"""What goes wrong in each method, and the verdict that it deserves."""


class Model(nn.Module):
    """An online network and its moving average. ``forward`` returns the loss, and what the monitor gets."""

    def __init__(self, fault: str, online: nn.Module) -> None:
        super().__init__()
        self.fault, self.online, self.slow = fault, online, copy.deepcopy(online).requires_grad_(False)


def _network() -> nn.Sequential:
    layers: list[nn.Module] = []
    for width, wider in ((3, 16), (16, 32), (32, 128)):
        layers += [nn.Conv2d(width, wider, 3, 2, 1, bias=False), nn.BatchNorm2d(wider), nn.ReLU()]
    return nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), _head(128))


def _head(width: int) -> nn.Module:
    return nn.Sequential(nn.Linear(width, 256), nn.BatchNorm1d(256), nn.ReLU(), nn.Linear(256, WIDTH))


class Dino(Model):
    """Two views of one size, with a centred and sharpened teacher."""

    def __init__(self, fault: str) -> None:
        super().__init__(fault, nn.ModuleList([_network(), nn.Linear(WIDTH, PROTOTYPES, bias=False)]))
        self.centre = torch.zeros(PROTOTYPES)

    def forward(self, first: Tensor, second: Tensor) -> tuple[Tensor, dict[str, Any]]:
        """See `Model`."""
        (z, scores), (_, taught) = (self._scores(one, first, second) for one in (self.online, self.slow))
        centre = {"no centring": 0, "centre added": -1}.get(self.fault, 1) * self.centre
        temperature = {"no sharpening": 0.5, "temperature multiplied": 25}.get(self.fault, 0.04)
        wanted = ((taught - centre) / temperature).softmax(dim=1)
        self.centre = self.centre.lerp(taught.mean(dim=0), 0.1)
        loss = functional.cross_entropy(scores.roll(len(first), 0) / 0.1, wanted)
        return loss, {"z1": z[: len(first)], "z2": z[len(first) :], "probabilities": wanted[: len(first)]}

    @staticmethod
    def _scores(network: Any, first: Tensor, second: Tensor) -> tuple[Tensor, Tensor]:
        z = network[0](torch.cat([first, second]))
        return z, functional.normalize(z) @ functional.normalize(network[1].weight).T


class Vit(nn.Module):
    """Two blocks on the patches to keep."""

    def __init__(self, fault: str) -> None:
        super().__init__()
        self.fault, self.patches = fault, nn.Conv2d(3, WIDTH, PATCH, PATCH)
        scale = 30 if fault == "positions 30 times too large" else 1
        self.register_buffer("positions", 0.3 * scale * torch.randn((32 // PATCH) ** 2, WIDTH))
        self.blocks = nn.ModuleList(_block() for _ in range(2))

    def forward(self, images: Tensor, keep: Tensor | slice = slice(None)) -> Tensor:
        """Return the tokens (B, kept, D)."""
        images = images / 255 if self.fault == "pixels divided by 255 again" else images
        x = (self.patches(images).flatten(2).mT + self.positions)[:, keep]
        for block in self.blocks:
            x = block.self_attn(x, x, x)[0] if self.fault == "no residual connections" else block(x)
        x = x.mean(dim=1, keepdim=True).expand_as(x) if self.fault == "tokens averaged too early" else x
        return functional.layer_norm(x, (WIDTH,))


def _block() -> nn.TransformerEncoderLayer:
    return nn.TransformerEncoderLayer(WIDTH, 2, 2 * WIDTH, 0.0, batch_first=True, norm_first=True)


class Jepa(Model):
    """Predicts the tokens of a random half of the patches."""

    def __init__(self, fault: str) -> None:
        super().__init__(fault, Vit(fault))
        self.predictor = nn.Sequential(_block(), nn.Linear(WIDTH, WIDTH))
        self.asked = nn.Parameter(0.3 * torch.randn(len(self.online.positions), WIDTH))

    def forward(self, first: Tensor, _: Tensor) -> tuple[Tensor, dict[str, Any]]:
        """See `Model`."""
        seen, hidden = torch.randperm(len(self.asked)).chunk(2)
        z, tokens = self.online(first, seen), self.slow(first)
        p = self.predictor(torch.cat([z, self.asked[hidden].expand(len(z), -1, -1)], dim=1))[:, len(seen) :]
        return functional.smooth_l1_loss(p, tokens[:, hidden]), {"z1": z.mean(dim=1), "tokens": tokens}


class MeanShift(Model):
    """Pulls a prediction towards five neighbours of the other view's target."""

    def __init__(self, fault: str) -> None:
        super().__init__(fault, _network())
        self.predictor, self.queue = _head(WIDTH), functional.normalize(torch.randn(QUEUE, WIDTH))
        self.queue *= fault != "queue of zeros never filled"

    def forward(self, first: Tensor, second: Tensor) -> tuple[Tensor, dict[str, Any]]:
        """See `Model`."""
        z, t = self.online(first), functional.normalize(self.slow(second))
        if not self.fault.endswith("never filled"):
            self.queue = torch.cat([t, self.queue])[:QUEUE]
        alike = t @ self.queue.T
        if self.fault == "similarities summed over the batch":
            alike = alike.sum(dim=0).expand_as(alike)
        nearest, p = alike.topk(5).indices, self.predictor(z)
        loss = (functional.normalize(p)[:, None] - self.queue[nearest]).square().sum(dim=2).mean()
        return loss, {"z1": z, "p1": p, "neighbours": nearest}


MODELS = {"dino": Dino, "ijepa": Jepa, "mean-shift": MeanShift}


def train(method: str, fault: str, batches: Iterator[tuple[Tensor, Tensor]]) -> Monitor:
    """Train on pairs of normalised views (B, 3, 32, 32), and return the monitor."""
    model, monitor = MODELS[method](fault), Monitor(every=20)
    optimizer = torch.optim.AdamW([weight for weight in model.parameters() if weight.requires_grad], 2e-3)
    for first, second in batches:
        loss, seen = model(first, second)
        monitor.step(**seen, loss=loss, lr=2e-3)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        with torch.no_grad():
            for slow, fast in zip(model.slow.parameters(), model.online.parameters(), strict=True):
                slow.lerp_(fast, 0.02)
    return monitor
