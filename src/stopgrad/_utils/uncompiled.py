"""Keep a function out of the graphs of ``torch.compile``."""

from collections.abc import Callable
from functools import wraps
from typing import ParamSpec, TypeVar

import torch

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")


def uncompiled(function: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    """Like ``torch.compiler.disable``, but without importing the compiler, which takes seconds."""

    @wraps(function)
    def call(*args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
        own: Callable[Arguments, Result] = function
        if torch.compiler.is_compiling():
            own = torch.compiler.disable(function)
        return own(*args, **kwargs)

    return call
