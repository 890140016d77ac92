"""Recognise a folder of masks by its pixels, where neither its name nor its format shows what it is."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache, lru_cache
from itertools import islice, permutations
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import adaptive_avg_pool2d, normalize

from stopgrad.data.decoding.decode import UnreadableImage, denied_as_unreadable, open_raster
from stopgrad.data.decoding.formats.raster import Form, Values
from stopgrad.data.finding.folder_index import FolderIndex
from stopgrad.data.labels.folders.folder_layout import Folder, image_names

_LOOKED_AT, _MOST_NAMES, _MOST_VALUES, _GRID = 8, 8, 75_000_000, 64
"""Files that are decoded for a folder; limits for the names at one level and for a file; cells of edges."""
_SPECKS, _WINDOW = 0.01, 512
"""The most single pixels in a mask, as a share of its edges; the side of a sample of a large file."""
_FILLED = 0.6
"""In a mask, more than this share of the objects' pixels equal their neighbours. In lines, fewer do."""
Images = Mapping[Folder, Mapping[str, int]]


class MaskFolders(NamedTuple):
    """The ``folders`` of one name that look like masks of those called ``beside``, "" for the folder above.

    ``fit`` says whether their outlines follow the edges in these images.
    """

    folders: set[Folder]
    beside: str
    fit: bool


def like_masks(index: FolderIndex, images: Images) -> Iterator[MaskFolders]:
    """Yield folders of filled shapes whose files have the names and sizes of pictures beside or above."""

    @lru_cache(maxsize=2)
    def values(row: int) -> Values:
        try:
            with denied_as_unreadable(index.store), open_raster(index.store.open(row)) as raster:
                return raster.frame(0)[: raster.form.bands]
        except UnreadableImage:
            return np.zeros((1, 1, 1))

    kind = cache(lambda row: is_mask(values(row)))
    for depth in range(max(map(len, images), default=0)):
        named = defaultdict[str, list[Folder]](list)
        for folder in images:
            if len(folder) > depth:
                named[folder[depth]].append(folder)
        if len(named) > _MOST_NAMES:
            continue
        for name, other in permutations([*named, ""], 2):
            pairs = _pairs(index, images, named.get(name, []), depth, other)
            masks = []
            for mask, picture in pairs:
                if kind(mask) is False:
                    break
                if kind(mask) and kind(picture) is False:
                    masks.append([_edges(values(mask), True), _edges(values(picture), False)])
            if len(masks) > len(pairs) / 3:
                outlines, pictures = map(torch.stack, zip(*masks, strict=True))
                own = int(((outlines @ pictures.T).argmax(1) == torch.arange(len(masks))).sum())
                yield MaskFolders({one[: depth + 1] for one in named[name]}, other, own > len(masks) / 2 > 1)


def _pairs(
    index: FolderIndex, images: Images, folders: list[Folder], depth: int, other: str
) -> list[tuple[int, int]]:
    """Return the rows of some files, each with its namesake below ``other``; none if several lack one."""
    chosen, pairs, count = folders[:: 1 + len(folders) // (_LOOKED_AT + 1)], [], 0
    checks = index.checks

    def sides(row: int) -> tuple[int, int] | None:
        form, height, width = (
            Form(*checks.forms[row].tolist()),
            int(checks.height[row]),
            int(checks.width[row]),
        )
        return (height, width) if form.frames == 1 and form.bands * height * width <= _MOST_VALUES else None

    for folder in chosen:
        own = images[folder]
        beside = images.get((*folder[:depth], *filter(None, [other]), *folder[depth + 1 :]), {})
        for name in islice(own, 0, None, 1 + len(own) * len(chosen) // (_LOOKED_AT + 1)):
            count += 1
            if beside and (wanted := sides(own[name])):
                rows = (beside[one] for one in image_names(name, next(iter(beside))) if one in beside)
                pairs += [(own[name], row) for row in rows if sides(row) == wanted][:1]
    return pairs if len(pairs) >= 0.75 * count else []


def is_mask(values: Values) -> bool | None:
    """Whether values (C, H, W) show filled shapes without any texture.

    None if they are all the same, or have specks, as pictures with few levels of grey do.
    """
    top, left = (max(0, side // 2 - _WINDOW // 2) for side in values.shape[1:])
    if top + left > _WINDOW and is_mask(values[:, top : top + _WINDOW, left : left + _WINDOW]) is False:
        return False  # most large images need no more work
    sample = values[:, :: 1 + values.shape[1] // _WINDOW, :: 1 + values.shape[2] // _WINDOW]
    dark, bright = int((sample < 32).sum()), int((sample > 223).sum())
    if values.dtype == np.uint8 and sample.size - dark - bright < 0.1 * min(dark, bright):
        values, sample = values > 127, sample > 127  # black and white, with the noise of JPEG
    levels, counts = np.unique(sample[0], return_counts=True)
    usual = sample[:, sample[0] == levels[counts.argmax()]][:, :1, None]
    if not usual.size or not (inside := (values[:, :-1, :-1] != usual).any(0)).any():
        return None
    right, below = _changes(values)
    if (right | below)[inside].mean() > 1 - _FILLED:
        return False
    specks = (right[1:, 1:] & right[1:, :-1] & below[1:, 1:] & below[:-1, 1:]).sum()
    return True if specks <= _SPECKS * right.sum() else None


def _changes(values: Values) -> tuple[Values, Values]:
    """Return where a pixel differs from that to its right, and from that below it, bool (H - 1, W - 1)."""
    own = values[:, :-1, :-1]
    return np.asarray((own != values[:, :-1, 1:]).any(0)), np.asarray((own != values[:, 1:, :-1]).any(0))


def _edges(values: Values, of_mask: bool) -> Tensor:
    """Return the strength of the edges on a coarse grid, as a centred vector of length 1."""
    if of_mask:
        edges = torch.from_numpy(np.logical_or(*_changes(values))).float()
    else:
        grey = torch.from_numpy(np.nan_to_num(values.mean(0, np.float32)))
        edges = grey.diff(dim=0)[:, :-1].abs() + grey.diff(dim=1)[:-1].abs()
    coarse = adaptive_avg_pool2d(edges[None], _GRID).flatten()
    return normalize(coarse - coarse.mean(), dim=0)
