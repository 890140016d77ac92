"""Stage 2: images per second with ResNet-18, beside lightly's example and a bare compiled loop.

DINO and I-JEPA have a small ViT instead. An image counts once, with all its views. All sides
have the same network, batch and optimiser.
"""

import copy
from collections.abc import Iterator
from functools import partial
from itertools import cycle, islice
from typing import Any

import torch
from PIL import Image
from torch import Tensor, nn
from torch.nn.functional import cosine_similarity
from torch.utils.data import DataLoader, Dataset, RandomSampler

from benchmarks.gpu.bench import METHODS, WITH_ROLES, Bench, Measurement, endless
from benchmarks.harness import processors

RESNET = {"recipe": "cifar", "epochs": 100}
TAU = 0.996


def ours(method: str, mode: str, bench: Bench) -> dict[str, Any]:
    """Time the trainer's own loop, with its views, its online probe and its monitor."""
    trainer = bench.trainer(RESNET | {"method": method, "compile": mode})
    with trainer.step.replaying():
        steps = trainer.steps()
        rate = bench.rate(
            steps, trainer.settings.batch_size, warm_up=45, timed=100 if mode == "none" else 250
        )
        steps.close()
    return {"images_per_second": rate, "compiled": trainer.step.compiled and trainer.step.compiled.mode}


def bare(bench: Bench) -> dict[str, Any]:
    """Time BYOL in a loop of plain PyTorch: compiled with CUDA graphs, on ready-made views."""
    trainer = bench.trainer(RESNET | {"method": "byol", "compile": "none"})
    learner: Any = trainer.state.bare_learner
    online, target, predictor = learner.online, learner.target.network, learner.predictor
    optimizer = torch.optim.SGD([*online.parameters(), *predictor.parameters()], 0.05, 0.9, fused=True)
    slow, fast = list(target.parameters()), list(online.parameters())
    made = [[trainer.step.normalise(view) for view in batch.views] for batch in islice(endless(trainer), 8)]

    @torch.compile(mode="reduce-overhead", dynamic=False, disable=bench.rehearse)
    def loss(first: Tensor, second: Tensor) -> Tensor:
        with torch.no_grad():
            t1, t2 = target(first), target(second)
        p1, p2 = predictor(online(first)), predictor(online(second))
        return -(cosine_similarity(p1, t2) + cosine_similarity(p2, t1)).mean() / 2

    def step(views: list[Tensor]) -> None:
        torch.compiler.cudagraph_mark_step_begin()
        with torch.autocast(bench.device, torch.bfloat16, enabled=not bench.rehearse):
            value = loss(*views)
        value.backward()
        optimizer.step()
        optimizer.zero_grad()
        with torch.no_grad():
            torch._foreach_lerp_(slow, fast, 1 - TAU)

    return {"images_per_second": bench.rate(map(step, cycle(made)), trainer.settings.batch_size)}


class Pictures(Dataset[list[Tensor]]):
    """Images in memory, which are transformed one by one, as in torchvision's CIFAR10."""

    def __init__(self, images: Tensor, transform: Any) -> None:
        self.images, self.transform = images.movedim(1, -1).contiguous().numpy(), transform

    def __len__(self) -> int:
        return len(self.images)

    def __getitem__(self, i: int) -> list[Tensor]:
        return self.transform(Image.fromarray(self.images[i]))


def lightly(is_tuned: bool, bench: Bench) -> dict[str, Any]:
    """Time BYOL from lightly's parts as its example uses them, with all cores as workers.

    ``is_tuned`` adds what the example lacks: bfloat16, channels last, and pinned memory.
    """
    from lightly import transforms
    from lightly.loss import NegativeCosineSimilarity
    from lightly.models import modules, utils

    session = bench.session(RESNET | {"method": "byol"})
    encoder, size = session.learner.encoder, session.settings.batch_size
    layout = torch.channels_last if is_tuned else torch.contiguous_format
    online = nn.Sequential(encoder.body, modules.BYOLProjectionHead(encoder.width, 512, 128))
    online.to(bench.device, memory_format=layout)
    predictor, target = modules.BYOLPredictionHead(128, 512, 128).to(bench.device), copy.deepcopy(online)
    utils.deactivate_requires_grad(target)
    optimizer = torch.optim.SGD([*online.parameters(), *predictor.parameters()], 0.05, 0.9)
    kinds = (transforms.BYOLView1Transform, transforms.BYOLView2Transform)
    views = transforms.BYOLTransform(*(kind(input_size=32, gaussian_blur=0.0) for kind in kinds))
    assert bench.dataset.train.images is not None
    pictures, criterion = Pictures(bench.dataset.train.images, views), NegativeCosineSimilarity()
    workers = 0 if bench.rehearse else processors()
    order = RandomSampler(pictures, num_samples=200 * size)  # no worker waits at the end of an epoch
    loader = DataLoader(
        pictures, size, sampler=order, num_workers=workers, pin_memory=is_tuned and workers > 0
    )

    def steps() -> Iterator[None]:
        for pair in loader:
            utils.update_momentum(online, target, m=TAU)
            x0, x1 = (x.to(bench.device, non_blocking=is_tuned, memory_format=layout) for x in pair)
            with torch.autocast(bench.device, torch.bfloat16, enabled=is_tuned and not bench.rehearse):
                p0, z0, p1, z1 = predictor(online(x0)), target(x0), predictor(online(x1)), target(x1)
                loss = 0.5 * (criterion(p0, z1) + criterion(p1, z0))
            loss.backward()
            optimizer.step()
            yield optimizer.zero_grad()

    # the warm-up uses up the batches that the workers have made in advance
    return {"images_per_second": bench.rate(steps(), size, warm_up=48, timed=96), "workers": workers}


GROUPS = [
    [
        Measurement("speed-byol-none", 15, partial(ours, "byol", "none")),
        *(
            Measurement(f"speed-{method}-{mode}", 20, partial(ours, method, mode), method == "byol")
            for mode in ("cuda-graphs", "reduce-overhead")
            for method in (*METHODS, *WITH_ROLES)
        ),
        Measurement("speed-lightly", 20, partial(lightly, False)),
        Measurement("speed-lightly-tuned", 20, partial(lightly, True)),
        Measurement("speed-bare", 90, bare),
    ]
]
