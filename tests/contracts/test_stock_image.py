"""Training and embedding need none of the packages that images of PyTorch usually lack."""

import subprocess
import sys

import numpy as np
from PIL import Image

ABSENT = ("plotly", "tenacity", "chardet", "clevercsv", "imagecodecs", "fastapi", "starlette", "uvicorn")
COMMANDS = f"""
import sys
sys.modules.update(dict.fromkeys({ABSENT!r}))
import stopgrad.selftest
from stopgrad.cli import main
for words in (
    "pretrain --data images --out run --model convnet-s --epochs 1 --batch-size 8 --device cpu",
    "embed run --out vectors.npz --device cpu",
    "probe run --device cpu",
):
    sys.argv = ["stopgrad", *words.split()]
    try:
        main()
    except SystemExit as end:
        assert end.code == 0, words
"""


def test_a_folder_is_trained_reported_embedded_and_probed(tmp_path):
    for i, pixels in enumerate(np.random.default_rng(0).integers(0, 256, (40, 16, 16, 3), np.uint8)):
        (folder := tmp_path / "images" / "ab"[i % 2]).mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels).save(folder / f"{i}.{'jpg' if i % 2 else 'png'}")
    ended = subprocess.run([sys.executable, "-c", COMMANDS], cwd=tmp_path, capture_output=True, text=True)
    assert ended.returncode == 0, ended.stderr
    assert ended.stderr.count("pip install plotly") == 1
    page = (tmp_path / "run" / "report.html").read_text(encoding="utf-8")
    assert all(text in page for text in ("Nearest neighbours", "Why this verdict", "pip install plotly"))
    with np.load(tmp_path / "vectors.npz") as found:
        assert len(found["vectors"]) == 40
        assert found["classes"].tolist() == ["a", "b"]
