"""The stages in their order. Each has groups of measurements, and its groups run at the same time."""

from pathlib import Path

import numpy as np
from PIL import Image

from benchmarks.gpu import checks, papers, speed, speedrun
from benchmarks.gpu.bench import Measurement

STAGES = {
    1: checks.GROUPS,
    2: speed.GROUPS,
    3: speedrun.FIRST,
    4: papers.FIRST,
    5: speedrun.FURTHER,
    6: papers.FURTHER,
}
CLASSES = ("airplane", "automobile", "bird", "cat", "deer", "dog", "frog", "horse", "ship", "truck")


def groups(stage: int, rehearse: bool) -> list[list[Measurement]]:
    """Return the groups of a stage. A rehearsal joins them to two, because each starts a process."""
    own = STAGES[stage]
    if not rehearse:
        return own
    return [[one for group in own for one in group if one.rehearsed][half::2] for half in (0, 1)]


def drawn(folder: Path) -> Path:
    """Write a few images in the layout of CIFAR-10: noisy stripes, with a width for each class."""
    random = np.random.default_rng(0)
    for part, count in (("train", 30), ("test", 10)):
        for label, name in enumerate(CLASSES):
            (place := folder / part / name).mkdir(parents=True)
            for number in range(count):
                stripes = np.sin((np.arange(32)[:, None, None] * (label + 1)) / 6 + random.uniform(0, 6, 3))
                pixels = 128 + 90 * stripes + random.uniform(-30, 30, (32, 32, 3))
                Image.fromarray(pixels.astype(np.uint8)).save(place / f"{part}-{label}-{number}.jpg")
    return folder
