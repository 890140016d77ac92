import io
import lzma
import tarfile
from functools import cache
from pathlib import Path

import pytest


@cache
def decompressed(commit):
    return lzma.decompress(Path(__file__).with_name(f"{commit}.tar.xz").read_bytes())


@pytest.fixture
def written_by(tmp_path, monkeypatch):
    """Unpacks the images and some runs of a commit into the working folder, see `make_archives.py`."""
    monkeypatch.chdir(tmp_path)

    def unpack(commit, *names, to="."):
        with tarfile.open(fileobj=io.BytesIO(decompressed(commit))) as archive:
            for file in archive:
                if file.name.startswith(("images", *names)):
                    archive.extract(file, to, filter="data")

    return unpack
