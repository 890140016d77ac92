"""Choose the test images that count: no copy of a labelled training image, and no unreadable file.

Vectors only suggest which training image to look at. The pixels of the two images decide.
"""

from dataclasses import replace
from typing import NamedTuple

import torch
from torch import Tensor
from torch.nn.functional import normalize

from stopgrad._utils.progress import phase
from stopgrad.data.parts import Part, SamplePart
from stopgrad.data.sources import Dataset
from stopgrad.evaluation.copies import DETAILED, NEAR, SIDE, Images, detail, likeness, small_greys
from stopgrad.evaluation.local_changes import SIDES, differ_in_one_place
from stopgrad.evaluation.passes import read
from stopgrad.evaluation.shares import ALONE, Shares

_PAIRS, _PAIRS_ON_GPU, _AT_ONCE = 32, 512, 4096


class Scored(NamedTuple):
    """The ``rows`` of the test part that count, and the entry ``copies`` of a result.

    Data sets with fixed parts keep their copies, so that their figures compare with published ones.
    """

    rows: Tensor
    copies: dict[str, int] | None

    @classmethod
    def of(
        cls, dataset: Dataset, bank: Tensor, test: Tensor, device: torch.device | str = "cpu",
        shares: Shares = ALONE,
    ) -> "Scored":  # fmt: skip
        """Find them by any vectors of ``dataset.probe`` and ``dataset.test``, in all processes together."""
        found = torch.zeros(3, len(dataset.test))
        if dataset.partition is not None and shares.rank == 0:
            with phase("Looking for copies", kept=False):
                found[:2] = torch.stack(find_copies(dataset.test, dataset.probe, test, bank, device))
        found[2, dataset.test.replaced] = 1  # each process knows those that it has read
        exact, near, damaged = shares.gather(found.view(1, -1), shares.world).any(0).view(3, -1)
        rows = torch.nonzero(~(exact | near | damaged))[:, 0]
        if dataset.partition is None:
            return cls(rows, None)
        exact, near = exact & ~damaged, near & ~damaged
        counts = {"exact": exact, "near": near, "of": ~damaged, "left_out": exact | near}
        return cls(rows, {name: int(images.sum()) for name, images in counts.items()})

    def applied(self, dataset: Dataset) -> Dataset:
        """Return the data set with only these test images."""
        is_whole = len(self.rows) == len(dataset.test)
        return dataset if is_whole else replace(dataset, test=dataset.test.take(self.rows))


class Copies(NamedTuple):
    """Which test images, bool (M,), have the same pixels as a training image, and which nearly the same."""

    exact: Tensor
    near: Tensor


def find_copies(
    test: Part, train: Part, queries: Tensor, bank: Tensor, device: torch.device | str = "cpu"
) -> Copies:
    """Compare each test image with its nearest training image, by their vectors (M, D) and (N, D).

    The closest pairs come first. If files have to be decoded, the search ends at a batch without a copy.
    An NVIDIA GPU as ``device`` compares images in memory.
    """
    device = device if torch.device(device).type == "cuda" else "cpu"
    closeness, nearest = _nearest(queries, bank, device)
    exact, near = torch.zeros(2, len(queries), dtype=torch.bool)
    pairs = _PAIRS if device == "cpu" or test.images is None else _PAIRS_ON_GPU
    for rows in closeness.argsort(descending=True, stable=True).split(pairs):
        first, second = _pixels(test, rows, 2 * SIDE), _pixels(train, nearest[rows], 2 * SIDE)
        same = torch.tensor([torch.equal(*pair) for pair in zip(first, second, strict=True)])
        alike = ~same & (not isinstance(test, SamplePart) and likeness(first, second, device).cpu() > NEAR)
        for at in alike.nonzero()[:, 0].tolist():
            alike[at] = _is_same_picture(test, rows[at, None], train, nearest[rows[at, None]])
        exact[rows], near[rows] = same, alike
        if test.images is None and not (same | alike).any():
            break
    return Copies(exact, near)


def _is_same_picture(test: Part, row: Tensor, train: Part, other: Tensor) -> bool:
    """Look closely at two images with the same edges. A dot or a shared background is not enough."""
    first, second = _pixels(test, row, SIDES[-1])[0].cpu(), _pixels(train, other, SIDES[-1])[0].cpu()
    return bool(detail(small_greys([first])) > DETAILED) and not differ_in_one_place(first, second)


def _pixels(part: Part, rows: Tensor, size: int) -> Images:
    return read(part, rows, size) if part.images is None else part.images[rows]


def _standard(vectors: Tensor) -> Tensor:
    return normalize((vectors - vectors.mean(1, keepdim=True)).float())


def _nearest(queries: Tensor, bank: Tensor, device: torch.device | str = "cpu") -> tuple[Tensor, Tensor]:
    """Return the correlation (M,) of each query with its nearest row of the bank, and that row."""
    cosines, rows = [], []
    for some in queries.split(_AT_ONCE):
        asked = _standard(some.to(device))
        found = [(asked @ _standard(part.to(device)).T).max(1) for part in bank.split(_AT_ONCE)]
        values, places = (torch.stack(column) for column in zip(*found, strict=True))
        best, part = values.max(0)
        cosines.append(best)
        rows.append(part * _AT_ONCE + places.gather(0, part[None])[0])
    return torch.cat(cosines).cpu(), torch.cat(rows).cpu()
