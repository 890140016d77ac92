"""Old arguments of the monitor and of the measures."""

import math
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import torch
from torch import Tensor

from stopgrad._compat.calls import Function
from stopgrad.diagnostics.decomposition import Gradient, _cosine, decompose
from stopgrad.diagnostics.diagnosis import Reading
from stopgrad.diagnostics.rules import Readings
from stopgrad.diagnostics.spectra import Scatter
from stopgrad.diagnostics.spread import matrix, unit

ALPHA_FIRST, ALPHA_LAST = 1, 50
FOLLOWED = 4096


class Course(Readings):
    """The readings of a run."""

    def __init__(self, readings: Sequence[Reading]):
        super().__init__(readings)


def monitor(
    new: Function,
    self: Any,
    every: int | None = None,
    budget: float = 0.01,
    out: Any = None,
    writer: Any = None,
    facts: Mapping[str, Any] | None = None,
    first: int = 0,
) -> None:
    """Count the steps from ``first``."""
    new(self, every, budget, out, writer, facts)
    self._step = self._due = first


def step(
    new: Function, self: Any, *args: Any, scalars: Mapping[str, float] | None = None, **kwargs: Any
) -> Reading | None:
    """Put the caller's numbers into the reading, before it is stored and written."""
    read = self._read
    self._read = lambda nodes, loss, model, found, *rest: read(
        nodes, loss, model, {**(scalars or {}), **found}, *rest
    )
    try:
        return new(self, *args, **kwargs)
    finally:
        del self._read


def alpha_req(new: Function, x: Tensor, first: int = ALPHA_FIRST, last: int = ALPHA_LAST) -> Tensor:
    """Fit the exponent to the eigenvalues from ``first`` to ``last``, counted from 1."""
    if not 1 <= first < last:
        raise ValueError(f"first, last: need 1 <= first < last, got {first} and {last}")
    return alpha_of(new, Scatter.of(matrix(x)).eigenvalues(), first, last)


def alpha_of(new: Function, eigenvalues: Tensor, first: int = ALPHA_FIRST, last: int = ALPHA_LAST) -> Tensor:
    """What `alpha_req` is of squared singular values of centred rows."""
    values = eigenvalues[first - 1 : last]
    index = torch.arange(first, first + len(values), dtype=values.dtype, device=values.device).log()
    counts = (values > 0).to(values.dtype)
    logs = torch.where(values > 0, values, 1.0).log()
    index = index - (counts * index).sum() / counts.sum()
    return -(counts * index * logs).sum() / (counts * index.square()).sum()


class ExtraCosines(NamedTuple):
    """The cosines of an extra gradient, including that with the centre of the predictions."""

    o_e_o_z: float
    o_e_o_p: float
    r_e_decorrelation: float


def three_cosines(
    new: Function, cls: type, o_e_o_z: float, o_e_o_p: float, r_e_decorrelation: float
) -> ExtraCosines:
    """Create the old tuple."""
    return ExtraCosines(o_e_o_z, o_e_o_p, r_e_decorrelation)


def extra_cosines(new: Function, gradient: Gradient, z: Tensor, p: Tensor | None = None) -> ExtraCosines:
    """Compare the extra gradient with the centre of ``p`` too."""
    centre, residual = new(gradient, z)
    return ExtraCosines(
        centre, math.nan if p is None else _cosine(gradient.o_e, decompose(unit(p)).center), residual
    )


def without_predictions(self: Any) -> float:
    """Return ``o_e_o_p`` of a call without ``p``, which is not defined."""
    return math.nan
