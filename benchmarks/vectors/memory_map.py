"""The process's own memory while `Adapter.transform` reads a large memory map. It needs Linux.

    python -m benchmarks.vectors.memory_map --gigabytes 0.1 10

The file is sparse, its images are large, and the network is tiny, so that this takes minutes and little disk.
Own memory is RssAnon plus RssShmem: the pages of the file are not counted, since the system may drop them.
"""

import re
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np

import stopgrad as sg
from benchmarks.harness import machine, markdown, options, save

SIDE = 1024


def own_gigabytes() -> float:
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    return sum(map(int, re.findall(r"Rss(?:Anon|Shmem):\s+(\d+)", status))) * 1024 / 1e9


def sparse_images(path: Path, gigabytes: float) -> np.memmap:
    """Return black images with one random row each, so that no two are equal."""
    count = int(np.ceil(gigabytes * 1e9 / (3 * SIDE**2)))
    images = np.memmap(path, np.uint8, "w+", shape=(count, SIDE, SIDE, 3))
    images[:, SIDE // 2] = np.random.default_rng(0).integers(0, 256, (count, SIDE, 3), np.uint8)
    return images


def peak_of_transform(adapter: sg.Adapter, images: np.memmap) -> float:
    peak = own_gigabytes()
    with ThreadPoolExecutor(1) as pool:
        vectors = pool.submit(adapter.transform, images)
        while not vectors.done():
            peak = max(peak, own_gigabytes())
            time.sleep(0.02)
    assert len(vectors.result()) == len(images)
    return peak


def main() -> None:
    """Measure and print the table."""
    parser = options(__doc__)
    parser.add_argument("--gigabytes", type=float, nargs="+", default=[0.1, 10])
    given = parser.parse_args()
    noise = np.random.default_rng(0).integers(0, 256, (48, 32, 32, 3), np.uint8)
    adapter = sg.Adapter(sources=[{"weights": "patches", "size": 16}], width=8, quiet=True).fit(noise)
    lines = [["memory map", "images", "peak of own memory"]]
    for gigabytes in given.gigabytes:
        with tempfile.TemporaryDirectory() as folder:
            images = sparse_images(Path(folder) / "images", gigabytes)
            peak = peak_of_transform(adapter, images)
        lines.append([f"{images.nbytes / 1e9:.1f} GB", f"{len(images):,}", f"{peak:.2f} GB"])
    print(page := f"# Memory for a memory map\n\n{machine('torch', 'numpy')}\n\n{markdown(lines)}")
    if given.write:
        save("memory_map", page)


if __name__ == "__main__":
    main()
