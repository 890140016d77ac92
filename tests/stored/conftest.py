import tarfile
from pathlib import Path

import pytest


@pytest.fixture
def written_by(tmp_path, monkeypatch):
    """Unpacks the images and some runs of a commit into the working folder, see `make_archives.py`."""
    monkeypatch.chdir(tmp_path)

    def unpack(commit, *names, to="."):
        with tarfile.open(Path(__file__).with_name(f"{commit}.tar.xz"), "r|xz") as archive:
            for file in archive:
                if file.name.startswith(("images", *names)):
                    archive.extract(file, to, filter="data")

    return unpack
