"""Choose the test images that count: no copy of a labelled training image, and no unreadable file."""

from dataclasses import replace
from typing import NamedTuple

import torch
from torch import Tensor

from stopgrad._utils.progress import phase
from stopgrad.data.sources import Dataset
from stopgrad.evaluation.copies import find_copies
from stopgrad.evaluation.shares import ALONE, Shares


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
