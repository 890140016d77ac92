"""A hash of a user's function, class or object, which changes with anything that it computes from.

It covers the source, and the user's other functions, classes and constants that this names. It leaves out
comments, docstrings, the layout and the rest of the file, so that a script may gain ``resume=True``. Of
libraries only the names count.
"""

import ast
import dis
import hashlib
import linecache
import re
import sys
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from itertools import pairwise
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

import numpy as np
from torch import Tensor, nn

LIBRARIES = {"stopgrad", "torch", "torchvision", "numpy", "PIL", *sys.stdlib_module_names}
"""Packages that are never the user's, also if a part comes straight from one."""
OF_EVERY_MODULE = frozenset(vars(nn.Module()))
GROWING = {"append", "extend", "add", "update", "clear"}


def source_hash(code: object, *more: object) -> str:
    """Return the first 16 digits of a SHA-256 of ``code``, and of any ``more``.

    >>> source_hash(lambda z: 2 * z) == source_hash(lambda z: 2 * z) != source_hash(lambda z: 3 * z)
    True
    """
    package = str(getattr(code.func if isinstance(code, partial) else code, "__module__", ""))
    text = "".join(map(_Reader(package.partition(".")[0]).text, (code, *more)))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


class _Reader:
    """Turns code into a text. ``package`` is the user's, even if it is installed."""

    def __init__(self, package: str) -> None:
        self._package = package
        self._open: set[int] = set()
        self._read: set[object] = set()

    def text(self, value: Any, names: Collection[str] | None = None) -> str:
        """Describe a value. Of a module or a namespace, only the attributes with these ``names`` count."""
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
        if isinstance(value, Tensor | np.ndarray):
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
        elif isinstance(value, property):
            yield self.text(value.fget)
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
        # what the function itself changes, such as a counter, is not its code
        changed = {step.argval for step in steps if step.opname in ("STORE_GLOBAL", "STORE_DEREF")}
        grown = {one.argval for one, then in pairwise(steps) if _is_name(one) and _grows(then)}
        cells = zip(code.co_freevars, function.__closure__ or (), strict=True)
        known = {name: cell.cell_contents for name, cell in cells if "empty" not in repr(cell)}
        used = {step.argval for step in steps if step.opname == "LOAD_GLOBAL"} & function.__globals__.keys()
        known |= {name: function.__globals__[name] for name in used}
        for name in sorted(known.keys() - changed):
            if not (name in grown and isinstance(known[name], list | set | dict)):
                yield f"{name} = {self.text(known[name], names)}"

    def _of_class(self, kind: type) -> Iterator[str]:
        yield self.text(kind.__bases__)
        for name, member in sorted(vars(kind).items()):
            if isinstance(member, FunctionType) or not name.startswith(("__", "_abc_")):
                yield f"{name} = {self.text(member)}"

    def _of_object(self, value: object, names: Collection[str] | None) -> Iterator[str]:
        yield self.text(type(value))
        if isinstance(value, nn.Module):  # its weights are in the checkpoint
            tensors = (*value.named_parameters(recurse=False), *value.named_buffers(recurse=False))
            yield self.text([(name, tuple(tensor.shape)) for name, tensor in tensors])
            yield self.text(list(value.named_children()))
            yield self._attributes(value, vars(value).keys() - OF_EVERY_MODULE)
        elif not hasattr(value, "__dict__"):
            yield re.sub(r"0x\w+", "", repr(value))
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
        package = str(space.get("__name__")).partition(".")[0]
        is_installed = re.search(r"(site|dist)-packages", str(space.get("__file__"))) is not None
        return package not in LIBRARIES and (package == self._package or not is_installed)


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
