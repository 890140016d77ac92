"""Hooks that neither keep a user's model from being compiled, saved or copied, nor keep it in memory."""

from collections.abc import Callable
from typing import Any
from weakref import WeakMethod

import torch


class Hook:
    """Calls a function outside of compiled graphs, which would keep old values. A copy of it does nothing.

    So a network that is copied or saved while it is monitored is not monitored itself.
    """

    def __init__(self, function: Callable[..., Any] | None = None) -> None:
        self._function = None if function is None else torch.compiler.disable(function)

    def __call__(self, *given: Any) -> Any:
        """Return the result of the function; None in a copy."""
        return None if self._function is None else self._function(*given)

    def __reduce__(self) -> tuple[type["Hook"], tuple[()]]:
        return Hook, ()


def while_in_use(method: Callable[..., None]) -> Hook:
    """Return a hook that calls a method, but does not keep its object alive, and then does nothing.

    Hooks for all optimisers last as long as the process. They would also keep the model in memory.
    """
    known = WeakMethod(method)

    def call(*given: Any) -> None:
        if (own := known()) is not None:
            own(*given)

    return Hook(call)
