"""What a well's place on the plate does to it, as the wells of other compounds show.

The model has a gradient along rows and columns. The edge, a row or a column also gets an effect of its own if
enough such wells lie there. Active compounds are outliers of this model, and get little weight.

Shapes: W wells of one plate, D width of the profiles, K terms of the model.
"""

from typing import NamedTuple

import numpy as np

from stopgrad.screening.profiles import Floats, Ints, Mask

CAUSES = ("rows", "columns", "edge")
PEERS = 3
"""So many quiet wells must show the effect of a row, a column or the edge."""
QUIET = 1.5
"""A well loses weight beyond this multiple of the usual distance from the model."""
UNKNOWN, _RIDGE, _STEPS = 1e3, 1e-7, 12


class Expected(NamedTuple):
    """What their places do to n wells.

    Attributes:
        effects: (n, D), as far as wells outside these n show them.
        covariance: (n, n), of their errors, in units of a well's variance. It is above `UNKNOWN` for
            what those wells do not show.
    """

    effects: Floats
    covariance: Floats


class Positions:
    """The wells of one plate.

    Args:
        profiles: (W, D).
        variances: (W,), relative to that of a usual well.
        rows, columns: (W,), from 0 on.
        is_edge, is_control: (W,).
        is_peer: (W,), the wells that may well be like the controls.
    """

    def __init__(
        self, profiles: Floats, variances: Floats, rows: Ints, columns: Ints, is_edge: Mask, is_control: Mask,
        is_peer: Mask,
    ) -> None:  # fmt: skip
        self._profiles, self._variances, self._is_control = profiles, variances, is_control
        lines = [one[:, None] == np.unique(one) for one in (rows, columns)]
        slopes = [(one - one.mean()) / 12 for one in (rows, columns)]
        self._terms = np.column_stack([np.ones(len(rows)), *slopes, *lines, is_edge]).astype(float)
        self._causes = np.array([-1, 0, 1, *[0] * lines[0].shape[1], *[1] * lines[1].shape[1], 2])
        self._is_edge, self._weights = is_edge, is_peer / variances
        if is_peer.any():
            self._weigh(is_peer)

    def expected(self, wells: Ints, is_related: Mask) -> Expected:
        """Return what is expected of some wells, from the peers that are not related to the tested ones."""
        terms, _, inverse, coefficients = self._fit(np.where(is_related, 0, self._weights), False)
        own = terms[wells]
        return Expected(own @ coefficients, own @ inverse @ own.T)

    def beside_controls(self, wells: Ints, is_related: Mask) -> tuple[Floats, Floats]:
        """Return how much (3, n, D) each of the `CAUSES` sets some wells apart from the controls.

        Also return how uncertain (3,) that is.
        """
        terms, causes, inverse, coefficients = self._fit(np.where(is_related, 0, self._weights), True)
        apart = (terms[wells] - terms[self._is_control].mean(0)) * (causes == np.arange(3)[:, None])[:, None]
        return apart @ coefficients, apart.mean(1) @ inverse @ apart.mean(1).sum(0)

    def _fit(self, weights: Floats, with_controls: bool) -> tuple[Floats, Ints, Floats, Floats]:
        """Return the terms (W, K), their causes, and the covariance and values (K, D) of their factors."""
        is_used = self._shown_terms(weights)
        terms, weights = self._terms[:, is_used], weights + with_controls * self._is_control / self._variances
        inverse = np.linalg.inv((terms.T * weights) @ terms + _RIDGE * np.eye(terms.shape[1]))
        return terms, self._causes[is_used], inverse, inverse @ (terms.T * weights) @ self._profiles

    def _shown_terms(self, weights: Floats) -> Mask:
        is_used = (weights * self._variances > 0.5) @ self._terms >= PEERS
        is_used[:3] = True
        is_known = (weights * self._variances > 0.5) | self._is_control
        is_used[-1] = min(is_known[self._is_edge].sum(), is_known[~self._is_edge].sum()) >= PEERS
        return np.asarray(is_used)

    def _weigh(self, is_peer: Mask) -> None:
        """Fit the model again and again, each time with less weight for the peers that it does not fit."""
        for _ in range(_STEPS):
            terms, _, _, coefficients = self._fit(self._weights, True)
            distances = np.linalg.norm(self._profiles - terms @ coefficients, axis=1) / self._variances**0.5
            usual = max(np.median(distances[is_peer | self._is_control]), 1e-12)
            self._weights = is_peer / self._variances / np.maximum(distances / (QUIET * usual), 1) ** 4
