"""Peak memory of `stopgrad embed` for 50,000 and 500,000 files, with tiny images and a tiny encoder.

    python -m benchmarks.vectors.embed_memory --work FOLDER

Each folder is embedded from nothing, and again after one file was added. The memory is the peak resident size
of the command's largest process, as Linux or macOS report it.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from PIL import Image

from benchmarks.harness import machine, markdown, options, save

STOPGRAD = (sys.executable, "-m", "stopgrad")
TINY = ("--recipe", "digits-smoke", "--epochs", "1", "--set", "data.channels=3", "--set", "data.limit=256")


def make_folder(root: Path, count: int) -> None:
    """Make folders of 1,000 JPEGs. Those of a folder are hard links of one file, to spare the disk."""
    for group in range(count // 1000):
        if not (first := root / f"plate-{group:03}" / "image-000000.jpg").exists():
            first.parent.mkdir(parents=True)
            Image.effect_noise((16, 16), 50).convert("RGB").save(first)
            for number in range(1000 * group + 1, 1000 * group + 1000):
                os.link(first, first.with_name(f"image-{number:06}.jpg"))


def peak(run: Path, images: Path, place: str, reused: int) -> float:
    """Embed a folder into ``place``, and return the peak memory in MiB."""
    command = [*STOPGRAD, "embed", str(run), "--data", str(images), "--out", f"{place}/v.parquet", "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=os.environ | {"XDG_CACHE_HOME": place}) as job:
        assert job.stdout is not None
        assert json.load(job.stdout)["reused"] == reused
        return os.wait4(job.pid, 0)[2].ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)


def main() -> None:
    """Measure and print the table."""
    parser = options(__doc__)
    parser.add_argument("--work", type=Path, required=True)
    parser.add_argument("--images", type=int, nargs="+", default=[50_000, 500_000])
    given = parser.parse_args()
    if not (run := given.work / "run-tiny").exists():
        subprocess.run([*STOPGRAD, "pretrain", "--out", run, *TINY], check=True)
    peaks = {}
    for count in given.images:
        make_folder(images := given.work / f"tiny-{count}", count)
        (added := images / "plate-000/added.jpg").unlink(missing_ok=True)
        with tempfile.TemporaryDirectory(dir=given.work) as place:
            shutil.rmtree(run / "known-vectors", ignore_errors=True)
            first = peak(run, images, place, 0)
            Image.new("RGB", (16, 16)).save(added)
            peaks[count] = first, peak(run, images, place, count)
    lines = [["images", "from nothing", "after adding one image"]]
    for count, own in peaks.items():
        pairs = zip(own, peaks[given.images[0]], strict=True)
        lines.append([f"{count:,}", *(f"{now:,.0f} MiB ({now / least:.2f})" for now, least in pairs)])
    print(page := f"# Peak memory of embed\n\n{machine('torch', 'pyarrow')}\n\n{markdown(lines)}")
    if given.write:
        save("embed_memory", page)


if __name__ == "__main__":
    main()
