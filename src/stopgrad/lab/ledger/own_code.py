"""Carry a user's own parts to the worker of a trial, exactly as they were when the trial was planned."""

import pickle
import re
import sys
from collections.abc import Iterable
from contextlib import ExitStack

import cloudpickle

from stopgrad._utils.own import Own
from stopgrad._utils.source_hash import LIBRARIES
from stopgrad.errors import UsageError, first_line


def packed(parts: Iterable[Own]) -> bytes | None:
    """Return the parts with the code of all modules that are not installed; None if there are no parts.

    A worker would import such a module later, when it may have been edited, or not find it at all.

    Raises:
        UsageError: if the code holds something that cannot be copied.
    """
    if not (own := list(parts)):
        return None
    with ExitStack() as registered:
        for name, module in list(sys.modules.items()):
            file = str(getattr(module, "__dict__", {}).get("__file__"))
            is_users = file.endswith(".py") and not re.search(r"(site|dist)-packages", file)
            if is_users and name.partition(".")[0] not in LIBRARIES and module.__name__ == name:
                cloudpickle.register_pickle_by_value(module)
                registered.callback(cloudpickle.unregister_pickle_by_value, module)
        try:
            return bytes(cloudpickle.dumps(own))
        except (pickle.PicklingError, TypeError, ValueError, AttributeError) as error:
            names = ", ".join(part.code for part in own)
            raise UsageError(f"{names}: cannot be sent to another process: {first_line(error)}") from None


def announce(code: bytes | None) -> None:
    """Let the settings of this process find `packed` parts. These come from the caller, never from a file."""
    for part in pickle.loads(code) if code else ():
        part.announced()
