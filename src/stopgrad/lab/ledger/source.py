"""A digest of the source code behind a trial's numbers. Comments and docstrings do not change it.

In most of the package whole modules count: all that the trial imports, directly or indirectly, anywhere in a
file. If a package is imported as a whole, all its modules count.

In the laboratory a function shares its file with a picture and a rule, which change no number. In `parts` a
loss or a predictor shares its file with others. So in these two only the top-level definitions count that are
reached by name, directly or indirectly.

A training also skips the parts that its method does not have. For example, a change of the loss of Barlow
Twins repeats no training of BYOL.
"""

import ast
import copy
import hashlib
import symtable
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

from stopgrad.lab.ledger.schema import Function, Trial
from stopgrad.lab.ledger.trials import compute, train

ROOT = "stopgrad"
PACKAGE = Path(__file__).parents[2]
BY_NAME = ("lab", "parts")
DEFINITIONS = (ast.FunctionDef, ast.ClassDef, ast.Assign, ast.AnnAssign)


def source_of(trial: Trial, package: Path = PACKAGE) -> str:
    """Return the SHA-256 of the source code behind a trial's numbers."""
    if trial.function is None:
        return _digest((train,), package, frozenset(kinds_in(trial.spec)))
    return _digest((compute, trial.function), package, None)


def kinds_in(settings: Any) -> Iterator[str]:
    """Yield every value of the key ``kind`` in nested settings, such as "cosine" and "ema"."""
    if isinstance(settings, Mapping) and "kind" in settings:
        yield settings["kind"]
    if isinstance(settings, Mapping | list):
        for inner in settings.values() if isinstance(settings, Mapping) else settings:
            yield from kinds_in(inner)


@cache
def _digest(functions: tuple[Function, ...], package: Path, kinds: frozenset[str] | None) -> str:
    digest = hashlib.sha256()
    for part, code in sorted(reached(functions, package, kinds).items()):
        digest.update(f"{part}\0{code}\0".encode())
    return digest.hexdigest()


def reached(
    functions: Iterable[Function], package: Path = PACKAGE, kinds: frozenset[str] | None = None
) -> dict[str, str]:
    """Return the code that functions of the laboratory reach, by part.

    A part is a module, such as "theory.modes", or a name in a module below `BY_NAME`, such as
    "lab.ledger.schema:Result". If ``kinds`` are given, classes with another ``kind`` are left out, and so is
    what only they reach.
    """
    found: dict[str, str] = {}
    waiting = [f"{f.__module__.removeprefix(f'{ROOT}.')}:{f.__name__}" for f in functions]
    while waiting:
        part = waiting.pop()
        if part not in found and (read := _read(part, package)) is not None:
            code, others, kind = read
            if kind is None or kinds is None or kind in kinds:
                found[part] = code
                waiting += others
    return found


@cache
def _read(part: str, package: Path) -> tuple[str, tuple[str, ...], str | None] | None:
    """Return the code of a part, the parts that it names and its kind; None if it is not of this package."""
    module, _, name = part.partition(":")
    path = _path(module, package)
    if path is None:
        return None
    if name:
        statements = _definition(path, name)
        others = [f"{module}:{read}" for statement in statements for read in _names(statement)[1]]
    else:
        statements = _statements(path)
        parents = module.split(".")[:-1] if not _below(module, *BY_NAME) else []
        others = [".".join(parents[:length]) for length in range(1, len(parents) + 1)]
    others += [other for statement in statements for other in _imported(statement, package)]
    kind = _kind(statements) if name else None
    return "\n".join(map(ast.dump, statements)), tuple(dict.fromkeys(others)), kind


def _kind(statements: list[ast.stmt]) -> str | None:
    """Return the default of the field ``kind`` if the statements are a class of settings that has one."""
    for line in (line for one in statements if isinstance(one, ast.ClassDef) for line in one.body):
        match line:
            case ast.AnnAssign(target=ast.Name("kind"), value=ast.Constant(str(kind))):
                return kind
    return None


def _below(name: str, *packages: str) -> bool:
    return any(f"{name}.".startswith(f"{package}.") for package in packages)


