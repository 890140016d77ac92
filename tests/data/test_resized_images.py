"""Large folders are decoded once, and nothing that happens to the cache changes a pixel."""

import errno
import multiprocessing
import os
import pickle
from collections import Counter

import pytest
import torch
from PIL import Image

from stopgrad.data import assemble, parts
from stopgrad.data.batches import Batches
from stopgrad.data.files.caches import resized_images
from stopgrad.data.files.caches.file_checks import cache_folder
from stopgrad.data.sources import DataSettings, load_dataset, to_decode
from stopgrad.data.views import preset
from stopgrad.errors import UsageError

COUNT, PACK = 40, 8 * (12 + 3 * 16 * 16)
forked = pytest.mark.skipif(not hasattr(os, "fork"), reason="the processes inherit the test's patches")


class Photos:
    """A folder that is too large for memory, and a log of the files that any process decodes."""

    def __init__(self, root):
        self.root, self.log = root / "photos", root / "decoded"
        self.settings = DataSettings(name=str(self.root), image_size=16, workers=0)

    def load(self, **changes):
        dataset = load_dataset(self.settings.but(**changes))
        dataset.fill_cache()
        return dataset

    def decodings(self, **changes):
        """Load and read all images, check them against the files, and return how many were decoded."""
        expected = pixels(load_dataset(self.settings.but(**changes), in_memory=False))
        self.log.write_bytes(b"")
        assert torch.equal(pixels(self.load(**changes)), expected)
        return len(self.log.read_bytes().split())


def pixels(dataset):
    return torch.stack(
        [part[i] for part in (dataset.train, dataset.val, dataset.test) for i in range(len(part))]
    )


def packs():
    return sorted(cache_folder().glob("shrunk/*/*.pack"))


@pytest.fixture
def photos(draw, tmp_path, monkeypatch):
    own, read = Photos(tmp_path), parts.read_image
    own.root.mkdir()
    for i in range(COUNT):
        Image.fromarray(draw(30, 40, i)).save(own.root / f"{i}.bmp")

    def logged(path, *more):
        with own.log.open("ab") as file:
            file.write(os.path.basename(path).encode() + b"\n")
        return read(path, *more)

    monkeypatch.setattr(parts, "read_image", logged)
    monkeypatch.setattr(assemble, "MEMORY", 0)
    monkeypatch.setattr(resized_images, "PACK_IMAGES", 8)
    monkeypatch.setattr(resized_images, "SPARE", 0)
    return own


def test_only_new_and_changed_files_and_other_settings_are_decoded(photos, draw):
    assert len(to_decode(photos.settings)) == photos.decodings() == COUNT
    assert len(to_decode(photos.settings)) == photos.decodings() == 0
    before = (photos.root / "3.bmp").stat()
    for name in ("3.bmp", "new.bmp"):
        Image.fromarray(draw(30, 40, 99)).save(photos.root / name)
    if os.name == "posix":
        os.utime(photos.root / "3.bmp", ns=(before.st_atime_ns, before.st_mtime_ns))
    (photos.root / "0.bmp").unlink()
    assert photos.decodings() == 2
    assert photos.decodings(bands=(3, 2, 1)) == photos.decodings(image_size=12) == COUNT


def test_large_files_are_cached_even_if_they_fit_into_memory(photos, monkeypatch):
    monkeypatch.setattr(assemble, "MEMORY", 2**30)
    assert (photos.decodings(), packs()) == (COUNT, [])
    monkeypatch.setattr(assemble, "LARGE", 30 * 40)
    assert (photos.decodings(), photos.decodings()) == (COUNT, 0)


@pytest.mark.parametrize("workers", [0, 1])
def test_batches_are_those_of_images_in_memory(workers, photos, monkeypatch):
    cached = pickle.loads(pickle.dumps(photos.load().train))
    monkeypatch.setattr(assemble, "MEMORY", 2**30)
    both = [
        Batches(part, preset("mild", 12), 8, seed=0, workers=workers)
        for part in (cached, photos.load().train)
    ]
    photos.log.unlink()
    views = [torch.cat([view for batch in one.epoch(1, 1) for view in batch.views]) for one in both]
    both[0].close()
    assert torch.equal(*views)
    assert not photos.log.exists()


def test_damaged_and_deleted_packs_are_decoded_again(photos):
    expected = pixels(running := photos.load())
    flipped, cut, gone, *_ = packs()
    flipped.write_bytes(flipped.read_bytes()[:-9] + b"not these")
    os.truncate(cut, PACK // 2)
    gone.unlink()
    assert torch.equal(pixels(running), expected)
    assert (photos.decodings(), photos.decodings()) == (24, 0)


def test_the_cache_is_bounded_and_drops_what_is_unused_for_longest(photos, monkeypatch, caplog):
    monkeypatch.setenv(resized_images.LIMIT, str(10.5 * PACK / 1e9))
    for bands, decoded in (("1,2,3", COUNT), ("3,2,1", COUNT), ("1,2,3", 0), ("2,1,3", COUNT), ("1,2,3", 0)):
        assert photos.decodings(bands=bands) == decoded
    assert len(packs()) == 10
    monkeypatch.setenv(resized_images.LIMIT, str(2.5 * PACK / 1e9))
    assert (photos.decodings(), photos.decodings(), len(packs())) == (COUNT, 24, 2)
    assert "24 images are not cached" in caplog.text
    monkeypatch.setenv(resized_images.LIMIT, "much")
    with pytest.raises(UsageError, match="number of gigabytes"):
        photos.load()


def test_a_full_disk_only_costs_time(photos, monkeypatch, caplog):
    def full(_):
        if len(packs()) > 2:
            raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    assert (photos.decodings(), len(packs())) == (COUNT + 8, 2)
    assert "No space left" in caplog.text
    monkeypatch.setattr(resized_images, "SPARE", 2**60)
    assert (photos.decodings(), len(packs())) == (24, 2)


def in_processes(*jobs):
    started = [multiprocessing.get_context("fork").Process(target=job) for job in jobs]
    for process in started:
        process.start()
    return [process.join() or process.exitcode for process in started]


@forked
def test_a_kill_loses_one_pack(photos, monkeypatch):
    def killed():
        os.fsync = lambda _: len(packs()) == 3 and os.kill(os.getpid(), 9)
        photos.load()

    assert in_processes(killed) == [-9]
    monkeypatch.setattr(resized_images, "PATIENCE", 1e-6)
    assert (photos.decodings(), len(packs())) == (24, 5)


@forked
def test_processes_divide_the_work(photos):
    assert in_processes(*[lambda: pixels(photos.load())] * 3) == [0] * 3
    assert list(Counter(photos.log.read_bytes().split()).values()) == [1] * COUNT
