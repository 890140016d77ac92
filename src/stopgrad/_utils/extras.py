"""Import the optional packages, and say how to install them."""

import importlib
import re
from importlib.metadata import PackageNotFoundError, requires
from types import ModuleType

from stopgrad.errors import MissingExtra


def require(module: str, extra: str) -> ModuleType:
    """Import an optional dependency; if it is missing, the error explains how to install the extra.

    Raises:
        MissingExtra: if ``module`` cannot be found.
    """
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        if error.name is not None and module.split(".")[0] != error.name.split(".")[0]:
            raise
        raise MissingExtra(f"{module.split('.')[0]} is not installed: {install(extra)}") from error


def install(extra: str) -> str:
    """Return the command that installs the packages of an extra, by their own names, so it works anywhere.

    >>> install("onnx")
    'pip install onnx onnxruntime onnxscript'
    """
    try:
        needed = [line for line in requires("stopgrad") or [] if re.search(rf"extra == .{extra}\b", line)]
    except PackageNotFoundError:
        needed = []
    names = [re.split(r"[^\w.-]", line)[0] for line in needed]
    return "pip install " + (" ".join(names) or f'".[{extra}]"')
