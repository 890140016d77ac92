"""The pixels decide what is a copy, even if all vectors are equal."""

import numpy as np
import torch
from PIL import Image

from stopgrad.answers import neighbours
from stopgrad.answers.duplicates import find_groups
from stopgrad.evaluation.copies import small_greys


def picture(seed):
    return Image.fromarray(np.random.default_rng(seed).integers(120, 220, (9, 9), np.uint8)).resize((96, 96))


def groups(pictures):
    pixels = [np.array(one) for one in pictures]
    greys = small_greys([torch.from_numpy(one)[None] for one in pixels])
    found = find_groups(torch.ones(len(pixels), 4), greys, np.array([hash(one.tobytes()) for one in pixels]))
    return [rows.tolist() for rows in found]


def test_copies_form_groups_of_any_size_and_turned_images_do_not():
    pictures = [picture(seed) for seed in range(20)]
    pictures += [picture(0), picture(1).crop((7, 2, 94, 90)), picture(2).rotate(90)]
    pictures += [picture(3).resize((side, side)) for side in range(50, 62)]
    assert groups(pictures) == [[0, 20], [1, 21], [3, *range(23, 35)]]


def test_dots_blank_images_and_shared_borders_are_no_copies():
    y, x = np.mgrid[-48:48, -48:48]
    dots = [(250 * np.exp(-(x**2 + y**2) / width)).astype(np.uint8) for width in range(10, 20)]
    blank = [np.full((96, 96), grey, np.uint8) for grey in (0, 90, 255)]
    framed = [(np.array(picture(seed)) // 4 + 150) * (np.hypot(x, y) < 35) for seed in range(8)]
    assert groups([*dots, *blank, *framed]) == []


def test_the_smallest_folders():
    assert groups([picture(0)]) == groups([picture(0), picture(1)]) == []
    assert groups([picture(0)] * 2) == groups([picture(0), picture(0).resize((60, 60))]) == [[0, 1]]


def test_the_large_index_finds_the_same_pairs(monkeypatch):
    vectors = torch.randn(300, 8, generator=torch.Generator().manual_seed(0))
    exact = set(map(tuple, neighbours.near_pairs(vectors, 2).tolist()))
    monkeypatch.setattr(neighbours, "EXACT", 10)
    assert len(exact & set(map(tuple, neighbours.near_pairs(vectors, 2).tolist()))) > 0.98 * len(exact)
