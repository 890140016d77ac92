"""Solve initial-value problems: many at once (`solve`), a single one (`course`), or matrices (`integrate`).

`solve` gives each problem its own step size. The method is the embedded Runge-Kutta method of order 8 by
Dormand and Prince (Hairer, Norsett and Wanner, Solving Ordinary Differential Equations I, section II.10),
with the coefficients, error estimate and step control of `scipy.integrate.DOP853`. A problem leaves the
batch when it reaches its end time or when ``stop`` marks it as finished. `solve_stiff` is faster for a small
batch whose rates differ widely. All solvers can be cancelled, see :func:`cancel_when`.

Shapes: B problems; a state is a tuple of tensors of shape (B,), one for each unknown.
"""

import functools
import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import numpy as np
import torch
from scipy.integrate import DOP853, odeint, solve_ivp
from torch import Tensor

from stopgrad.errors import UsageError

State = tuple[Tensor, ...]
Arrays = list[np.ndarray]
Rates = Callable[..., State]
"""(t, y, parameters, of=torch) -> dy/dt; elementwise over the batch. ``of`` is the source of exp, sqrt and
where. Small batches are passed as arrays with NumPy, and :func:`course` passes numbers with `Numbers`."""
Stop = Callable[[Tensor, State, State], Tensor]
"""(t, y, parameters) -> bool mask of the problems that are finished."""
Watch = Callable[[Tensor, State, State], tuple[Tensor, Tensor]]
"""(t, y, parameters) -> a quantity and its derivative along the solution."""

Terms = tuple[tuple[int, float], ...]
"""The coefficients of a sum that are not 0, each after its index."""


def _terms(coefficients: object) -> Terms:
    return tuple((j, float(a)) for j, a in enumerate(coefficients) if a != 0)  # type: ignore[arg-type, var-annotated]


STAGES: tuple[tuple[float, Terms], ...] = tuple(
    (float(c), _terms(a)) for c, a in zip(DOP853.C[1:], DOP853.A[1:], strict=True)
)
WEIGHTS = _terms(DOP853.B)
ERROR_5, ERROR_3 = _terms(DOP853.E5), _terms(DOP853.E3)
ORDER = 8
SAFETY, SHRINK, GROW = 0.9, 0.2, 10.0
# Bound on the error of a step where the state is about 0
ATOL = 1e-100
MAX_STEPS = 1_000_000

# Steps between two checks for finished problems
STRIDE = 4
# Below this many problems, compiling takes longer than it saves
WORTH_COMPILING = 500_000
# Bisections of a step to find a minimum. The quantity is flat near it, so its error is about 4 ** -14
BISECTIONS = 14
# Problems solved together: large enough to hide the cost of a call, small enough to stay in the cache
CHUNK_CPU, CHUNK_CUDA = 1 << 16, 1 << 20
# Up to this many problems on a CPU, steps are computed by NumPy, whose calls take less time than torch's
FEW = 2048


_UNWANTED: ContextVar[Callable[[], bool]] = ContextVar("unwanted", default=lambda: False)


class GivenUp(Exception):
    """The computation was cancelled, see :func:`cancel_when`."""


@contextmanager
def cancel_when(unwanted: Callable[[], bool]) -> Iterator[None]:
    """Cancel the solvers that run inside this context, in this thread, once ``unwanted()`` returns True.

    The solvers call ``unwanted`` every few steps.

    Raises:
        GivenUp: from the solver that is cancelled.
    """
    before = _UNWANTED.set(unwanted)
    try:
        yield
    finally:
        _UNWANTED.reset(before)


def check_cancelled() -> None:
    """Raise `GivenUp` if the computation was cancelled; solvers call this every few steps."""
    if _UNWANTED.get()():
        raise GivenUp


@dataclass(frozen=True)
class Solution:
    """Final state of every problem.

    Attributes:
        t: time at which each problem ended: ``t_end``, or earlier if ``stop`` marked it as finished. (B,)
        y: the state at that time.
        lowest: the smallest value of the watched quantity over [0, t], or None without ``watch``. (B,)
    """

    t: Tensor
    y: State
    lowest: Tensor | None


