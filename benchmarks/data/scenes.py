"""Peak memory of the commands on a huge scene, and a mosaic of images against these images as files.

    python -m benchmarks.data.scenes --images EuroSAT_RGB

``--images`` has a subfolder for each class, with square colour images of one size. The encoder is cheap: the
patch features, so that reading shows.

Memory: the scene is a colour TIFF with JPEG tiles of 240 pixels, as slide scanners write, made of these
images. It is cut into tiles of 256. The figure is the peak resident size of the command, which reads in its
own process (data.workers=0). The first command also finds the empty tiles. `classify` reads 10,000 polygons
in another reference system, and writes a GeoTIFF.

Mosaic: 100 images of each class are saved as files, and as one scene without loss. Each folder gets its own
run of `adapt`, without labels. `classify` gets the same fifth of the labels, and is scored on the others.
"""

import csv
import json
import math
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from functools import partial
from pathlib import Path

import imagecodecs
import numpy as np
import pyogrio
import shapely
import tifffile
from PIL import Image
from rasterio import warp

from benchmarks.harness import machine, markdown, options, save

EACH, ACROSS = 100, 40
STORED, TILE = 240, 256
POLYGONS, EAST, NORTH, UTM = 10_000, 500_000, 4_000_000, 32633
GEOTIFF = [
    (33550, "d", 3, (1, 1, 0)),
    (33922, "d", 6, (0, 0, 0, EAST, NORTH, 0)),
    (34735, "H", 12, (1, 1, 0, 2, 1024, 0, 1, 1, 3072, 0, 1, UTM)),
]


def sample(folder: Path) -> tuple[list[np.ndarray], list[str]]:
    """Return images and their classes, class by class."""
    random, classes = np.random.default_rng(0), sorted(one for one in folder.iterdir() if one.is_dir())
    files = [file for one in classes for file in random.permutation(np.array(sorted(one.iterdir())))[:EACH]]
    return [np.asarray(Image.open(file).convert("RGB")) for file in files], [
        file.parent.name for file in files
    ]


def write_labels(path: Path, rows: Iterable[tuple[str, str]]) -> Path:
    """Write a table of ids and labels."""
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows([("id", "label"), *rows])
    return path


def polygons(work: Path, side: int, classes: list[str]) -> Path:
    """Write circles of 64 corners with random classes, in longitude and latitude."""
    random = np.random.default_rng(0)
    centres = random.uniform(0, side, (POLYGONS, 2)) + np.array([EAST, NORTH - side])
    circles = shapely.buffer(shapely.points(centres), random.uniform(100, 250, POLYGONS), quad_segs=16)
    circles = shapely.transform(
        circles, partial(warp.transform, f"EPSG:{UTM}", "EPSG:4326"), interleaved=False
    )
    names, path = random.choice(classes, POLYGONS).astype(object), work / "huge.gpkg"
    pyogrio.raw.write(
        path, shapely.to_wkb(circles), [names], ["class"], crs="EPSG:4326", geometry_type="Polygon"
    )
    return path


def measured(work: Path, *arguments: object) -> list[str]:
    """Run a command, and return its name, its peak memory and its CPU time."""
    command = [sys.executable, "-m", "stopgrad", *map(str, arguments), "--set", "data.workers=0", "--json"]
    environment = os.environ | {"XDG_CACHE_HOME": str(work / "cache")}
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as job:
        assert job.stdout is not None
        result = json.load(job.stdout)
        _, status, used = os.wait4(job.pid, 0)
    assert status == 0, result
    peak = used.ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return [f"`{arguments[0]}`", f"{peak / 1e9:.2f} GB", f"{used.ru_utime + used.ru_stime:.0f}"]


