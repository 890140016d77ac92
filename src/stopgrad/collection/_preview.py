"""What `classify` would say with the vectors of a pool.

Shapes: N images of the folder, P of them in the pool.
"""

from typing import Any, NamedTuple

import numpy as np
import torch
from numpy.typing import NDArray

from stopgrad.answers.classifier import fit_from
from stopgrad.answers.held_out import hold_out
from stopgrad.answers.labels import Ints, Mask
from stopgrad.answers.model import lead
from stopgrad.answers.trust import ByGroups
from stopgrad.collection._pool import Pool
from stopgrad.record.known import Known


class Preview(NamedTuple):
    """Columns (N,) as in `Fit`. Classes are numbered as in the folder's labels, and -1 outside the pool."""

    predicted: Ints
    leads: NDArray[np.float64]
    left_out: Ints
    doubt: NDArray[np.float64]
    instead: Ints
    """Only for doubtful labels."""
    by_groups: ByGroups | None
    strata: Ints | None
    """``predicted``, if all images were judged as the labelled ones were. Else it would bias the shares."""

    @classmethod
    def of(cls, pool: Pool, known: Known) -> "Preview | None":
        """Fit the labels of the pool; None unless they have two classes."""
        inside, space = known.take(pool.rows), pool.space
        if len(inside.labels.classes) < 2:
            return None
        held = hold_out(space, inside.labels, ~inside.learned, inside.groups)
        fit = fit_from(space, inside.labels, held)
        batches = torch.arange(len(pool.rows)).split(8192)
        support, weights = held.solution.support, held.solution.weights
        scores = torch.cat([space.kernel(rows, support) @ weights for rows in batches])
        numbers = np.array([*map(known.labels.classes.index, inside.labels.classes), -1])

        def of_folder(values: NDArray[Any]) -> NDArray[Any]:
            column = np.full(len(known.lots), -1, values.dtype)
            column[pool.rows] = values
            return column

        predicted, by_groups = of_folder(numbers[scores.argmax(1).numpy()]), None
        if fit.by_groups is not None and known.groups is not None:
            by_groups = ByGroups(of_folder(numbers[fit.by_groups.predicted]), known.groups)
        return cls(
            predicted=predicted,
            leads=of_folder(lead(scores).numpy()),
            left_out=of_folder(numbers[fit.left_out]),
            doubt=of_folder(fit.doubt),
            instead=of_folder(numbers[np.where(fit.doubtful, fit.instead, -1)]),
            by_groups=by_groups,
            strata=predicted if pool.exact.sum() == len(predicted) else None,
        )

    def least_certain(self, number: int, among: Mask) -> Ints:
        """Return the rows that are predicted as a class, in the order of their leads."""
        rows = np.flatnonzero(among & (self.predicted == number))
        return rows[np.argsort(self.leads[rows], kind="stable")]