def solve(
    rates: Rates,
    y0: State,
    parameters: State,
    t_end: Tensor,
    *,
    rtol: float = 1e-8,
    atol: float = ATOL,
    stop: Stop | None = None,
    watch: Watch | None = None,
    compiled: bool | None = None,
    progress: Callable[[int], None] | None = None,
) -> Solution:
    """Solve dy/dt = rates(t, y, parameters) from t = 0 for a batch of problems.

    Args:
        y0: initial state, float64 tensors of shape (B,).
        parameters: tensors of shape (B,), passed to ``rates``, ``stop`` and ``watch``.
        t_end: end of each problem, shape (B,), >= 0.
        rtol: bound on the error of a step, relative to the larger of the values before and after it.
        atol: added to that bound. It saves the steps that follow a decay over many orders of magnitude.
        stop: function that marks problems as finished before ``t_end``.
        watch: a quantity whose minimum over time is returned. A minimum inside a step is found by repeating
            the step with a smaller size, so it is as accurate as the state.
        compiled: compile the step with torch.compile (needs a C++ compiler on a CPU); by default for
            large batches.
        progress: called with the number of problems finished since its last call.

    Raises:
        ArithmeticError: if a problem takes more than `MAX_STEPS` steps, or its step size underflows.
    """
    batch = t_end.numel()
    if compiled is None:
        compiled = batch >= WORTH_COMPILING
    advance = _compiled_advance(rates, stop) if compiled else functools.partial(_advance, rates, stop)
    advance = functools.partial(advance, atol=atol)
    chunk = CHUNK_CUDA if t_end.is_cuda else CHUNK_CPU
    parts = []
    for begin in range(0, batch, chunk):
        rows = slice(begin, begin + chunk)
        part = _solve_chunk(
            advance, rates, tuple(y[rows] for y in y0), tuple(p[rows] for p in parameters), t_end[rows],
            rtol, atol, watch, progress,
        )  # fmt: skip
        parts.append(part)
    return Solution(
        t=torch.cat([part.t for part in parts]),
        y=tuple(torch.cat(rows) for rows in zip(*(part.y for part in parts), strict=True)),
        lowest=None
        if watch is None
        else torch.cat([part.lowest for part in parts if part.lowest is not None]),
    )


def solve_stiff(
    rates: Rates, y0: State, parameters: State, t_end: Tensor, *, rtol: float, atol: float
) -> Solution:
    """Solve a small batch as one system with a banded Jacobian, by LSODA. The arguments are those of `solve`.

    An explicit method needs short steps as long as any rate is high, even where the solution rests. LSODA
    changes to an implicit one there. All problems share its steps, in time as a share of their ``t_end``.

    Raises:
        ArithmeticError: if a problem cannot be solved.
    """
    end, given, unknowns = t_end.cpu().numpy(), [value.cpu().numpy() for value in parameters], len(y0)

    def slopes(y: np.ndarray, share: float) -> np.ndarray:
        check_cancelled()
        with np.errstate(over="ignore"):  # the result is checked
            return (end * np.array(rates(share * end, y.reshape(-1, unknowns).T, given, np))).T.ravel()

    start, band = torch.stack(y0, dim=1).cpu().numpy().ravel(), unknowns - 1
    (_, found), told = odeint(
        slopes, start, (0, 1), ml=band, mu=band, rtol=rtol, atol=atol, mxstep=MAX_STEPS, full_output=True
    )
    if told["message"] != "Integration successful." or not np.isfinite(found).all():  # odeint only warns
        raise ArithmeticError("the solver for stiff problems has not reached the end")
    return Solution(t_end, torch.from_numpy(found).to(t_end).view(-1, unknowns).unbind(1), None)


class Numbers:
    """exp, sqrt and where for single numbers, on which those of torch take ten times as long."""

    exp, sqrt = staticmethod(math.exp), staticmethod(math.sqrt)
    where = staticmethod(lambda condition, yes, no: yes if condition else no)


def course(rates: Rates, y0: State, parameters: State, times: Tensor, *, rtol: float) -> State:
    """Solve ONE problem by `scipy.integrate.solve_ivp` (DOP853).

    The arguments are those of :func:`solve`, with tensors of shape (1,). ``times`` increase, and y0 is the
    state at the first. The result has the unknowns at these times, (N,) each, on the device of ``times``.
    """
    given = [value.item() for value in parameters]

    def slopes(t: float, y: np.ndarray) -> State:
        check_cancelled()
        return rates(t, y.tolist(), given, Numbers)

    at = times.tolist()
    start = [value.item() for value in y0]
    found = solve_ivp(slopes, (at[0], at[-1]), start, "DOP853", at, rtol=rtol, atol=ATOL)
    return tuple(torch.from_numpy(found.y).to(times.device))


