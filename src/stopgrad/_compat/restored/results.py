"""Tuples that can also be used like the results of 0.1.0."""

from typing import Any

from stopgrad._compat.calls import Function, find
from stopgrad._compat.table import RESTORED
from stopgrad._compat.warning import deprecated


class _State(tuple[Any, ...]):
    def __call__(self) -> tuple[Any, ...]:
        deprecated("Modes.state()", "Modes.state")
        return tuple(self)


def state(new: Function, self: Any) -> tuple[Any, ...]:
    """Return the state of modes, which was a method."""
    return _State(new(self))


class _Regime(tuple[Any, ...]):
    mode: Any

    def __getattr__(self, name: str) -> Any:
        if name not in ("name", "text", "collapses", "fate"):
            raise AttributeError(f"'tuple' object has no attribute '{name}'")
        deprecated(f"regime(mode).{name}", "name, text = regime(mode), and fate(mode)")
        old = find(RESTORED + "theory:regime")(lambda _: self, self.mode, fate=name in ("collapses", "fate"))
        return getattr(old, name)


def regime(new: Function, mode: Any) -> tuple[Any, ...]:
    """Return the name and the text of a regime, which were attributes."""
    found = _Regime(new(mode))
    found.mode = mode
    return found
