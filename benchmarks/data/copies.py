"""How many near copies are found, and how many different images are taken for copies.

    python -m benchmarks.data.copies FOLDER...

Each folder has train/ and test/. Copies are made from its training images, and searched among all of these.
"""

import io
from pathlib import Path

import numpy as np
import torch
from PIL import Image, ImageEnhance
from torch.nn.functional import adaptive_avg_pool2d

from benchmarks.harness import markdown, options, save
from stopgrad.data.sources import ArrayPart, DataSettings, load_dataset
from stopgrad.evaluation.scored import find_copies

SIDE, COPIES = 64, 200


def compressed(image):
    image.save(stream := io.BytesIO(), "JPEG", quality=75)
    return Image.open(stream)


CHANGES = {
    "JPEG 75": compressed,
    "3/4 size": lambda image: image.resize((48, 48)).resize(image.size),
    "darker": lambda image: ImageEnhance.Brightness(image).enhance(0.8),
    "3 % cut off": lambda image: image.crop((2, 2, SIDE, SIDE)).resize(image.size),
}


def found(images, train):
    vectors = (adaptive_avg_pool2d(x.float(), 32).flatten(1) for x in (images, train.images))
    return f"{int(sum(find_copies(ArrayPart(images, None, []), train, *vectors)).sum())} of {len(images)}"


def main():
    parser = options(__doc__)
    parser.add_argument("folders", nargs="+", type=Path)
    arguments, rows = parser.parse_args(), [["images", "unchanged test images", *CHANGES]]
    for folder in arguments.folders:
        data = load_dataset(DataSettings(name=str(folder), image_size=SIDE, channels=3))
        originals = [Image.fromarray(x.permute(1, 2, 0).numpy()) for x in data.train.images[:COPIES]]
        copies = (np.stack([change(image) for image in originals]) for change in CHANGES.values())
        tried = [data.test.images, *(torch.from_numpy(x).permute(0, 3, 1, 2) for x in copies)]
        rows.append([folder.name, *(found(images, data.train) for images in tried)])
    print(page := f"# Images counted as copies\n\n{markdown(rows)}\n")
    if arguments.write:
        save("copies", page)


if __name__ == "__main__":
    main()
