"""The papers' questions to any method: each removes or replaces one part, and leaves all other settings."""

import re
from collections.abc import Callable
from typing import Any

from stopgrad.config.schema import RunSettings
from stopgrad.errors import UsageError
from stopgrad.methods.method import Method

Changes = dict[str, Any]
"""Settings that replace those of a run whole. A part of which only the kind is given gets the recipe's."""


def _using(settings: RunSettings, letter: str, part: str) -> Method:
    """Return the method; `UsageError` unless its loss has this node."""
    method = settings.full_method
    if not isinstance(method, Method):
        raise UsageError(f"it has no {part}")
    if not method.terms and not any(letter in pair.query + pair.key for pair in method.pairing):
        raise UsageError(f"its loss uses no {part}")
    return method


def _own_network(method: Method, stop_gradient: bool) -> Changes:
    """Return the target that is the online network itself. Any centring stays."""
    if method.target.kind in ("teacher", "expectation"):
        raise UsageError(f"its target is of the kind {method.target.kind}")
    centring = None if method.target.kind == "own" else getattr(method.target, "centring", None)
    return {"target": {"kind": "same", "stop_gradient": stop_gradient, "centring": centring}}


def _without_stop_gradient(settings: RunSettings) -> Changes:
    """No gradient can train a moving average, so that goes too, as in Theorem 2 of Tian et al. 2021."""
    method = settings.full_method
    if not isinstance(method, Method) or not (method.stops_gradient or "sg" in method.functions):
        raise UsageError("it has none")
    pairing = [
        pair.model_dump()
        | {end: re.sub(r"sg\((.*?)\)", r"\1", getattr(pair, end)) for end in ("query", "key")}
        for pair in method.pairing
    ]
    return _own_network(method, stop_gradient=False) | {"pairing": pairing}


def _without_predictor(settings: RunSettings) -> Changes:
    if _using(settings, "p", "predictor").predictor.kind == "identity":
        raise UsageError("it has none")
    return {"predictor": {"kind": "identity"}}


def _without_average(settings: RunSettings) -> Changes:
    """A user's own target is taken for one."""
    method = _using(settings, "t", "target")
    if method.target.kind == "same":
        raise UsageError("it has none")
    return _own_network(method, stop_gradient=True)


def _without_decay(settings: RunSettings) -> Changes:
    own = settings.optimizer
    if not own.weight_decay and not own.predictor.weight_decay:
        raise UsageError("it has none")
    predictor = own.predictor.but(weight_decay=None)
    return {"optimizer": own.but(weight_decay=0.0, final_weight_decay=None, predictor=predictor).model_dump()}


def _spectral(gradient: str) -> Callable[[RunSettings], Changes]:
    def changes(settings: RunSettings) -> Changes:
        method = _using(settings, "p", "predictor")
        if (has_it := method.predictor.kind == "spectral") and method.gradient.kind == gradient:
            raise UsageError("it has that already")
        return {"gradient": {"kind": gradient}} | ({} if has_it else {"predictor": {"kind": "spectral"}})

    return changes


ABLATIONS: dict[str, Callable[[RunSettings], Changes]] = {
    "no stop-gradient": _without_stop_gradient,
    "no predictor": _without_predictor,
    "no moving average": _without_average,
    "no weight decay": _without_decay,
    "DirectPred": _spectral("exact"),
    "IsoLoss": _spectral("straight-through"),
}
"""Name in the table -> its changes to a run. They raise `UsageError` with the reason if there are none."""
