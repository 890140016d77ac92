"""Many short and few long pieces of work, shared out."""

import os
import threading
import time

import numpy as np
import pytest
import torch
from PIL import Image

from stopgrad.data import sources
from stopgrad.data.files.stores import Files
from stopgrad.data.parts import FilePart, load_parts
from stopgrad.data.sources import DataSettings, listed_once, load_dataset, survey
from stopgrad.data.workers import parallel
from stopgrad.data.workers.parallel import in_parallel


def test_short_items_are_shared_out_among_processes_and_come_back_in_order(monkeypatch):
    monkeypatch.setattr(parallel, "_WORTH_FORKING", 0.0)
    factor = 3  # a closure: what a process is not sent, but has as a copy
    done = list(in_parallel(lambda i: (factor * i, os.getpid()), range(5000), "", workers=2))
    assert [value for value, _ in done] == [3 * i for i in range(5000)]
    assert {process for _, process in done[:32]} == {os.getpid()}
    assert os.getpid() not in {process for _, process in done[32:]}


@pytest.mark.parametrize("seconds", [0.0, 1e-3])
def test_what_fails_in_a_helper_fails_here(monkeypatch, seconds):
    monkeypatch.setattr(parallel, "_WORTH_FORKING", 0.0)

    def work(i):
        time.sleep(seconds)
        return 1 / (i - 70)

    with pytest.raises(ZeroDivisionError):
        list(in_parallel(work, range(100), "", workers=2))


@pytest.mark.parametrize("seconds", [0.0, 1e-3])
def test_without_workers_all_is_done_here(monkeypatch, seconds):
    monkeypatch.setattr(parallel, "_WORTH_FORKING", 0.0)

    def work(i):
        time.sleep(seconds)
        return i, os.getpid(), threading.get_ident()

    here = os.getpid(), threading.get_ident()
    assert list(in_parallel(work, range(70), "", workers=0)) == [(i, *here) for i in range(70)]


def test_no_more_processes_start_than_repay_their_start(monkeypatch):
    started, pool = [], parallel.ProcessPoolExecutor
    monkeypatch.setattr(
        parallel,
        "ProcessPoolExecutor",
        lambda count, *more, **named: started.append(count) or pool(1, *more, **named),
    )
    for seconds in (0.1, 1.0, 100.0):
        list(parallel._shared_out(abs, range(10**6), seconds / 10**6, 16))
    assert started == [5, 16]


def test_workers_load_all_parts_in_one_pass_and_each_part_keeps_its_damaged_files(tmp_path, monkeypatch):
    monkeypatch.setattr(parallel, "_WORTH_FORKING", 0.0)
    monkeypatch.setattr(parallel, "SHORT", 10.0)
    pixels = np.random.default_rng(0).integers(0, 256, (60, 6, 8, 3), np.uint8)
    for i, image in enumerate(pixels):
        Image.fromarray(image[:5] if i == 45 else image).save(tmp_path / f"{i}.png")
    (tmp_path / "50.png").write_bytes(b"damaged")
    files = FilePart(Files(tmp_path, [f"{i}.png" for i in range(60)]), torch.arange(60), 3)
    first, second = load_parts([files.take(rows) for rows in torch.arange(60).split(40)], 6, 8, workers=2)
    assert (first.damaged, [file.path for file in second.damaged]) == ((), ["45.png", "50.png"])
    assert (len(first), len(second)) == (40, 18)
    for part in (first, second):
        assert np.array_equal(part.images.permute(0, 2, 3, 1), pixels[part.labels])


def test_a_command_finds_and_divides_a_folder_once(tmp_path, monkeypatch):
    for i in range(40):
        (folder := tmp_path / "ab"[i % 2]).mkdir(exist_ok=True)
        Image.new("RGB", (8, 8), (i, 0, 0)).save(folder / f"{i}.png")
    settings, divided, divide = DataSettings(name=str(tmp_path)), [], sources.divide
    monkeypatch.setattr(sources, "divide", lambda *given: divided.append(1) or divide(*given))
    with listed_once():
        assert survey(settings).images == len(load_dataset(settings).train)
        assert load_dataset(settings.but(limit=9, image_size=4)).train.images.shape == (9, 3, 4, 4)
        assert len(divided) == 1
        assert survey(settings.but(layout="flat")).classes is None
    assert survey(settings).classes == ("a", "b")
    assert len(divided) == 3


@pytest.mark.parametrize("count", [0, 1, 16, 33])
def test_few_items(count):
    assert list(in_parallel(str, range(count), "")) == [str(i) for i in range(count)]
