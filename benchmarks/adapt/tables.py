"""The names of the sets, and the table of results/small_folders.md."""

import re
from typing import Any

from benchmarks.harness import ROOT, markdown
from stopgrad._utils.files import write_text

PAGE = ROOT / "benchmarks/results/small_folders.md"
SETS = {
    "cells": "blood cells", "eurosat": "EuroSAT", "signs": "traffic signs", "omniglot": "Omniglot",
    "imagenette": "Imagenette", "cifar": "CIFAR-10", "birds": "birds", "coffee": "coffee leaves",
    "plankton": "plankton", "galaxies": "radio galaxies", "nuclei": "colon nuclei",
    "brains": "brain scans", "symptoms": "leaf lesions", "tissue": "tissue slides",
}  # fmt: skip
PRETRAINED = list(SETS)[:6]
UNSEEN = ("imagenette", "omniglot", "nuclei", "brains", "symptoms")
"""The sets on which the constants of `share` and `joining` were not tuned."""
RECIPES = {
    "pretrain": ("**with the teacher**", ["--model=resnet-p"]),
    "unsolved": ("without closed forms", ["--recipe=photographs"]),
}
"""The sides that run ``pretrain --time 3m``: title and flags."""
RIVALS = {
    "dino": "frozen DINOv2-small",
    "resnet": "frozen ResNet-18",
    "lightly": "lightly's BYOL from ResNet-18, 5 minutes",
}


def cell(found: dict[str, float] | None) -> str:
    return "–" if found is None else "{knn:.1f} / {five:.1f}".format(**found)


def write(results: dict[str, Any]) -> None:
    """Replace what stands between ``<!-- recipes -->`` and ``<!-- end -->`` in the page."""
    titles = {side: title for side, (title, _) in RECIPES.items()} | RIVALS
    rows = (
        [title, *(cell(results[side].get(name)) for name in PRETRAINED)] for side, title in titles.items()
    )
    table = markdown([["", *map(SETS.get, PRETRAINED)], *rows])
    marked, page = re.compile(r"(<!-- recipes -->\n).*?(<!-- end -->)", re.DOTALL), PAGE.read_text("utf-8")
    write_text(PAGE, marked.sub(lambda found: f"{found[1]}\n{table}\n{found[2]}", page))
