"""The stages in their order. Each has groups of measurements, and its groups run at the same time."""

from pathlib import Path

import numpy as np
from PIL import Image

from benchmarks.gpu import checks, papers, speed, speedrun

STAGES = {
    1: checks.GROUPS,
    2: speed.GROUPS,
    3: speedrun.FIRST,
    4: papers.FIRST,
    5: speedrun.FURTHER,
    6: papers.FURTHER,
}
CLASSES = ("airplane", "automobile", "bird", "cat", "deer", "dog", "frog", "horse", "ship", "truck")


MEASUREMENTS = {one.name: (stage, one) for stage, own in STAGES.items() for group in own for one in group}


def rounds(rehearse: bool) -> list[list[list[str]]]:
    """Return the names in each group of each stage. A rehearsal saves the starts of most processes."""
    if not rehearse:
        return [[[one.name for one in group] for group in own] for own in STAGES.values()]
    names = [name for name, (_, one) in MEASUREMENTS.items() if one.rehearsed]
    return [[names[::2], names[1::2]]]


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
