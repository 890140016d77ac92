"""Our sides of the benchmark. A command runs as a user would type it, in a process of its own."""

import os
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import torch

from benchmarks.adapt.sets import Vectors, files_of


def command(*words: object) -> dict[str, float]:
    """Run stopgrad; return its seconds and its peak memory (on Linux, at least this process's)."""
    began = time.monotonic()
    process = subprocess.Popen([sys.executable, "-m", "stopgrad", *map(str, words)])
    _, status, used = os.wait4(process.pid, 0)
    if status:
        sys.exit(f"stopgrad {words[0]} failed")
    return {"seconds": round(time.monotonic() - began), "peak_gb": round(used.ru_maxrss * 1024 / 1e9, 2)}


def pretrained(folder: Path, out: Path, *flags: str) -> Vectors:
    command("pretrain", "--data", folder, "--time", "3m", "--out", out, *flags)
    command("embed", out, "--data", folder, "--out", out / "all.npz")
    return _read(out / "all.npz", folder)


def _read(path: Path, folder: Path) -> Vectors:
    with np.load(path) as file:
        vectors = dict(zip(file["ids"], torch.from_numpy(file["vectors"]), strict=True))
    found = []
    for part in ("train", "test"):
        files, labels = files_of(folder, part)
        found += [torch.stack([vectors[file.relative_to(folder).as_posix()] for file in files]), labels]
    return Vectors(*found)
