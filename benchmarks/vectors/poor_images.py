"""How well blank and blurred images are ranked first, without labels.

    python -m benchmarks.vectors.poor_images FOLDER...

Of 1,000 images of each folder, 20 are spoilt, get a camera's noise (2 levels of 255), and are saved as JPEG.
The table says how many of these are among the first 48, which are two grids of the page. Images that were
blank or blurred before count against it. --blank names a subfolder with images that are really blank.
"""

import io
from pathlib import Path

import numpy as np
from PIL import Image, ImageFilter

from benchmarks.harness import markdown, options
from stopgrad.data.quality import quality_of

IMAGES, SPOILT, SHOWN = 1000, 20, 48


def blurred(share):
    return lambda image: image.filter(ImageFilter.GaussianBlur(max(1, share * min(image.size))))


FAULTS = {
    "blackened": ("contrast", lambda image: image.point(lambda value: value // 50)),
    "blurred by 1 %": ("sharpness", blurred(0.01)),
    "blurred by 4 %": ("sharpness", blurred(0.04)),
    "blurred by 8 %": ("sharpness", blurred(0.08)),
}


def quality(image, spoil=None):
    if spoil:
        pixels = np.asarray(spoil(image))
        noisy = pixels + np.random.default_rng(0).normal(0, 2, pixels.shape)
        Image.fromarray(noisy.round().clip(0, 255).astype(np.uint8)).save(
            file := io.BytesIO(), "JPEG", quality=90
        )
        image = Image.open(file)
    return quality_of(np.asarray(image).transpose(2, 0, 1))._asdict()


def files_in(folder):
    files = sorted(file for file in folder.rglob("*") if file.suffix.lower() in Image.registered_extensions())
    return np.random.default_rng(1).permutation(files)


def really_blank(subfolder):
    files = files_in(subfolder.parent)
    order = np.argsort([quality(Image.open(file).convert("RGB"))["contrast"] for file in files])
    is_blank = np.array([file.parent == subfolder for file in files[order]])
    count = is_blank.sum()
    return f"{subfolder.name}: {is_blank[:count].sum()} of the {count} blankest among {len(files)} images"


def measured(folder):
    images = [Image.open(file).convert("RGB") for file in files_in(folder)[:IMAGES]]
    others, row = [quality(image) for image in images[SPOILT:]], [folder.name]
    for measure, spoil in FAULTS.values():
        scores = [one[measure] for one in others + [quality(image, spoil) for image in images[:SPOILT]]]
        row.append((np.argsort(scores, kind="stable")[:SHOWN] >= len(others)).sum())
    return row


def main():
    parser = options(__doc__)
    parser.add_argument("folders", type=Path, nargs="+")
    parser.add_argument("--blank", type=Path, nargs="*", default=[])
    arguments = parser.parse_args()
    print(markdown([["set", *FAULTS], *map(measured, arguments.folders)]))
    print(*map(really_blank, arguments.blank), sep="\n")


if __name__ == "__main__":
    main()
