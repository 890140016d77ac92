"""A hash of a user's function, class or object, which changes with anything that it computes from.

There is one rule: a function counts with its source, and with the present value of every name in it. An
object counts with all that a copy of it would get. So comments, docstrings, the layout and the rest of the
file do not count, and a script may gain ``resume=True``. The code of libraries is not read.
"""

import copyreg
import hashlib
import random
import sys
from argparse import Namespace
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache, cached_property, partial
from pathlib import Path
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any

import cloudpickle
import numpy as np
import torch
from torch import Tensor, nn
from torch.nn.parameter import is_lazy

from stopgrad._utils.own_files import LIBRARIES, is_installed, is_users
from stopgrad._utils.own_functions import globals_in, late_imports, names_in, source_of

OF_EVERY_MODULE = frozenset(vars(nn.Module()))
DIGITS = 20
ANY_GLOBAL = {"globals", "eval", "exec"}
ANY_NAME = {"getattr", "attrgetter", "vars", "__dict__", *ANY_GLOBAL}
"""Code that uses one of these can read what it does not name."""
GENERATORS = (random.Random, np.random.Generator, np.random.RandomState, torch.Generator)
"""Their state differs in each process, unless they are seeded."""


def source_hash(code: object, *more: object) -> str:
    """Return the first digits of a SHA-256 of ``code``, and of any ``more``.

    If it has modules with weights, a hash of their values follows after a hyphen.

    >>> source_hash(nn.Dropout(0.1)) == source_hash(nn.Dropout(0.1)) != source_hash(nn.Dropout(0.2))
    True
    """
    reader, inner = _Reader(), code.func if isinstance(code, partial) else code
    text = reader.whole(code, *more)
    if is_installed(inner) and (package := _package_of(inner)) not in LIBRARIES:  # the user may have built it
        text += _of_package(sys.modules[package])
    return _digest(text) + (f"-{reader.text(reader.weights)[:8]}" if reader.weights else "")


def of_code(sha256: str) -> str:
    """Return a `source_hash` without that of the weights."""
    return sha256.partition("-")[0]


def imported_later(code: object) -> dict[str, ModuleType]:
    """Return the user's modules that code imports only when it runs, by name."""
    reader = _Reader()
    reader.whole(code)
    return reader.imported


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()[:DIGITS]


def _package_of(code: object) -> str:
    return str(getattr(code, "__module__", None)).partition(".")[0]


@cache
def _of_package(module: ModuleType) -> str:
    files = [file for folder in getattr(module, "__path__", ()) for file in Path(folder).rglob("*.py")]
    contents = (file.read_bytes() for file in files or [Path(str(module.__file__))])
    return "".join(sorted(hashlib.sha256(content).hexdigest() for content in contents))


