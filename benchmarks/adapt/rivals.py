"""What users would do without stopgrad: run a frozen network, or train it further with lightly."""

import copy
import time
from collections.abc import Callable
from itertools import chain, repeat
from pathlib import Path

import timm
import torch
from PIL import Image
from torch import Tensor, nn

from benchmarks.adapt.sets import Vectors, files_of

RESNET, DINO = "timm/resnet18.a1_in1k", "facebook/dinov2-small"


@torch.no_grad()
def embedded(folder: Path, encode: Callable[[list[Image.Image]], Tensor]) -> Vectors:
    found = []
    for part in ("train", "test"):
        files, labels = files_of(folder, part)
        batches = ([Image.open(f).convert("RGB") for f in files[i : i + 4]] for i in range(0, len(files), 4))
        found += [torch.cat([encode(batch).clone() for batch in batches]), labels]
    return Vectors(*found)


def frozen_dino(folder: Path) -> Vectors:
    from transformers import AutoImageProcessor, AutoModel

    network, prepare = AutoModel.from_pretrained(DINO).eval(), AutoImageProcessor.from_pretrained(DINO)
    return embedded(folder, lambda images: network(**prepare(images, return_tensors="pt")).pooler_output)


def frozen_resnet(folder: Path) -> Vectors:
    return _of_resnet(folder, _resnet(), 224)


def lightly_byol(folder: Path, seconds: float, size: int = 128) -> Vectors:
    """Train the pretrained ResNet with lightly's parts of BYOL. All of the time goes into training steps."""
    from lightly.data import LightlyDataset
    from lightly.loss import NegativeCosineSimilarity
    from lightly.models.modules import BYOLPredictionHead, BYOLProjectionHead
    from lightly.models.utils import update_momentum
    from lightly.transforms import BYOLTransform, BYOLView1Transform, BYOLView2Transform

    torch.manual_seed(0)
    network, predictor = _resnet(), BYOLPredictionHead(256, 1024, 256)
    online = nn.Sequential(network, BYOLProjectionHead(512, 1024, 256)).train()
    target, loss = copy.deepcopy(online).requires_grad_(False), NegativeCosineSimilarity()
    heads = {"params": [*online[1].parameters(), *predictor.parameters()], "lr": 1e-3}
    optimizer = torch.optim.AdamW([{"params": network.parameters()}, heads], lr=1e-4)
    views = BYOLTransform(BYOLView1Transform(size, min_scale=0.35), BYOLView2Transform(size, min_scale=0.35))
    images = LightlyDataset(str(folder / "train"), transform=views)
    loader = torch.utils.data.DataLoader(images, batch_size=32, shuffle=True, drop_last=True)
    end = time.monotonic() + seconds
    for (first, second), *_ in chain.from_iterable(repeat(loader)):
        if time.monotonic() > end:
            break
        update_momentum(online, target, m=0.99)
        optimizer.zero_grad()
        for one, other in ((first, second), (second, first)):
            (loss(predictor(online(one)), target(other)) / 2).backward()
        optimizer.step()
    return _of_resnet(folder, network, size)


def _resnet() -> nn.Module:
    network = timm.create_model(f"hf-hub:{RESNET}", pretrained=True, num_classes=0)
    return network.to(memory_format=torch.channels_last)


def _of_resnet(folder: Path, network: nn.Module, size: int) -> Vectors:
    config = timm.data.resolve_model_data_config(network.eval())
    prepare = timm.data.create_transform(**config | {"input_size": (3, size, size)})
    return embedded(folder, lambda images: network(torch.stack([prepare(image) for image in images])))