def memory(work: Path, images: list[np.ndarray], classes: list[str], side: int) -> str:
    """Return the table for a scene of ``side`` pixels."""
    enlarged = (np.asarray(Image.fromarray(image).resize((STORED, STORED))) for image in images)
    encoded, across = (
        [bytes(imagecodecs.jpeg8_encode(image, 75)) for image in enlarged],
        math.ceil(side / STORED),
    )
    chosen = np.random.default_rng(0).integers(len(images), size=across**2)
    (folder := work / "huge").mkdir()
    tifffile.imwrite(
        folder / "scene.tif", (encoded[at] for at in chosen), shape=(side, side, 3), dtype="u1",
        tile=(STORED, STORED), compression="jpeg", bigtiff=True, extratags=GEOTIFF,
    )  # fmt: skip
    labels, run, data = (
        polygons(work, side, sorted(set(classes))),
        work / "run",
        ("--data", folder, "--tile", TILE),
    )
    cheap = "--set", "sources=[{weights: patches, size: 16}]", "--set", "images=1000", "--ignore", "none"
    lines = [
        ["command", "peak memory", "CPU seconds"],
        measured(work, "adapt", *data, *cheap, "--out", run),
        measured(work, "embed", run, *data, "--out", work / "vectors.parquet"),
        measured(work, "classify", run, *data, "--labels", labels, "--out", work / "classes.tif"),
    ]
    return f"One scene of {side:,}² pixels, {3 * side**2 / 1e9:.1f} GB decoded:\n\n{markdown(lines)}"


def mosaic(work: Path, images: list[np.ndarray], classes: list[str]) -> str:
    """Return the table of accuracies."""
    import stopgrad as sg

    size, ids = len(images[0]), {"files": list[str](), "mosaic": list[str]()}
    for name in ids:
        (work / name).mkdir()
    scene = np.zeros((math.ceil(len(images) / ACROSS) * size, ACROSS * size, 3), np.uint8)
    for number, image in enumerate(images):
        y, x = (size * at for at in divmod(number, ACROSS))
        scene[y : y + size, x : x + size] = image
        Image.fromarray(image).save(work / "files" / f"{number:05}.png")
        ids["files"].append(f"{number:05}.png")
        ids["mosaic"].append(f"scene.tif/x{x}_y{y}_s{size}")
    tifffile.imwrite(work / "mosaic/scene.tif", scene, tile=(STORED, STORED), compression="zlib")
    tile, lines = {"files": 0, "mosaic": size}, [["adapted to", "files", "mosaic", "same class"]]
    scored = np.arange(len(images)) % 5 > 0

    def classified(run: Path, name: str) -> np.ndarray:
        labels = write_labels(work / "labels.csv", zip(ids[name][::5], classes[::5], strict=True))
        sg.classify(run, out := work / f"{name}.csv", work / name, labels=labels, tile=tile[name], quiet=True)
        with out.open(encoding="utf-8-sig") as file:
            found = {row["id"]: row["class"] for row in csv.DictReader(file)}
        return np.array([found.get(one, "") for one in ids[name]])[scored]

    for name in ids:
        run, sources = work / f"run-{name}", [{"weights": "patches", "size": 32}]
        sg.adapt(work / name, run, tile=tile[name], sources=sources, ignore="none", quiet=True)
        of_files, of_tiles, truth = (
            classified(run, "files"),
            classified(run, "mosaic"),
            np.array(classes)[scored],
        )
        hits = of_files == truth, of_tiles == truth, of_files == of_tiles
        lines.append([name, *(f"{100 * own.mean():.1f} %" for own in hits)])
    return f"Accuracy on {scored.sum():,} images, from {(~scored).sum():,} labels:\n\n{markdown(lines)}"


def main() -> None:
    """Measure and print the tables."""
    parser = options(__doc__)
    parser.add_argument("--images", type=Path, required=True)
    parser.add_argument("--side", type=int, default=40_000, help="of the huge scene, in pixels")
    parser.add_argument("--work", type=Path, help="a new folder in which to keep scenes, runs and pictures")
    given = parser.parse_args()
    images, classes = sample(given.images)
    with tempfile.TemporaryDirectory() as temporary:
        (work := given.work or Path(temporary)).mkdir(parents=True, exist_ok=True)
        print(peaks := memory(work, images, classes, given.side), flush=True)
        print(accuracies := mosaic(work, images, classes))
    if given.write:
        title = f"# Scenes made of {given.images.name}"
        save("scenes", "\n\n".join([title, machine("torch", "tifffile"), peaks, accuracies]))


if __name__ == "__main__":
    main()
