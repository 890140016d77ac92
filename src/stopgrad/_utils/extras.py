"""Import the optional packages, and say how to install them."""

import importlib
import re
from importlib.metadata import PackageNotFoundError, requires
from types import ModuleType

from stopgrad.errors import MissingExtra


def require(module: str, extra: str | None = None) -> ModuleType:
    """Import an optional dependency; if it is missing, the error explains how to install it, or its extra.

    Raises:
        MissingExtra: if ``module`` cannot be found.
    """
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        if error.name is not None and module.split(".")[0] != error.name.split(".")[0]:
            raise
        name = module.split(".")[0]
        command = install(extra) if extra else f"pip install {name}"
        raise MissingExtra(f"{name} is not installed: {command}") from error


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
