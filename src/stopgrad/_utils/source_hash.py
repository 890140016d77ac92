"""A hash of a user's function, class or object, which changes with anything that it computes from.

It covers the source, and the user's other functions, classes and constants that this names. It leaves out
comments, docstrings, the layout and the rest of the file, so that a script may gain ``resume=True``. Of
libraries only the names count.
"""

import ast
import dis
import hashlib
import importlib
import importlib.util
import linecache
import re
import sys
from argparse import Namespace
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from enum import Enum
from functools import cached_property, partial
from itertools import pairwise
from types import CodeType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any

import numpy as np
from torch import Tensor, nn
from torch.distributions import Distribution
from torch.nn.parameter import is_lazy

LIBRARIES = {"stopgrad", "torch", "torchvision", "numpy", "PIL", *sys.stdlib_module_names}
"""Packages that are never the user's, also if a part comes straight from one."""
OF_EVERY_MODULE = frozenset(vars(nn.Module()))
GROWING = {"append", "extend", "add", "update", "clear"}


def source_hash(code: object, *more: object) -> str:
    """Return the first 16 digits of a SHA-256 of ``code``, and of any ``more``.

    If it has modules with weights, a hash of their values follows after a hyphen.

    >>> source_hash(nn.Dropout(0.1)) == source_hash(nn.Dropout(0.1)) != source_hash(nn.Dropout(0.2))
    True
    """
    package = str(getattr(code.func if isinstance(code, partial) else code, "__module__", ""))
    reader = _Reader(package.partition(".")[0])
    text = "".join(map(reader.text, (code, *more))) + reader.of_namespaces()
    return _digest(text) + (f"-{_digest(reader.text(reader.weights))[:8]}" if reader.weights else "")


def of_code(sha256: str) -> str:
    """Return a `source_hash` without that of the weights."""
    return sha256.partition("-")[0]


def is_installed(kind: type) -> bool:
    """Whether a class comes from an installed package."""
    return _is_in_packages(getattr(sys.modules.get(kind.__module__), "__file__", None))


def _is_in_packages(file: object) -> bool:
    return re.search(r"(site|dist)-packages", str(file)) is not None


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


