"""A failure of the machine stops the reading. It never makes an image count as damaged."""

import errno
import io
import os
from contextlib import suppress

import numpy as np
import pytest
import tifffile
from PIL import Image

from stopgrad.data.decoding import failures
from stopgrad.data.decoding.decode import UnreadableImage, read_image
from stopgrad.data.parts import load_parts
from stopgrad.data.sources import DataSettings, load_all
from stopgrad.errors import ReadFailure

VALUES = np.random.default_rng(0).integers(0, 256, (200, 200, 3), dtype=np.uint8)
WRITERS = {
    "png": lambda path: Image.fromarray(VALUES).save(path),
    "jpg": lambda path: Image.fromarray(VALUES).save(path, quality=100, subsampling=0),
    "tif": lambda path: tifffile.imwrite(path, VALUES.T, photometric="minisblack", metadata=None),
    "npy": lambda path: np.save(path, VALUES),
}


def fail_reading(patch, error, after=0):
    """Let one read from the disk fail; return the list of all reads."""
    reads = []

    class Failing(io.FileIO):
        def readinto(self, buffer):
            reads.append(len(buffer))
            if len(reads) == after + 1:
                raise error
            return super().readinto(buffer)

    patch.setattr(failures, "open_raw", Failing)
    return reads


@pytest.fixture
def folder(tmp_path):
    (root := tmp_path / "images").mkdir()
    for i in range(10):
        Image.fromarray(VALUES[i : i + 8, :8]).save(root / f"{i}.png")
    return root


def load(folder):
    return load_all(DataSettings(name=str(folder), workers=0))


@pytest.mark.parametrize("suffix", WRITERS)
@pytest.mark.parametrize("error", [OSError(errno.EIO, "Input/output error"), MemoryError()])
def test_a_failure_at_any_read_is_reported(suffix, error, tmp_path, monkeypatch):
    WRITERS[suffix](path := str(tmp_path / f"a.{suffix}"))
    reads = fail_reading(monkeypatch, error, after=-1)
    read_image(path, 3)
    assert reads
    for after in range(len(reads)):
        fail_reading(monkeypatch, error, after)
        with pytest.raises(ReadFailure, match=f"a.{suffix}"):
            read_image(path, 3)


def test_a_damaged_length_is_no_lack_of_memory(folder):
    with failures.watched(str(folder / "0.png")) as file:
        assert file.read(2**60) == (folder / "0.png").read_bytes()


def test_a_failure_is_not_remembered(folder, monkeypatch):
    fail_reading(monkeypatch, OSError(errno.ESTALE, "Stale file handle"), after=4)
    with pytest.raises(ReadFailure, match="Stale"):
        load(folder)
    fail_reading(monkeypatch, OSError(errno.EACCES, "Permission denied"))
    assert [file.reason for file in load(folder).skipped] == ["not accessible: permission denied"]
    assert len(load(folder).images) == 10


@pytest.mark.parametrize("call", ["scandir", "stat"])
def test_a_subfolder_that_cannot_be_listed_is_not_left_out(call, folder, monkeypatch):
    real = getattr(os, call)

    def failing(path, **options):
        if str(path).endswith("images"):
            raise OSError(errno.EIO, "Input/output error")
        return real(path, **options)

    monkeypatch.setattr(os, call, failing)
    with pytest.raises(ReadFailure, match="images: Input/output error"):
        load(folder.parent)


@pytest.mark.parametrize("unmounted", [False, True])
def test_a_folder_that_vanishes_has_no_damaged_images(unmounted, folder):
    part = load(folder).images
    folder.rename(folder.with_name("moved"))
    if unmounted:
        folder.mkdir()
    for read in (part.read, part.decode, lambda _: load_parts([part], 8, 8)):
        with pytest.raises(ReadFailure, match="has it been moved"):
            read(0)
    assert part.damaged == ()


def test_a_training_outlives_one_deleted_file_but_not_many(folder):
    part = load(folder).images
    for name in ("0.png", "5.png"):
        (folder / name).unlink()
    assert part[0].equal(part[1])
    with pytest.raises(ReadFailure):
        part.decode(0)
    with pytest.raises(ReadFailure):
        part[5]


def test_a_codec_that_fails_without_memory_is_not_believed(folder, monkeypatch):
    def broken(_):
        raise OSError("broken data stream when reading image file")

    monkeypatch.setattr("PIL.ImageFile.ImageFile.load", broken)
    with pytest.raises(UnreadableImage):
        read_image(str(folder / "0.png"), 3)
    monkeypatch.setattr(failures, "_BYTES_A_VALUE", 2**52)
    with pytest.raises(ReadFailure, match="out of memory"):
        read_image(str(folder / "0.png"), 3)


def test_a_failure_that_a_decoder_swallows_is_reported(folder, monkeypatch):
    def lenient(file, *_):
        with suppress(OSError):  # as for a tag that cannot be read
            file.read(10**6)

    monkeypatch.setattr("stopgrad.data.decoding.decode._raster", lenient)
    fail_reading(monkeypatch, OSError(errno.EIO, "Input/output error"), after=1)
    with pytest.raises(ReadFailure, match="Input/output error"):
        read_image(str(folder / "0.png"), 3)
