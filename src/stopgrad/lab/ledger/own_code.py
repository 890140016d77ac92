"""Carry a user's own parts to the worker of a trial, exactly as they were when the trial was planned."""

import pickle
import sys
from collections.abc import Iterable
from contextlib import ExitStack

import cloudpickle

from stopgrad._utils.own import Own
from stopgrad._utils.own_files import is_users_file
from stopgrad._utils.source_hash import imported_later
from stopgrad.errors import UsageError, first_line


def packed(parts: Iterable[Own]) -> bytes | None:
    """Return the parts with the code of all modules that are not installed; None if there are no parts.

    A worker would import such a module later, when it may have been edited, or not find it at all.

    Raises:
        UsageError: if the code holds something that cannot be copied.
    """
    if not (own := list(parts)):
        return None
    modules = imported_later([part.passed for part in own])
    with ExitStack() as registered:
        for name, module in list(sys.modules.items()):
            file = str(getattr(module, "__dict__", {}).get("__file__"))
            if file.endswith(".py") and is_users_file(name, file) and module.__name__ == name:
                cloudpickle.register_pickle_by_value(module)
                registered.callback(cloudpickle.unregister_pickle_by_value, module)
        try:
            return bytes(cloudpickle.dumps((own, modules)))
        except (pickle.PicklingError, TypeError, ValueError, AttributeError) as error:
            names = ", ".join(part.code for part in own)
            raise UsageError(f"{names}: cannot be sent to another process: {first_line(error)}") from None


def announce(code: bytes | None) -> None:
    """Let the settings of this process find `packed` parts. These come from the caller, never from a file."""
    parts, modules = pickle.loads(code) if code else ((), {})
    sys.modules.update(modules)
    for part in parts:
        part.announced()