class _Reader:
    """Turns values into texts that are equal in every process."""

    def __init__(self) -> None:
        self._read: dict[int, tuple[object, str]] = {}  # it holds the values, so that no id is used again
        self._names: set[str] = set()
        self._namespaces: list[Mapping[str, Any]] = []
        self.weights: list[Tensor] = []
        self.imported: dict[str, ModuleType] = {}

    def whole(self, *values: object) -> str:
        """Describe values, and what their code names of the user's modules and of a script's arguments."""
        text, before = self.text(values), -1
        while before < (before := len(self._read)):  # what is read can name more
            spaces = [self._named(space) for space in list(self._namespaces)]
        return text + repr(spaces)

    def text(self, value: Any) -> str:
        """Describe a value. One that contains itself stands there as three dots."""
        if value is None or type(value) in (str, bytes, bool, int, float, complex):
            return repr(value)
        if id(value) not in self._read:
            self._read[id(value)] = value, "..."
            self._read[id(value)] = value, _digest(repr(list(self._pieces(value))))
        return self._read[id(value)][1]

    def _named(self, space: Mapping[str, Any]) -> dict[str, str]:
        names = space.keys() - {"resume"} if self._names & ANY_NAME else space.keys() & self._names
        return {name: self.text(space[name]) for name in sorted(names) if not _is_special(name)}

    def _pieces(self, value: Any) -> Iterator[str]:
        if isinstance(value, Tensor):
            numbers = value.detach().cpu().to_dense()
            numbers = numbers.float() if numbers.dtype == torch.bfloat16 else numbers
            yield from (str(value.dtype), self.text(numbers.numpy(force=True)))
        elif isinstance(value, np.ndarray):  # the bytes of objects are their addresses
            content = self.text(value.tolist()).encode() if value.dtype.hasobject else value.tobytes()
            yield f"{value.dtype} {value.shape} {hashlib.sha256(content).hexdigest()}"
        elif type(value) is dict:
            yield from (f"{self.text(key)}: {self.text(inner)}" for key, inner in value.items())
        elif type(value) in (list, tuple):
            yield from map(self.text, value)
        elif isinstance(value, set | frozenset):
            yield from sorted(map(self.text, value))
        elif isinstance(value, ModuleType | Namespace | SimpleNamespace):
            is_library = isinstance(value, ModuleType) and not is_users(value)
            self._namespaces += [] if is_library else [vars(value)]
            yield vars(value)["__name__"] if is_library else "namespace"
        elif isinstance(value, property | cached_property):
            yield self.text((value.fget, value.fset) if isinstance(value, property) else value.func)
        elif isinstance(value, type):
            yield from self._of_class(value)
        elif isinstance(value, FunctionType) and is_users(value):
            yield from self._of_function(value)
        elif _is_decorated(value):  # the decorator's arguments count, but not its caches
            cells = _cells(value) if isinstance(value, FunctionType) else []
            yield self.text((value.__wrapped__, [one for one in cells if isinstance(one, float | int)]))
            if cases := getattr(value, "registry", None):  # of singledispatch
                yield self.text(dict(cases))
        elif isinstance(value, torch.jit.ScriptFunction):
            graph: Any = value.inlined_graph  # its nodes die with it
            nodes = graph.findAllNodes("prim::Constant")  # the code of a trace only names its tensors
            yield from (str(value.code), self.text([node.output().toIValue() for node in nodes]))
        elif isinstance(value, FunctionType):
            yield from (_package_of(value), value.__qualname__, self.text(_cells(value)))
        elif isinstance(value, nn.Module):
            yield from self._of_module(value)
        else:
            yield from (self.text(type(value)), self.text(_state(value)))

    def _of_function(self, function: FunctionType) -> Iterator[str]:
        read, known = globals_in(function), function.__globals__
        self._names |= (names_in(function) - ANY_GLOBAL) | read  # a module's ``eval`` is not Python's
        self._namespaces += [known] if read & ANY_GLOBAL else []
        self.imported |= (late := late_imports(function))
        used = {name: known[name] for name in sorted(read & known.keys()) if not _is_special(name)}
        yield source_of(function)
        yield self.text((function.__defaults__, function.__kwdefaults__, vars(function), _cells(function)))
        yield self.text((used, late))

    def _of_class(self, kind: type) -> Iterator[str]:
        if not is_users(kind):
            yield f"{_package_of(kind)} {kind.__qualname__}"
            return
        yield from (kind.__name__, self.text(kind.__bases__))
        for name, member in sorted(vars(kind).items()):
            is_method = isinstance(member, FunctionType | staticmethod | classmethod) or name == "__call__"
            if is_method or not name.startswith(("__", "_abc_", "_backward_cls")):
                yield f"{name} = {self.text(member)}"

    def _of_module(self, module: nn.Module) -> Iterator[str]:
        """Describe a network. The values of its weights count apart, since a checkpoint replaces them."""
        tensors = (*module.named_parameters(recurse=False), *module.named_buffers(recurse=False))
        built = {name: tensor for name, tensor in tensors if not is_lazy(tensor)}
        self.weights += built.values()
        shapes = [(name, tuple(tensor.shape), tensor.requires_grad) for name, tensor in built.items()]
        hooks = [*module._forward_pre_hooks.values(), *module._forward_hooks.values()]
        hooks += [*module._backward_pre_hooks.values(), *module._backward_hooks.values()]
        own = {name: one for name, one in vars(module).items() if name not in OF_EVERY_MODULE}
        if isinstance(module, torch.jit.ScriptModule) and hasattr(module, "code"):
            code, constants = module.code_with_constants
            yield from (code, self.text(dict(constants.const_mapping)))
        yield self.text((type(module), shapes, list(module._modules.items()), hooks, own))


def _is_special(name: str) -> bool:
    return name.startswith("__") and name.endswith("__")


def _is_decorated(value: Any) -> bool:
    """Whether a library has wrapped a function. A partial or a user's object may only bear its name."""
    if isinstance(value, partial) or is_users(type(value)):
        return False
    return "__wrapped__" in getattr(value, "__dict__", ()) or isinstance(value, staticmethod | classmethod)


def _cells(function: FunctionType) -> list[Any]:
    """Return the values that a function has taken from those around it."""
    values = []
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # it has no value yet
            values.append(cell.cell_contents)
    return values


def _state(value: Any) -> Any:
    """Return what a copy of an object is made from, or None if it cannot be copied, as an open log."""
    if isinstance(value, GENERATORS):
        return None
    try:
        if not callable(value) and not is_users(type(value)):
            cloudpickle.dumps(value)
        reduce = copyreg.dispatch_table.get(type(value))
        made = reduce(value) if reduce else value.__reduce_ex__(4)
    except Exception:  # each library refuses in its own way
        return dict(value) if isinstance(value, Mapping) else vars(value) if is_users(type(value)) else None
    if isinstance(made, str):
        return made
    return [list(piece) if isinstance(piece, Iterator) else piece for piece in made]
