"""The prediction for data that commute: choose the equations for a method, and solve its modes."""

import numpy as np

from stopgrad.errors import UsageError
from stopgrad.methods.predictors import Identity, Spectral
from stopgrad.theory.domain import ROUNDING
from stopgrad.theory.predict.answers import ASSUMPTIONS, Course, ModePrediction, Prediction
from stopgrad.theory.predict.certain import NoPredictor, Unstopped
from stopgrad.theory.predict.directpred import DirectPredEquations
from stopgrad.theory.predict.learned import Learned
from stopgrad.theory.predict.mode_equations import TINY, ModeEquations, ModeInputs, State
from stopgrad.theory.predict.reach import check_steps

# A mode has arrived within this share of its final value, or, if it dies, at this share of its initial value
NEAR = 0.1


def equations_of(inputs: ModeInputs) -> ModeEquations:
    """Return the equations for these inputs.

    Raises:
        UsageError: if any s0 is 0 for DirectPred.
    """
    predictor = inputs.method.predictor
    if isinstance(predictor, Spectral):
        if not inputs.s0.all():
            raise UsageError("s0: 0 leaves a mode at rest for ever; DirectPred needs starts above 0")
        return DirectPredEquations(inputs)
    if isinstance(predictor, Identity):
        return NoPredictor(inputs)
    return Learned(inputs) if inputs.stops else Unstopped(inputs)


def final_state(equations: ModeEquations) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Return which modes survive, and their p and s at the end, or raise `Beyond`. (n,) each"""
    inputs = equations.x
    check_steps(inputs.lr, equations.speed(equations.start, inputs.s0).max())
    alive = equations.survivors()
    p, s = equations.ends(alive)
    check_steps(inputs.lr, equations.speed(p, s).max())
    return alive, p, s


def of_modes(inputs: ModeInputs, steps: int | None = None) -> Prediction:
    """Predict how a training ends, without remedies; ``cause`` is the theory's general cause of a collapse.

    Raises `Beyond` if the theory does not cover the inputs.
    """
    equations = equations_of(inputs)
    alive, p, s = final_state(equations)
    times = arrivals(equations, alive, p, s)
    columns = (inputs.l_d, inputs.l_s, alive, p, s, times, times / inputs.lr)
    modes = tuple(ModePrediction(*row) for row in zip(*(c.tolist() for c in columns), strict=True))
    dead = not alive.any()
    notes = [ASSUMPTIONS, equations.note]
    if inputs.data.dropped > ROUNDING:
        notes.append(f"A share of {inputs.data.dropped:.2g} of the data fits no mode and was left out.")
    return Prediction(
        collapses=dead,
        modes=modes,
        dimension=int(alive.sum()),
        cause=equations.fallback if dead else None,
        remedy={},
        rate=equations.rate if equations.rate else None,
        finished=None if steps is None else bool((times <= inputs.lr * steps).all()),
        notes=tuple(notes),
    )


def followed(inputs: ModeInputs, times: np.ndarray) -> Course:
    """Compute the modes at times (N,) that increase from 0, or raise `Beyond`."""
    equations = equations_of(inputs)
    check_steps(inputs.lr, equations.speed(equations.start, inputs.s0).max())
    path = equations.follow(times[1:])
    check_steps(inputs.lr, equations.speed(path.p, path.w**2).max())
    p, s = np.vstack([equations.start, path.p]), np.vstack([inputs.s0, path.w**2])
    return Course(times, p, s)


def arrivals(equations: ModeEquations, alive: np.ndarray, p: np.ndarray, s: np.ndarray) -> np.ndarray:
    """Return the time at which each mode arrives, see `ModePrediction.time`. (n,)"""
    goal = np.where(p != 0, np.abs(p), np.abs(equations.start))
    end = np.sqrt(s)
    first_unit = _unit(np.where(alive, goal, equations.w0))
    second_unit = _unit(np.where(alive, end, equations.w0))

    def away(now: State) -> np.ndarray:
        """Return the distances of two weights from their final values, scaled to 1 on arrival. (2, ..., n)"""
        first = np.where(alive, now.p - p, now.w) / first_unit
        second = np.where(alive, np.abs(now.w) - end, now.w_a) / second_unit
        return np.abs([first, second]) / NEAR

    t, path = equations.course(lambda now: bool(away(now).max() < 0.99))
    distances = away(path)
    there = np.all(distances <= 1, axis=0)
    later = np.argmax(there, axis=0).clip(min=1)
    mode = np.arange(len(p))
    before, after = (np.log(distances[:, i, mode].clip(min=1e-30)) for i in (later - 1, later))
    # interpolate both separately, because their maximum has a kink where they cross; the later arrival counts
    share = np.divide(
        before, before - after, out=np.zeros_like(before), where=(before > 0) & (before != after)
    ).max(axis=0)
    times = t[later - 1] + share * (t[later] - t[later - 1])
    return np.where(there[0], 0.0, np.where(there.any(axis=0), times, np.inf))


def _unit(size: np.ndarray) -> np.ndarray:
    """Return the sizes, with infinity for 0: nothing moves there, so every distance counts as 0. (n,)"""
    return np.where(size > TINY, size, np.inf)