Front = tuple[Tensor, Tensor, State, State]
"""Current state of a batch of problems: t, next step size h (0 if finished), y and dy/dt."""
Advance = Callable[[Front, State, Tensor, float], Front]
Stepped = tuple[State, State, State, State]
"""After a step: y, dy/dt, and the error estimates of orders 5 and 3, divided by the step size."""


def _solve_chunk(
    advance: Advance,
    rates: Rates,
    y0: State,
    parameters: State,
    t_end: Tensor,
    rtol: float,
    atol: float,
    watch: Watch | None,
    progress: Callable[[int], None] | None,
) -> Solution:
    t = torch.zeros_like(t_end)
    f0 = rates(t, y0, parameters)
    h = torch.minimum(_first_step(rates, t, y0, f0, parameters, rtol, atol), t_end)
    front: Front = (t, h, y0, f0)
    watched = None if watch is None else watch(t, y0, parameters)
    lowest = None if watched is None else watched[0]
    end = Solution(t.clone(), tuple(y.clone() for y in y0), None if lowest is None else lowest.clone())
    index = torch.arange(t_end.numel(), device=t_end.device)
    taken = 0
    while index.numel():
        check_cancelled()
        for _ in range(STRIDE):
            before, front = front, advance(front, parameters, t_end, rtol)
            if watch is not None and watched is not None and lowest is not None:
                slope, watched = watched[1], watch(front[0], front[2], parameters)
                lowest = torch.minimum(lowest, watched[0])
                # near a minimum, the quantity stays above its tangent
                deepest = watched[0] - watched[1] * (front[0] - before[0])
                matters = deepest < lowest - rtol * lowest.abs()
                turned = ((slope < 0) & (watched[1] > 0) & matters).nonzero()[:, 0]
                if turned.numel():
                    inside = _minimum(rates, watch, before, front, parameters, turned)
                    lowest[turned] = torch.minimum(lowest[turned], inside)
        taken += STRIDE
        alive = front[1] > 0
        if taken > MAX_STEPS or bool(((front[0] + front[1] == front[0]) & alive).any()):
            raise ArithmeticError(
                f"the solver is stuck after {taken} steps near t = {float(front[0].max()):g}"
            )
        left = int(alive.sum())
        if left > 0.75 * index.numel():
            continue
        gone = index[~alive]
        for whole, part in zip((end.t, *end.y), (front[0], *front[2]), strict=True):
            whole[gone] = part[~alive]
        if end.lowest is not None and lowest is not None:
            end.lowest[gone] = lowest[~alive]
            lowest = lowest[alive]
            watched = None if watched is None else (watched[0][alive], watched[1][alive])
        if progress is not None:
            progress(index.numel() - left)
        index, t_end = index[alive], t_end[alive]
        parameters = tuple(p[alive] for p in parameters)
        t, h, y, f = front
        front = (t[alive], h[alive], tuple(a[alive] for a in y), tuple(a[alive] for a in f))
    return end


def _sum(terms: Terms, slopes: list[State], i: int) -> Tensor:
    """Weighted sum of the stages' slopes of unknown i."""
    (first, weight), *rest = terms
    total = slopes[first][i] * weight
    for j, a in rest:
        total = torch.add(total, slopes[j][i], alpha=a)
    return total


def _are_few(t: Tensor, *others: Tensor) -> bool:
    """Return whether NumPy computes the step of a batch. NumPy and torch differ only by rounding."""
    return t.is_cpu and len(t) <= FEW and not any(value.requires_grad for value in (t, *others))


def _step(rates: Rates, t: Tensor, h: Tensor, y: State, f: State, parameters: State) -> State:
    """Return the state after one step of size h from y, where the slope is f."""
    if not _are_few(t, h, *y, *f, *parameters):
        return _torch_step(rates, t, h, y, f, parameters)[0]
    return _tensors(_numpy_step(rates, t.numpy(), h.numpy(), _arrays(y), _arrays(f), _arrays(parameters))[0])


def _torch_step(rates: Rates, t: Tensor, h: Tensor, y: State, f: State, parameters: State) -> Stepped:
    slopes = [f]
    for c, row in STAGES:
        stage = tuple(torch.addcmul(y[i], h, _sum(row, slopes, i)) for i in range(len(y)))
        slopes.append(rates(torch.add(t, h, alpha=c), stage, parameters))
    new = tuple(torch.addcmul(y[i], h, _sum(WEIGHTS, slopes, i)) for i in range(len(y)))
    slopes.append(rates(t + h, new, parameters))
    error_5 = tuple(_sum(ERROR_5, slopes, i) for i in range(len(y)))
    error_3 = tuple(_sum(ERROR_3, slopes, i) for i in range(len(y)))
    return new, slopes[-1], error_5, error_3


