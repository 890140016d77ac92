"""How many threads decode, and that batches do not change the views."""

import pytest
import torch

from stopgrad.data.views import preset
from stopgrad.evaluation.passes import Passes


@pytest.mark.parametrize(
    ("device", "torchrun", "threads"),
    [("cpu", False, 1), ("cpu", True, 6), ("cuda", False, 12), ("cuda", True, 6)],
)
def test_decoders_follow_the_cores(device, torchrun, threads, monkeypatch):
    monkeypatch.setattr("stopgrad.data.workers.parallel.processors", lambda: 12)
    monkeypatch.setattr(torch, "get_num_threads", lambda: 1)
    if torchrun:
        monkeypatch.setenv("TORCHELASTIC_RUN_ID", "test")
        monkeypatch.setenv("LOCAL_WORLD_SIZE", "2")
    assert Passes(torch.device(device)).threads == threads


def test_crops_of_a_batch_are_those_of_its_single_images():
    views, index = preset("mild", 12), torch.arange(100, 140)
    images = list(torch.randint(256, (40, 3, 20, 27), dtype=torch.uint8))
    single = [views.crops(100 + i, seed=3, epoch=2, count=1).cut(image) for i, image in enumerate(images)]
    assert torch.equal(views.first_crops(images, index, seed=3, epoch=2), torch.stack(single))
