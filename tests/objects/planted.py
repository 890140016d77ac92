"""Fields of cells with a file for each stain. Their class is planted in one stain and one place."""

from pathlib import Path

import numpy as np
import tifffile
from scipy.ndimage import gaussian_filter

from .fields import save, write_rows

STAINS, STEP, ACROSS, RADIUS = ("w1", "w2", "w3", "w4"), 48, 4, 8
KINDS = ("plain", "marked")
RINGS = {"object": (-1, RADIUS - 2), "rim": (RADIUS + 2, RADIUS + 7), "surroundings": (RADIUS + 12, 99)}
"""Where a cause lies, in pixels from the middle of its cell."""


def write_planted(folder, place="object", stain="w2", fields=8, seed=0):
    """Write images, masks, and labels.csv with half of the cells. Return all kinds by file and number.

    With the place "shape", marked cells are long. With "neighbours", all cells of a field have one kind, and
    only the unlabelled half shows it. With None, nothing does.
    """
    random, rows, kinds = np.random.default_rng(seed), [("file", "x", "y", "label")], {}
    down, across = np.indices((STEP, STEP)) - (STEP - 1) / 2
    for number in range(fields):
        noise = random.normal(size=(len(STAINS), ACROSS * STEP, ACROSS * STEP))
        values, mask = 400 + 150 * gaussian_filter(noise, (0, 1, 1)), np.zeros(noise.shape[1:], "u2")
        for at, (row, column) in enumerate(np.ndindex(ACROSS, ACROSS)):
            square = np.s_[STEP * row : STEP * (row + 1), STEP * column : STEP * (column + 1)]
            kind, is_labelled = (
                number % 2 if place == "neighbours" else random.integers(2),
                (row + column) % 2,
            )
            radii = np.hypot(down * (1.8 if place == "shape" and kind else 1), across)
            mask[square][radii <= RADIUS] = at + 1
            values[:, *square] += (radii <= RADIUS) * random.uniform(400, 600, (len(STAINS), 1, 1))
            if ring := RINGS.get("object" if place == "neighbours" and not is_labelled else place):
                values[STAINS.index(stain), *square] += 700 * kind * ((ring[0] < radii) & (radii <= ring[1]))
            kinds[name := f"f{number}_w1.tif", str(at + 1)] = KINDS[kind]
            rows += [(name, STEP * column + STEP // 2, STEP * row + STEP // 2, KINDS[kind])] * is_labelled
        Path(folder, "images").mkdir(parents=True, exist_ok=True)
        for own, plane in zip(STAINS, values, strict=True):
            tifffile.imwrite(f"{folder}/images/f{number}_{own}.tif", plane.astype("u2"))
        save(f"{folder}/masks/f{number}_w1_mask.tif", mask)
    write_rows(f"{folder}/labels.csv", rows)
    return kinds


def data_of(folder, **more):
    """Return the data settings of such a folder."""
    places = {"name": f"{folder}/images", "objects": f"{folder}/masks"}
    return places | {"channel_files": STAINS, "workers": 0} | more