@np.errstate(all="ignore")  # a step that is too long may overflow, and is then rejected
def _numpy_step(
    rates: Rates, t: np.ndarray, h: np.ndarray, y: Arrays, f: Arrays, parameters: Arrays
) -> tuple[np.ndarray, np.ndarray, np.ndarray, np.ndarray]:
    """Return the parts of `Stepped`, each with a row for each unknown."""
    start = np.array(y)
    times = t + DOP853.C[:, None] * h
    slopes = np.empty((DOP853.n_stages + 1, *start.shape))
    slopes[0] = f

    def weighted(weights: np.ndarray) -> np.ndarray:
        # unlike a matrix product, einsum rounds alike at every place of the batch
        return np.einsum("s,sub->ub", weights, slopes[: len(weights)])

    for stage in range(1, DOP853.n_stages):
        state = start + h * weighted(DOP853.A[stage, :stage])
        slopes[stage] = rates(times[stage], state, parameters, np)
    new = start + h * weighted(DOP853.B)
    slopes[-1] = rates(t + h, new, parameters, np)
    return new, slopes[-1], weighted(DOP853.E5), weighted(DOP853.E3)


def _arrays(values: State) -> Arrays:
    return [value.numpy() for value in values]


def _tensors(values: Iterable[np.ndarray]) -> State:
    return tuple(map(torch.from_numpy, values))


def _advance(
    rates: Rates,
    stop: Stop | None,
    front: Front,
    parameters: State,
    t_end: Tensor,
    rtol: float,
    atol: float = ATOL,
    compiled: bool = False,
) -> Front:
    """Try one step for every problem, and accept it where its error is within bounds."""
    t, h, y, f = front
    if compiled or not _are_few(t, h, *y, *f, *parameters, t_end):
        t, h, y, f = _controlled(front, _torch_step(rates, t, h, y, f, parameters), t_end, rtol, atol, torch)
    else:
        before = (t.numpy(), h.numpy(), _arrays(y), _arrays(f))
        with np.errstate(all="ignore"):
            after = _controlled(
                before, _numpy_step(rates, *before, _arrays(parameters)), t_end.numpy(), rtol, atol, np
            )
        t, h = _tensors(after[:2])
        y, f = _tensors(after[2]), _tensors(after[3])
    if stop is not None:
        h = torch.where(stop(t, y, parameters), 0.0, h)
    return t, h, y, f


def _controlled(front: Any, stepped: Any, t_end: Any, rtol: float, atol: float, of: Any) -> Any:
    """Return the `Front` after a step that was tried, in tensors or arrays; ``of`` is torch or NumPy."""
    t, h, y, f = front
    new, slope, error_5, error_3 = stepped
    square_5 = square_3 = 0.0
    for i in range(len(y)):
        scale = of.maximum(of.abs(y[i]), of.abs(new[i])) * rtol + atol
        square_5 = square_5 + of.square(error_5[i] / scale)
        square_3 = square_3 + of.square(error_3[i] / scale)
    error = h * square_5 / of.sqrt((square_5 + 0.01 * square_3) * len(y) + 1e-300)
    factor = (SAFETY * error.clip(min=1e-20) ** (-1 / ORDER)).clip(SHRINK, GROW)
    taken = (error <= 1) & (h > 0)  # false for nan too
    t = of.where(taken, t + h, t)
    y = tuple(of.where(taken, new[i], y[i]) for i in range(len(y)))
    f = tuple(of.where(taken, slope[i], f[i]) for i in range(len(f)))
    return t, of.minimum(h * of.where(of.isfinite(error), factor, SHRINK), t_end - t), y, f


@functools.cache
def _compiled_advance(rates: Rates, stop: Stop | None) -> Callable[..., Front]:
    return torch.compile(
        functools.partial(_advance, rates, stop, compiled=True), dynamic=True, fullgraph=True
    )


