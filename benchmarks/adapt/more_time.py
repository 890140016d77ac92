"""What else could more time buy? Variants of the head on ResNet-18, judged on held-out training images."""

import copy
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import torch
from torch import Tensor, nn

from benchmarks.adapt.rivals import RESNET
from benchmarks.adapt.sets import Vectors
from stopgrad.adaptation.choice import usual
from stopgrad.adaptation.features import Cache, make_views
from stopgrad.adaptation.head import Head, Pairing, Sample
from stopgrad.adaptation.pipeline import Inputs
from stopgrad.catalog import lookup
from stopgrad.config.adapt import RESIZE, validate_adapt
from stopgrad.evaluation.passes import drawn, read, viewed, whole
from stopgrad.networks.encoders import Encoder, EncoderSettings
from stopgrad.networks.heads import ProjectorSettings
from stopgrad.parts.target import Same
from stopgrad.runs.processes import launch

FITTED, SIZE = 1000, 128


class Residual(nn.Module):
    """The solved vectors, plus a hidden layer on them whose output starts at zero."""

    def __init__(self, width: int) -> None:
        super().__init__()
        self.layers = nn.Sequential(nn.Linear(width, 512), nn.ReLU(), nn.Linear(512, width, bias=False))
        nn.init.zeros_(self.layers[2].weight)

    def forward(self, x: Tensor) -> Tensor:
        """Return the changed vectors."""
        return x + self.layers(x)


def trained(
    network: nn.Module, method: str, views: Callable[[int], list[Tensor]], steps: int, lr: float
) -> nn.Module:
    encoder = Encoder(network, EncoderSettings(batch_norm="fixed"), 3, SIZE, 256)
    learner = lookup(method).method.but(target=Same()).build(encoder, ProjectorSettings(kind="none", out=256))
    optimizer = torch.optim.AdamW([w for w in learner.train().parameters() if w.requires_grad], lr)
    for step in range(steps):
        nodes = learner(views(step))
        optimizer.zero_grad()
        nodes.loss.backward()
        optimizer.step()
        learner.after_step(nodes, step / steps)
    return network.eval().requires_grad_(False)


def variants(folder: Path) -> Iterator[tuple[str, Vectors]]:
    """Yield each variant's vectors of the `FITTED` images, and of the other training images."""
    source = {"weights": f"hf:{RESNET}", "size": SIZE}
    settings = validate_adapt({"data": {"name": str(folder)}, "sources": [source]})
    inputs = Inputs.open(settings, launch(settings))
    inputs.download()
    with TemporaryDirectory() as scratch:
        features, sources, traits = inputs.features(settings, Cache(Path(scratch), inputs.fabric))
    part, rule = inputs.dataset.train, usual(traits.layers, settings)
    rows = drawn(part, len(part))
    own, labels = rows[:FITTED], part.labels[rows]
    plain, views = features.of("train", rows, [0])[:, 0], features.of("train", own, [1, 2, 3])

    def solved(views: Tensor) -> Head:
        reduced = Sample(sources, torch.cat([plain[:FITTED, None], views], 1), own, 0).reduced(rule)
        return reduced.head.then(Pairing(reduced, "both").moments.solve(rule.ridge, rule.power, 256))

    def split(vectors: Tensor) -> Vectors:
        return Vectors(vectors[:FITTED], labels[:FITTED], vectors[FITTED:], labels[FITTED:])

    yield "one view", split(solved(views[:, :1])(plain))
    with patch("stopgrad.adaptation.head.NEIGHBOURS", 0):
        yield "one view, no neighbours", split(solved(views[:, :1])(plain))
    unturned = replace(features, guessed=()).of("train", own, [1]) if features.guessed else views[:, :1]
    yield "one view, `--ignore none`", split(solved(unturned)(plain))
    head = solved(views)
    yield "three views", split(head(plain))
    cached = head(torch.cat([plain[:FITTED, None], views], 1))

    def two_cached(_: int) -> list[Tensor]:
        return list(cached[torch.randperm(FITTED)[:256]][:, torch.randperm(4)[:2]].unbind(1))

    for method in ("isoloss", "directpred"):
        network = trained(Residual(256), method, two_cached, 200, 3e-4)
        yield f"three views, then a hidden layer by {method}", split(network(head(plain)))
    strong = make_views(SIZE, None, features.guessed)[1]

    def two_new(step: int) -> list[Tensor]:
        some = own[torch.randperm(FITTED)[:32]]
        return [viewed(strong, step, view)(read(part, some, SIZE), some) for view in (0, 1)]

    network = head.on(copy.deepcopy(sources))
    for block in (network.sources[0].network.layer3, network.sources[0].network.layer4):
        block.requires_grad_(True)
    network = trained(network, "isoloss", two_new, 32, 1e-5)
    vectors = inputs.passes(network, part, rows, SIZE, whole(SIZE, RESIZE))[:, 0]
    yield "three views, then the last two stages by isoloss", split(vectors)
