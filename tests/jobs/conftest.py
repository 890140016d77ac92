"""A flat folder whose pictures have three colours, and a small run adapted to it."""

import csv
import shutil

import numpy as np
import pytest
from PIL import Image

import stopgrad as sg
from stopgrad.data.sources.labels.sheet import csv_text

KINDS = ("red", "=1+1", '<b>grün</b>, "x"')


def paint(folder, numbers):
    folder.mkdir(parents=True, exist_ok=True)
    for i in numbers:
        y, x = np.mgrid[:40, :40]
        blots = Image.fromarray(np.random.default_rng(i).integers(0, 100, (12, 12), np.uint8)).resize(
            (40, 40)
        )
        grey = np.asarray(blots) + 30 + 12 * np.sin((x, y, x + y)[i % 3] * 1.6 + i)
        Image.fromarray((grey[..., None] + 90 * np.eye(3)[i % 3]).astype(np.uint8)).save(
            folder / f"{i:03}.png"
        )
    return folder


def kind(name):
    return KINDS[int(name[-7:-4]) % 3]


def rows_of(path):
    with open(path, encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))


def write_rows(path, rows):
    path.write_text(csv_text(rows), encoding="utf-8")


def adapt(folder, out, **more):
    sg.adapt(folder, out, sources=[{"weights": "patches", "size": 32}], ignore="none", quiet=True, **more)
    return out


@pytest.fixture(scope="session")
def photos(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("photos"), range(135))


@pytest.fixture(scope="session")
def first_run(photos, tmp_path_factory):
    run = adapt(photos, tmp_path_factory.mktemp("runs") / "first")
    sg.search(run, "000.png", quiet=True)  # embeds them
    return run


@pytest.fixture
def run(first_run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return shutil.copytree(first_run, tmp_path / "run")


@pytest.fixture
def prepared_run(prepared, photos, tmp_path, monkeypatch):
    """Like ``run``, without a network."""
    monkeypatch.chdir(tmp_path)
    return prepared(photos, tmp_path / "run")
