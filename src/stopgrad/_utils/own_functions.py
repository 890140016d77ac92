"""What a user's function says: its source, the names in it, and the modules that it imports when it runs."""

import ast
import dis
import importlib
import importlib.util
import linecache
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

from stopgrad._utils.own_files import file_beside, is_users_file
from stopgrad.errors import UsageError


def source_of(function: FunctionType) -> str:
    """Return a function's source without comments, docstring and layout.

    For a lambda, or if no file has it as it was imported, this is its compiled form, which depends on the
    version of Python.
    """
    compiled = _compiled(function.__code__)
    written = [source for source, form in _definitions(function) if form == compiled]
    return written[0] if written else compiled


def globals_in(function: FunctionType) -> set[str]:
    """Return the global variables that a function reads."""
    steps = (step for code in _codes(function.__code__) for step in dis.get_instructions(code))
    return {step.argval for step in steps if step.opname in ("LOAD_GLOBAL", "LOAD_NAME")}


def names_in(function: FunctionType) -> set[str]:
    """Return the global names and the attributes in a function, and its texts, which may be names too."""
    codes = _codes(function.__code__)
    names = (name for code in codes for name in (*code.co_names, *code.co_consts))
    return {name for name in names if isinstance(name, str) and name != function.__doc__}


def late_imports(function: FunctionType) -> dict[str, ModuleType]:
    """Import the user's modules that a function imports only when it runs, and return them by name.

    Raises:
        UsageError: if it would not get the file beside its own, but another module of that name.
    """
    package, modules = function.__globals__.get("__package__"), {}
    for name in _imported_by(function):
        try:
            whole = importlib.util.resolve_name(name, package)
            spec = importlib.util.find_spec(whole.partition(".")[0])
        except (ImportError, ValueError):  # the function will say so, or does without
            continue
        if spec is None:
            continue
        beside = None if package else file_beside(Path(function.__code__.co_filename).parent, spec.name)
        if beside and beside.resolve() != Path(str(spec.origin)).resolve():
            raise UsageError(
                f"{function.__name__} would import {spec.origin} in place of {beside}; move that import to "
                "the top of its file"
            )
        if is_users_file(spec.name, spec.origin):
            with suppress(ImportError):
                modules[whole] = importlib.import_module(whole)
    return modules


def _imported_by(function: FunctionType) -> Iterator[str]:
    """Yield each name that may be a module in the function's import statements."""
    for source, _ in _definitions(function):
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                yield from (name for one in node.names for name in (one.name.partition(".")[0], one.name))
            elif isinstance(node, ast.ImportFrom):
                yield (module := "." * node.level + (node.module or ""))
                yield from (module + "." * bool(node.module) + one.name for one in node.names)


def _definitions(function: FunctionType) -> list[tuple[str, str]]:
    """Return the source and the compiled form of the functions of this name, as its file has them now."""
    code = function.__code__
    linecache.checkcache(code.co_filename)
    return _functions_in("".join(linecache.getlines(code.co_filename))).get(code.co_qualname, [])


@lru_cache(maxsize=64)
def _functions_in(text: str) -> dict[str, list[tuple[str, str]]]:
    try:
        tree = ast.parse(text)
        codes = list(_codes(compile(tree, "", "exec", dont_inherit=True)))
    except SyntaxError:
        return {}
    nodes = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    for node in nodes:
        node.body = node.body[ast.get_docstring(node) is not None :] or [ast.Pass()]
    places = {(one.name, min([one.lineno, *(at.lineno for at in one.decorator_list)])): one for one in nodes}
    found: dict[str, list[tuple[str, str]]] = {}
    for code in codes:
        if written := places.get((code.co_name, code.co_firstlineno)):
            found.setdefault(code.co_qualname, []).append((ast.unparse(written), _compiled(code)))
    return found


def _codes(code: CodeType) -> Iterator[CodeType]:
    """Yield a code object, and those of the functions and classes in it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes(constant)


def _compiled(code: CodeType) -> str:
    def constant(value: object) -> str:
        if isinstance(value, frozenset):
            return repr(sorted(map(repr, value)))
        return _compiled(value) if isinstance(value, CodeType) else repr(value)

    return repr((code.co_code, code.co_names, code.co_varnames, [constant(x) for x in code.co_consts]))
