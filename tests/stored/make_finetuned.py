"""Let a release fine-tune a run, and pack it for ``test_earlier_finetuning.py``.

    git worktree add ../old COMMIT
    PYTHONPATH=../old/src python tests/stored/make_finetuned.py COMMIT

``tuned`` is a finished run with its classifier, ``classes.csv`` and ``vectors.npz``. ``stopped`` is the same
run after its first epoch.
"""

import contextlib
import runpy
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from unittest.mock import patch

import numpy as np
import torch
from PIL import Image

import stopgrad as sg
from stopgrad.training.finetuning.comparison import Comparison
from stopgrad.training.trainer import Trainer

archives = SimpleNamespace(**runpy.run_path(str(Path(__file__).with_name("make_archives.py"))))
NETWORK = {"model": "timm/test_resnet(channels=[8,8,8,8],stem_width=8)", "stages": 2, "view_size": 16}
TEACHER = {"sources": [{"weights": "patches", "size": 8}], "width": 8, "views": 1, "ignore": "none"}


def paint():
    """The class of an image is its number modulo 3."""
    Path("data").mkdir()
    for number in range(72):
        grey = np.random.default_rng(number).integers(0, 40, (4, 4, 1)).repeat(4, 0).repeat(4, 1)
        Image.fromarray((grey + 110 * np.eye(3)[number % 3]).astype(np.uint8)).save(f"data/{number:03}.png")
    lines = (f"{number:03}.png,{'abc'[number % 3]}\n" for number in range(45))
    Path("labels.csv").write_text("".join(["file,label\n", *lines]), encoding="utf-8")


def write():
    paint()
    sg.adapt("data", "run", **TEACHER)
    save = Trainer.save

    def save_and_copy(trainer):
        save(trainer)
        if trainer.epoch == 1:
            shutil.copytree("tuned", "stopped")

    with patch.object(Trainer, "save", save_and_copy), patch.object(Comparison, "matches", True):
        sg.finetune("run", "labels.csv", "tuned", epochs=2, **NETWORK)
    sg.classify("tuned", "classes.csv")
    sg.embed("tuned", "vectors.npz", "data")
    for picture in Path().glob("*/views.png"):
        picture.unlink()


if __name__ == "__main__":
    archive = Path(__file__).resolve().with_name(f"{sys.argv[1]}-finetuned.tar.xz")
    torch.set_num_threads(1)
    with TemporaryDirectory() as scratch, contextlib.chdir(scratch):
        write()
        archives.pack(archive, may_name_folder=True)
