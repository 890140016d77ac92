"""Search for remedies of a collapse: the nearest values of numbers, and other parts, each tried alone."""

import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import numpy as np

from stopgrad.methods.predictors import Linear
from stopgrad.methods.target import Ema, Same
from stopgrad.theory.predict.answers import Beyond, Prediction
from stopgrad.theory.predict.fates import equations_of, final_state
from stopgrad.theory.predict.learned import Learned
from stopgrad.theory.predict.mode_equations import ModeEquations, ModeInputs, tau_of
from stopgrad.theory.predict.reach import reached

# Number of settings compared at once in a search, and how often the interval is narrowed by this factor
GRID, ROUNDS = 17, 3


def with_remedies(found: Prediction, inputs: ModeInputs) -> Prediction:
    """Add cause and remedies to the prediction of a collapse, see `Prediction`."""
    equations = equations_of(inputs)
    values = dict(equations.parts)
    for name in equations.numbers:
        with contextlib.suppress(Beyond):
            value = _nearest_value(equations, name)
            values |= {} if value is None else {name: value}
    remedy = {name: value for name, value in values.items() if _prevents(inputs, name, value)}
    return replace(found, cause=next(iter(remedy), found.cause), remedy=remedy)


def _prevents(inputs: ModeInputs, name: str, value: Any) -> bool:
    """Return whether some mode survives after a single change."""
    try:
        alive, _, _ = final_state(equations_of(_changed(inputs, name, value)))
    except Beyond:
        return False
    return bool(alive.any())


def _changed(inputs: ModeInputs, name: str, value: Any) -> ModeInputs:
    """Return the inputs with one value or one part changed."""
    if name in ("eta", "alpha_p"):
        return replace(inputs, **{name: value})
    if name == "s0":
        return replace(inputs, s0=value * np.ones(len(inputs.l_d)))
    if name == "ema":
        part: dict[str, Any] = {"target": Ema(tau=value)}
    elif name == "stop_gradient":
        part = {"target": Same(stop_gradient=value)}
    elif name == "predictor":
        part = {"predictor": Linear()}
    else:
        part = {"predictor": inputs.method.predictor.but(eps_form=value)}
    method = reached(inputs.method.but(**part))
    return replace(inputs, method=method, ema=tau_of(method))


def _nearest_value(equations: ModeEquations, name: str) -> Any:
    """Return the nearest value of a number for which some mode survives, or None."""
    x = equations.x

    def safe(values: np.ndarray) -> np.ndarray:
        column = values[:, None]
        changed: dict[str, Any] = {name: x.s0 * column if name == "s0" else column}
        alive: np.ndarray = type(equations)(replace(x, **changed)).survivors()
        return np.asarray(alive.any(axis=-1))

    if name == "eta":
        path = np.append(x.eta * np.geomspace(1, 1e-4, GRID), 0.0)
        if isinstance(equations, Learned) and equations.edge < x.eta:
            path = np.sort(np.append(path, equations.edge))[::-1]
        return _nearest(path, safe) if x.eta > 0 else None
    if name == "alpha_p":
        return _nearest(x.alpha_p * np.geomspace(1, 1e6, GRID), safe)
    if name == "s0":
        factor = _nearest(np.geomspace(1, 1e6, GRID), safe)
        return None if factor is None else _plain(x.s0 * factor)
    slower = _nearest(1 - (1 - x.ema) * np.geomspace(1, 1e-4, GRID), safe)
    faster = _nearest(1 - np.geomspace(1 - x.ema, 1, GRID), safe)
    both = [value for value in (slower, faster) if value is not None]
    return min(both, key=lambda value: abs(np.log((1 - value) / (1 - x.ema))), default=None)


def _nearest(path: np.ndarray, safe: Callable[[np.ndarray], np.ndarray]) -> float | None:
    """Return the first safe value on a path that starts at an unsafe value, or None.

    The error is below 1/4000 of the distance between two points of the path, and on the safe side.
    """
    for _ in range(1 + ROUNDS):
        right = safe(path)
        if not right.any():
            return None
        first = max(int(np.argmax(right)), 1)
        path = np.linspace(path[first - 1], path[first], GRID)
    return float(path[-1])


def _plain(values: np.ndarray) -> float | list[float]:
    return float(values[0]) if np.ptp(values) == 0 else [float(value) for value in values]
