"""Where labels go after a new segmentation, and the memory for many objects.

With --masks, each .npy file below that folder is changed as another segmentation might: it is shifted by up
to --shift pixels, each object grows or shrinks by a pixel or stays, and a twentieth each are lost, split by a
random line, or merged with one that they touch. A tenth of the objects has a label.

With --count, a slide with so many discs and its mask are written to --work, and their objects are read.
"""

import resource
import time
from collections import Counter
from multiprocessing import get_context
from pathlib import Path

import numpy as np
import tifffile
from scipy import ndimage

from benchmarks import harness
from stopgrad.data.objects.following import followed
from stopgrad.data.objects.outlines import Outlines, runs_in
from stopgrad.data.objects.overlap import successors
from stopgrad.data.sources import DataSettings, load_all

FATES, SHARE, LABELLED = ("kept", "lost", "split", "merged"), 0.05, 0.1
WAYS = ("its outline", "its id alone")
TILE, STEP = 512, 32


def changed(
    mask: np.ndarray, shift: int, random: np.random.Generator
) -> tuple[np.ndarray, dict[int, str], dict[int, set[int]]]:
    """Return a new mask, the fate of each old object, and the new ones that have its pixels."""
    new, ids = np.zeros_like(mask), np.unique(mask)[1:].tolist()
    fates, heirs, (y, x) = dict.fromkeys(ids, "kept"), {one: {one} for one in ids}, np.indices(mask.shape)
    for one in ids:
        own = mask == one
        ways = [own, ndimage.binary_erosion(own), ndimage.binary_dilation(own) & (own | (mask == 0))]
        new[ways[random.integers(3)]] = one
    for one in ids:
        fate, own = random.choice(FATES, p=[1 - 3 * SHARE, SHARE, SHARE, SHARE]), new == one
        touching = [
            at
            for at in np.unique(new[ndimage.binary_dilation(own, iterations=2)]).tolist()
            if at != one and fates.get(at) == "kept"
        ]
        if fates[one] != "kept" or own.sum() < 2:
            continue
        if fate == "lost":
            new[own], fates[one] = 0, fate
        elif fate == "split":
            along = np.cos(angle := random.uniform(0, np.pi)) * x + np.sin(angle) * y
            new[own & (along > np.quantile(along[own], random.uniform(0.2, 0.8)))] = piece = (
                new.max() + ids[-1]
            )
            fates[one], heirs[one] = fate, {one, piece}
        elif fate == "merged" and touching:
            new[own], heirs[one] = touching[0], {touching[0]}
            fates[one] = fates[touching[0]] = fate
    new = ndimage.shift(new, random.integers(-shift, shift + 1, 2), order=0)
    left = set(np.unique(new).tolist())  # small ones may have shrunk to nothing, or left the picture
    return new, {one: str(fate) if heirs[one] & left else "lost" for one, fate in fates.items()}, heirs


def following(folder: Path, shift: int) -> str:
    random, counts = np.random.default_rng(0), Counter[tuple[str, str, str]]()
    for file in sorted(folder.rglob("*.npy")):
        if not (mask := np.load(file)).any():
            continue
        new, fates, heirs = changed(mask, shift, random)
        then, now = (Outlines.of_runs(*runs_in(one)) for one in (mask, new))
        places, by_ids = then.places, np.full(len(then.names), -1)
        for some in np.array_split(random.permutation(len(places)), round(1 / LABELLED)):
            by_ids[some] = followed(places[some], now.places, 0, places)
        for way, rows in zip(WAYS, (successors(then, now, 0), by_ids), strict=True):
            for one, row in zip(map(int, then.names), rows, strict=True):
                result = "not used" if row < 0 else "own" if int(now.names[row]) in heirs[one] else "other"
                counts[way, fates[one], result] += 1
    head = [
        "followed by",
        "the object was",
        "label on it, its piece or its merger",
        "not used",
        "on another object",
    ]
    lines = [
        [way, fate, *(f"{counts[way, fate, one]:,}" for one in ("own", "not used", "other"))]
        for way in WAYS
        for fate in FATES
    ]
    return harness.markdown([head, *lines])


def write_slide(work: Path, count: int) -> None:
    across = TILE // STEP
    tiles, (y, x) = int(np.ceil(count**0.5 / across)), np.indices((TILE, TILE))
    inside = (x % STEP - 16) ** 2 + (y % STEP - 16) ** 2 < 100
    numbers = 1 + y // STEP * across + x // STEP
    ways = {
        "slides": ("u1", (np.where(inside, 60, 220).astype("u1") for _ in range(tiles**2))),
        "masks": ("u4", ((inside * (numbers + at * across**2)).astype("u4") for at in range(tiles**2))),
    }
    for name, (dtype, content) in ways.items():
        (work / name).mkdir(parents=True, exist_ok=True)
        shape = (tiles * TILE,) * 2
        tifffile.imwrite(
            work / name / "a.tif", content, shape=shape, dtype=dtype, tile=(TILE, TILE), compression="zstd"
        )


def read_slide(work: Path) -> str:
    began = time.process_time()
    ids = load_all(DataSettings(name=str(work / "slides"), objects=str(work / "masks"))).images.ids
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e6
    seconds = time.process_time() - began
    return f"{len(ids):,} objects were found in {seconds:.0f} s, in a process of at most {peak:.1f} GB."


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("--masks", type=Path)
    parser.add_argument("--shift", type=int, default=2)
    parser.add_argument("--count", type=int)
    parser.add_argument("--work", type=Path, default=Path("runs/many-objects"))
    given = parser.parse_args()
    parts = [f"`{harness.typed(__spec__)}`", harness.machine("numpy")]
    if given.masks:
        parts.append(following(given.masks, given.shift))
    if given.count:
        write_slide(given.work, given.count)
        with get_context("spawn").Pool(1) as pool:
            parts.append(pool.apply(read_slide, [given.work]))
    print(page := "\n\n".join(parts))
    if given.write:
        harness.save("objects_following", page + "\n")


if __name__ == "__main__":
    main()