class _Reader:
    """Turns code into a text. ``package`` is the user's, even if it is installed."""

    def __init__(self, package: str) -> None:
        self._package = package
        self._open: set[int] = set()
        self._read: set[object] = set()
        self._names: set[str] = set()
        self._namespaces: list[object] = []
        self.weights: list[Tensor] = []

    def of_namespaces(self) -> str:
        """Describe those of a script's arguments that any of the code names, once all of it has been read."""
        return "".join(self._attributes(space, self._names) for space in self._namespaces)

    def text(self, value: Any, names: Collection[str] | None = None) -> str:
        """Describe a value. Of a Python module, only the attributes with these ``names`` count."""
        if value is None or isinstance(value, str | bytes | int | float | complex):
            return repr(value)
        if id(value) in self._open:  # it contains itself
            return "..."
        self._open.add(id(value))
        try:
            return f"({', '.join(self._pieces(value, names))})"
        finally:
            self._open.remove(id(value))

    def _pieces(self, value: Any, names: Collection[str] | None) -> Iterator[str]:
        if isinstance(value, np.ndarray) and value.dtype.hasobject:  # its bytes are addresses
            yield self.text(value.tolist())
        elif isinstance(value, Tensor | np.ndarray):
            numbers = value.detach().cpu().double().numpy() if isinstance(value, Tensor) else value
            yield f"{numbers.shape} {hashlib.sha256(numbers.tobytes()).hexdigest()}"
        elif isinstance(value, Mapping):
            yield from sorted(f"{self.text(key)}: {self.text(inner)}" for key, inner in value.items())
        elif isinstance(value, set | frozenset):
            yield from sorted(map(self.text, value))
        elif isinstance(value, list | tuple):
            yield from map(self.text, value)
        elif isinstance(value, partial):
            yield self.text((value.func, value.args, value.keywords))
        elif isinstance(value, MethodType):
            yield self.text((value.__func__, value.__self__))
        elif isinstance(value, property | cached_property):
            yield self.text(value.fget if isinstance(value, property) else value.func)
        elif isinstance(value, Enum):
            yield self.text((value.name, value.value))
        elif isinstance(value, Distribution):
            yield self.text((type(value), {name: getattr(value, name) for name in value.arg_constraints}))
        elif isinstance(value, Namespace | SimpleNamespace):
            self._namespaces += [] if any(value is known for known in self._namespaces) else [value]
        elif isinstance(value, FunctionType | type) and self._is_users(value):
            if value not in self._read:
                self._read.add(value)
                yield from self._of_class(value) if isinstance(value, type) else self._of_function(value)
            yield value.__name__
        elif isinstance(value, ModuleType):
            yield self._attributes(value, names or ()) if self._is_users(value) else value.__name__
        elif not isinstance(value, type) and hasattr(value, "__wrapped__"):  # by a library's decorator
            yield self.text(value.__wrapped__)
        elif hasattr(value, "__qualname__"):
            yield str(value.__qualname__)
        else:
            yield from self._of_object(value, names)

    def _of_function(self, function: FunctionType) -> Iterator[str]:
        code = function.__code__
        yield _source(function) or _bytecode(code)
        yield self.text((function.__defaults__, function.__kwdefaults__))
        steps = [step for inner in _codes(code) for step in dis.get_instructions(inner)]
        names = {name for inner in _codes(code) for name in inner.co_names}
        self._names |= names | {step.argval for step in steps if isinstance(step.argval, str)}
        # what the function itself changes, such as a counter, is not its code
        changed = {step.argval for step in steps if step.opname in ("STORE_GLOBAL", "STORE_DEREF")}
        grown = {one.argval for one, then in pairwise(steps) if _is_name(one) and _grows(then)}
        cells = zip(code.co_freevars, function.__closure__ or (), strict=True)
        known = {name: cell.cell_contents for name, cell in cells if "empty" not in repr(cell)}
        used = {step.argval for step in steps if step.opname == "LOAD_GLOBAL"} & function.__globals__.keys()
        known |= {name: function.__globals__[name] for name in used}
        known |= {f"import {module.__name__}": module for module in self._imported_in(function, steps)}
        for name in sorted(known.keys() - changed):
            if not (name in grown and isinstance(known[name], list | set | dict)):
                yield f"{name} = {self.text(known[name], names)}"

    def _imported_in(self, function: FunctionType, steps: list[dis.Instruction]) -> Iterator[ModuleType]:
        """Yield the user's modules that a function imports only when it runs."""
        for at, step in enumerate(steps):
            if step.opname == "IMPORT_NAME":
                level = next(one.argval for one in steps[at - 2 :: -1] if isinstance(one.argval, int))
                with suppress(ImportError, ValueError):  # the function will say so, or does without
                    name = importlib.util.resolve_name(
                        "." * level + step.argval, function.__globals__.get("__package__")
                    )
                    spec = importlib.util.find_spec(name.partition(".")[0])
                    if spec is not None and self._is_users_file(spec.name, spec.origin):
                        yield importlib.import_module(name)

    def _of_class(self, kind: type) -> Iterator[str]:
        yield self.text(kind.__bases__)
        for name, member in sorted(vars(kind).items()):
            if isinstance(member, FunctionType) or not name.startswith(("__", "_abc_", "_backward_cls")):
                yield f"{name} = {self.text(member)}"

    def _of_object(self, value: object, names: Collection[str] | None) -> Iterator[str]:
        yield self.text(type(value))
        if isinstance(value, nn.Module):  # its weights are in the checkpoint
            tensors = (*value.named_parameters(recurse=False), *value.named_buffers(recurse=False))
            built = {name: tensor for name, tensor in tensors if not is_lazy(tensor)}
            self.weights += built.values()
            yield self.text([(name, tuple(tensor.shape)) for name, tensor in built.items()])
            yield self.text(list(value.named_children()))
            yield self._attributes(value, vars(value).keys() - OF_EVERY_MODULE)
        elif not hasattr(value, "__dict__"):
            is_own = self._is_users(type(value))  # with slots
            yield self.text(object.__getstate__(value)) if is_own else re.sub(r"0x\w+", "", repr(value))
        elif callable(value) or self._is_users(type(value)):
            yield self._attributes(value, vars(value))
        else:
            yield re.sub(r"0x\w+", "", repr(value)) if names is None else self._attributes(value, names)

    def _attributes(self, value: object, names: Collection[str]) -> str:
        inner = names if isinstance(value, ModuleType) else None
        return repr(
            {name: self.text(vars(value)[name], inner) for name in sorted(vars(value).keys() & names)}
        )

    def _is_users(self, code: FunctionType | type | ModuleType) -> bool:
        if isinstance(code, FunctionType):
            space = code.__globals__
        else:
            module = code if isinstance(code, ModuleType) else sys.modules.get(code.__module__)
            space = {} if module is None else vars(module)
        return self._is_users_file(space.get("__name__"), space.get("__file__"))

    def _is_users_file(self, module: object, file: object) -> bool:
        package = str(module).partition(".")[0]
        return package not in LIBRARIES and (package == self._package or not _is_in_packages(file))


def _is_name(step: dis.Instruction) -> bool:
    return step.opname in ("LOAD_GLOBAL", "LOAD_DEREF")


def _grows(step: dis.Instruction) -> bool:
    return step.opname in ("LOAD_ATTR", "LOAD_METHOD") and step.argval in GROWING


def _codes(code: CodeType) -> Iterator[CodeType]:
    """Yield a code object, and those of the functions and classes in it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes(constant)


def _bytecode(code: CodeType) -> str:
    """Return what a function does. Unlike its source, this depends on the version of Python."""

    def constant(value: object) -> str:
        if isinstance(value, frozenset):
            return repr(sorted(map(repr, value)))
        return _bytecode(value) if isinstance(value, CodeType) else repr(value)

    return repr((code.co_code, code.co_names, code.co_varnames, [constant(x) for x in code.co_consts]))


def _source(function: FunctionType) -> str | None:
    """Return a function's source; None for a lambda, or if no file has it as it was imported."""
    code = function.__code__
    linecache.checkcache(code.co_filename)
    try:
        tree = ast.parse("".join(linecache.getlines(code.co_filename)))
        written = _codes(compile(tree, code.co_filename, "exec", dont_inherit=True))
    except SyntaxError:
        return None
    same = [
        one for one in written if one.co_qualname == code.co_qualname and _bytecode(one) == _bytecode(code)
    ]
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef) and same:
            first = min([node.lineno, *(decorator.lineno for decorator in node.decorator_list)])
            if (node.name, first) == (code.co_name, same[0].co_firstlineno):
                node.body = node.body[ast.get_docstring(node) is not None :] or [ast.Pass()]
                return ast.unparse(node)
    return None