def _path(name: str, package: Path) -> Path | None:
    """Return the file of a module or package, or None if there is none of this name."""
    place = package.joinpath(*name.split("."))
    files = (place / "__init__.py", place.with_suffix(".py"))
    return next((file for file in files if file.is_file()), None)


@cache
def _statements(path: Path) -> list[ast.stmt]:
    """Return the top-level statements of a file, without texts and without code for type checkers."""
    tree: ast.Module = _Running().visit(ast.parse(path.read_text(encoding="utf-8")))
    return tree.body


class _Running(ast.NodeTransformer):
    """Removes what does not run: statements that are only a string, and code that only type checkers read."""

    def visit(self, node: ast.AST) -> Any:
        return node if isinstance(node, ast.expr) else super().visit(node)  # expressions hold no statements

    def visit_Expr(self, node: ast.Expr) -> ast.Expr | None:
        return None if isinstance(node.value, ast.Constant) and isinstance(node.value.value, str) else node

    def visit_If(self, node: ast.If) -> ast.If | list[ast.stmt]:
        self.generic_visit(node)
        return node.orelse if ast.unparse(node.test) == "TYPE_CHECKING" else node

    def visit_FunctionDef(self, node: Any) -> ast.AST:
        self.generic_visit(node)
        node.body = node.body or [ast.Pass()]
        return node

    visit_ClassDef = visit_FunctionDef


def _definition(path: Path, name: str) -> list[ast.stmt]:
    """Return the statements that define a name at the top level of a file.

    Statements that are no definitions, such as loops and calls, may change any name and always count.
    """
    found: list[ast.stmt] = []
    for statement in _statements(path):
        bound, _ = _names(statement)
        if isinstance(statement, ast.Import | ast.ImportFrom):
            alone = copy.copy(statement)
            alone.names = [a for a in statement.names if name == (a.asname or a.name.partition(".")[0])]
            found += [alone] if alone.names else []
        elif name in bound or not (bound and isinstance(statement, DEFINITIONS)):
            found.append(statement)
    return found


@cache
def _names(statement: ast.stmt) -> tuple[set[str], set[str]]:
    """Return the names that a top-level statement binds, and those that it reads at the top level."""
    top = symtable.symtable(ast.unparse(statement), "", "exec")
    bound = {name.get_name() for name in top.get_symbols() if name.is_assigned() or name.is_imported()}
    read = {name.get_name() for name in top.get_symbols() if name.is_referenced()}
    inner = top.get_children()
    while inner:
        scope = inner.pop()
        inner += scope.get_children()
        read |= {name.get_name() for name in scope.get_symbols() if name.is_global()}
    return bound, read


def _imported(statement: ast.stmt, package: Path) -> Iterator[str]:
    """Yield the parts of this package that a statement imports, also within functions."""
    for node in _inner(statement):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield from _whole(alias.name.removeprefix(f"{ROOT}."), package)
        elif isinstance(node, ast.ImportFrom) and node.module and _below(node.module, ROOT):
            module = node.module.removeprefix(ROOT).removeprefix(".")
            names = {alias.name: f"{module}.{alias.name}".removeprefix(".") for alias in node.names}
            if _below(module, *BY_NAME):
                yield from (
                    whole if _path(whole, package) else f"{module}:{name}" for name, whole in names.items()
                )
                continue
            yield from _whole(module, package) if module and _is_lazy(module, package) else (module,)
            for whole in names.values():
                yield from _whole(whole, package)


def _inner(node: ast.AST) -> Iterator[ast.AST]:
    """Yield a statement and all statements in it."""
    yield node
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            yield from _inner(child)


def _is_lazy(name: str, package: Path) -> bool:
    """Whether a package imports its modules on first access, so that its source does not show which ones."""
    path = _path(name, package)
    statements = _statements(path) if path else []
    return any(isinstance(line, ast.FunctionDef) and line.name == "__getattr__" for line in statements)


def _whole(name: str, package: Path) -> Iterator[str]:
    """Yield a module, or all modules of a package; nothing if the name is neither."""
    path = _path(name, package)
    if path is None:
        return
    yield name
    if path.name == "__init__.py":
        for file in path.parent.rglob("*.py"):
            parts = file.relative_to(package).with_suffix("").parts
            yield ".".join(part for part in parts if part != "__init__")