def _first_step(
    rates: Rates, t: Tensor, y: State, f: State, parameters: State, rtol: float, atol: float
) -> Tensor:
    """First step size (Hairer, Norsett and Wanner, section II.4)."""

    def size(values: State) -> Tensor:
        parts = [(v / (atol + rtol * a.abs())).square() for v, a in zip(values, y, strict=True)]
        return (sum(parts[1:], parts[0]) / len(parts)).sqrt()

    d0, d1 = size(y), size(f)
    small = (d0 < 1e-5) | (d1 < 1e-5) | ~d1.isfinite()
    h0 = torch.where(small, 1e-6, 0.01 * d0 / d1)
    ahead = rates(t + h0, tuple(torch.addcmul(a, h0, b) for a, b in zip(y, f, strict=True)), parameters)
    d2 = size(tuple(b - a for a, b in zip(f, ahead, strict=True))) / h0
    steepest = torch.maximum(d1, d2)
    h1 = torch.where(
        steepest <= 1e-15, (h0 * 1e-3).clamp(min=1e-6), (0.01 / steepest.clamp(max=1e200)).pow(1 / ORDER)
    )
    return torch.minimum(100 * h0, h1)


def _minimum(
    rates: Rates, watch: Watch, before: Front, after: Front, parameters: State, rows: Tensor
) -> Tensor:
    """Find the minimum inside a step by bisection on the sign of the slope; each trial is a new step."""
    t, y, f = before[0][rows], tuple(a[rows] for a in before[2]), tuple(a[rows] for a in before[3])
    parameters = tuple(p[rows] for p in parameters)
    h = after[0][rows] - t
    low, high = torch.zeros_like(h), torch.ones_like(h)
    lowest = torch.full_like(h, torch.inf)
    for _ in range(BISECTIONS):
        middle = (low + high) / 2
        there = _step(rates, t, middle * h, y, f, parameters)
        value, slope = watch(t + middle * h, there, parameters)
        lowest = torch.minimum(lowest, value)
        low, high = torch.where(slope < 0, middle, low), torch.where(slope < 0, high, middle)
    return lowest


Blocks = tuple[np.ndarray, ...]


def integrate(rates: Callable[[Blocks], Blocks], start: Blocks, t: np.ndarray, rtol: float) -> Blocks:
    """Solve an autonomous system of matrix differential equations by `scipy.integrate.DOP853`.

    The error of a step is bounded relative to the largest current entry of each matrix. So the solution stays
    accurate for a matrix that decays by many orders of magnitude, and for an entry that passes through 0.
    Values come from the solver's dense output.

    Returns:
        Each matrix at the N times ``t``, which increase from 0, along a new first axis of length N.

    Raises:
        UsageError: if the solution leaves the range of float64.
        ArithmeticError: if the solver takes more than `MAX_STEPS` steps.
    """
    sizes = [block.size for block in start]
    places = [slice(low, high) for low, high in pairwise([0, *np.cumsum(sizes).tolist()])]
    layout = [(place, block.shape) for place, block in zip(places, start, strict=True)]

    def slopes(_: float, y: np.ndarray) -> np.ndarray:
        # slices instead of np.split, which takes as long as the rates of a small system
        blocks = [y[place].reshape(shape) for place, shape in layout]
        return np.concatenate(rates(tuple(blocks)), axis=None)

    def bounds(y: np.ndarray) -> np.ndarray:
        largest = np.array([np.abs(y[place]).max() for place in places])
        # a matrix of zeros, such as the start of a target, has no scale yet
        largest[largest == 0] = 1e-8 * largest.max() + 1e-300
        return rtol * np.repeat(largest.clip(min=1e-140), sizes)  # the solver squares error / bound

    y0 = np.concatenate([block.reshape(-1) for block in start])
    out = np.tile(y0, (len(t), 1))
    done, steps = int(np.searchsorted(t, 0.0, side="right")), 0
    with np.errstate(over="ignore", invalid="ignore"):
        solver = DOP853(slopes, 0.0, y0, t[-1], rtol=rtol, atol=bounds(y0))
        while done < len(t):
            check_cancelled()
            solver.atol = bounds(solver.y)
            solver.step()
            steps += 1
            if solver.status == "failed" or not np.isfinite(solver.y).all():
                raise UsageError(
                    f"t: the flow leaves the range of float64 near t = {solver.t:g}; end before it"
                )
            if steps > MAX_STEPS:
                raise ArithmeticError(f"the solver is stuck after {steps} steps near t = {solver.t:g}")
            reached = int(np.searchsorted(t, solver.t, side="right"))
            if reached > done:
                out[done:reached] = solver.dense_output()(t[done:reached]).T
                done = reached
    return tuple(out[:, place].reshape(-1, *block.shape) for place, block in zip(places, start, strict=True))
