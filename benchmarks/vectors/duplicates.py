"""Recall and precision of `stopgrad duplicates`, beside the hashes of imagededup.

    python -m benchmarks.vectors.duplicates RUN FOLDER...

Of 300 images in each FOLDER/test, 100 get a copy: resized to 50-90 %, saved as JPEG of quality 50-90, cropped
by up to 6 % on each side, or all three. Any other pair counts as wrong. Needs: pip install imagededup
"""

import shutil
from itertools import combinations
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
from PIL import Image

import stopgrad as sg
from benchmarks.harness import machine, markdown, options, save

IMAGES, COPIES, DEFAULT_DISTANCE = 300, 100, 10


def plant(source, folder):
    random = np.random.default_rng(1)
    for number, file in enumerate(
        random.permutation(sorted(filter(Path.is_file, source.rglob("*.*"))))[:IMAGES]
    ):
        shutil.copy(file, folder / f"{number:03}{file.suffix}")
        if number >= COPIES:
            continue
        image, kind = (
            Image.open(file).convert("RGB"),
            ("crop", "resize", "jpeg", "crop resize jpeg")[number % 4],
        )
        if "crop" in kind:
            left, top, right, bottom = random.uniform(0, 0.06, 4) * (image.size * 2)
            image = image.crop((left, top, image.width - right, image.height - bottom))
        if "resize" in kind:
            image = image.resize((np.array(image.size) * random.uniform(0.5, 0.9)).astype(int).tolist())
        name = f"{number:03}-copy.{'jpg' if 'jpeg' in kind else 'png'}"
        image.save(folder / name, quality=int(random.integers(50, 91)), compress_level=1)


def scored(pairs):
    right = sum(first[:3] == second[:3] for first, second in pairs)
    return right / COPIES, right / max(1, len(pairs))


def hashed(folder, method):
    """Return recall and precision at each Hamming distance."""
    hashes = {file.name: int(method.encode_image(file), 16) for file in folder.iterdir()}
    distances = {(a, b): (hashes[a] ^ hashes[b]).bit_count() for a, b in combinations(hashes, 2)}
    return [scored([pair for pair, own in distances.items() if own <= most]) for most in range(21)]


def main():
    parser = options(__doc__)
    parser.add_argument("run", type=Path)
    parser.add_argument("folders", nargs="+", type=Path)
    arguments, rows = parser.parse_args(), [["images", "ours", "PHash, default", "best hash and threshold"]]
    from imagededup.methods import DHash, PHash

    for source in arguments.folders:
        with TemporaryDirectory() as name:
            plant(source / "test", folder := Path(name))
            groups = sg.duplicates(arguments.run, folder, quiet=True)["groups"]
            phash, dhash = hashed(folder, PHash()), hashed(folder, DHash())
        ours = scored([pair for group in groups for pair in combinations(group["ids"], 2)])
        found = ours, phash[DEFAULT_DISTANCE], max(phash + dhash, key=np.prod)
        rows.append([source.name, *(f"{recall:.2f} / {precision:.2f}" for recall, precision in found)])
    print(page := f"# Duplicates: recall / precision\n\n{machine('imagededup')}\n\n{markdown(rows)}")
    if arguments.write:
        save("duplicates", page)


if __name__ == "__main__":
    main()
