"""Print the items of the public interface that no snapshot has yet. Add them before a release:

    python tests/compat/interface.py >> tests/compat/snapshots/VERSION.txt

A name is public if it is in an ``__all__``, in the API reference, the manual or the examples. So are the
classes that public functions return, and the members of public classes. This file also works on old releases.
"""

import ast
import dataclasses
import inspect
import re
import sys
import typing
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import typer
import yaml
from pydantic import BaseModel

import stopgrad

PACKAGE = Path(stopgrad.__file__).parent
ROOT = PACKAGE.parents[1]


def is_ours(thing):
    return (getattr(thing, "__module__", None) or "").startswith("stopgrad")


@cache
def modules():
    """Our source files by the name of their module."""
    dotted = {
        ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts): path
        for path in PACKAGE.rglob("*.py")
    }
    return {name.removesuffix(".__init__"): path for name, path in dotted.items()}


@cache
def syntax(module):
    return ast.parse(modules()[module].read_text("utf-8"))


def defined_in(module):
    for node in syntax(module).body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            yield node.name
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            yield from (n.id for target in targets for n in ast.walk(target) if isinstance(n, ast.Name))


def address(dotted):
    """Write ``package.module.name`` as ``package.module:name``."""
    module = max((name for name in modules() if f"{dotted}.".startswith(f"{name}.")), key=len)
    return module if module == dotted else f"{module}:{dotted[len(module) + 1 :].partition('.')[0]}"


def reference(text):
    """What the ``:::`` blocks of a page show: (module or name, the listed members or None)."""
    for dotted, block in re.findall(r"^::: (\S+)((?:\n +.*)*)", text, re.M):
        yield address(dotted), (yaml.safe_load(block) or {}).get("options", {}).get("members")


def published():
    """The addresses of the public modules and of their public names."""
    found = set()
    for module in modules():
        if "._" not in module and "__all__" in defined_in(module):
            found |= {f"{module}:{name}" for name in import_module(module).__all__}
    for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/*.py")):
        text = page.read_text("utf-8")
        found |= set(map(address, re.findall(r"\bstopgrad(?:\.\w+)+", text)))
        for module, names in re.findall(r"from (stopgrad\S*) import (\([^)]*\)|[\w, ]+)", text):
            found |= {f"{module}:{name}" for name in re.findall(r"\w+", re.sub(r" as \w+", "", names))}
        for shown, listed in reference(text):
            if shown in modules():
                found |= {f"{shown}:{name}" for name in listed or defined_in(shown)}
    return {name for name in found if ":_" not in name and "._" not in name}


@cache
def members(cls):
    """The public methods, fields and attributes that our code gives to a class."""
    found = set()
    for base in filter(is_ours, cls.__mro__):
        found |= {*vars(base), *inspect.get_annotations(base)}
        for node in syntax(base.__module__).body:
            if isinstance(node, ast.ClassDef) and node.name == base.__name__:
                found |= {
                    part.attr
                    for part in ast.walk(node)
                    if isinstance(part, ast.Attribute)
                    and isinstance(part.ctx, ast.Store)
                    and ast.unparse(part.value) == "self"
                }
    return {name for name in found if not name.startswith(("_", "model_"))}


def parameters(function):
    """A signature without types and default values, such as ``(a, b=..., *, c=...)``."""
    bare = [
        each.replace(annotation=each.empty, default=each.empty if each.default is each.empty else ...)
        for each in inspect.signature(function).parameters.values()
    ]
    return str(inspect.Signature(bare)).replace("Ellipsis", "...")


def described(name, thing):
    if is_ours(thing) and (inspect.isroutine(thing) or inspect.isclass(thing)):
        with suppress(ValueError):  # exceptions have no signature
            return name + parameters(thing)
    return name


def returned(thing):
    """Our classes that a function returns, or that the fields of a result hold."""
    thing = getattr(thing, "fget", thing)
    if not (is_ours(thing) and (inspect.isroutine(thing) or dataclasses.is_dataclass(thing))):
        return
    hints = getattr(thing, "__annotations__", {})
    waiting = [hints.get("return")] if inspect.isroutine(thing) else list(hints.values())
    for hint in waiting:
        if isinstance(hint, str):
            waiting += [vars(sys.modules[thing.__module__]).get(word) for word in re.findall(r"\w+", hint)]
        elif inspect.isclass(hint) and is_ours(hint) and not hint.__name__.startswith("_"):
            yield hint
        else:
            waiting += typing.get_args(hint)


def python():
    things = {}
    for name in sorted(published()):
        with suppress(AttributeError):  # words such as stopgrad.json
            things[name] = resolve_name(name if ":" in name else f"{name}:")
    waiting, seen = list(things.items()), set()
    for name, thing in waiting:
        if inspect.isclass(thing) and is_ours(thing):
            if thing in seen:
                yield from [name] if name in things else []
                continue
            seen.add(thing)
            waiting += [(f"{name}.{each}", getattr(thing, each, None)) for each in sorted(members(thing))]
        if getattr(thing, "__module__", None) != "stopgrad._compat.calls":
            yield described(name, thing)
        waiting += [(f"{cls.__module__}:{cls.__name__}", cls) for cls in returned(thing)]


def commands(command=None, words="stopgrad"):
    command = command or typer.main.get_command(resolve_name("stopgrad.cli:app"))
    yield words
    arguments = [each for each in command.params if each.param_type_name == "argument"]
    for each in command.params:
        for flag in (
            [f"<{arguments.index(each) + 1}>"] if each in arguments else each.opts + each.secondary_opts
        ):
            yield f"{words} {flag}"
    for name, below in getattr(command, "commands", {}).items():
        yield from commands(below, f"{words} {name}")


def routes():
    for path, methods in (
        resolve_name("stopgrad.explorer.app:create_app")([], Path()).openapi()["paths"].items()
    ):
        yield path
        for each in methods["get"].get("parameters", ()):
            if each["in"] == "query":
                yield f"{path}?{each['name']}"
                yield from (f"{path}?{each['name']}={value}" for value in each["schema"].get("enum", ()))


def settings(hint=None, path="", above=()):
    hint = hint if path else resolve_name("stopgrad.training.settings:RunSettings")
    if typing.get_origin(hint) is typing.Literal:
        yield from (f"{path}={value}" for value in typing.get_args(hint))
    elif hint is int:
        yield f"{path}=N"
    elif inspect.isclass(hint) and issubclass(hint, BaseModel):
        for name, field in () if hint in above else hint.model_fields.items():
            if field.exclude:
                continue
            yield (key := f"{path}.{name}".lstrip("."))
            yield from settings(field.annotation, key, (*above, hint))
    else:
        for part in typing.get_args(hint):
            yield from settings(part, path, above)


# Tables of named values: their address today, then those in earlier releases
TABLES = {
    "method": "stopgrad.methods.catalog:CATALOG stopgrad.catalog:CATALOG",
    "recipe": "stopgrad.config.recipes:RECIPES stopgrad.training.recipes:RECIPES",
    "data": "stopgrad.data.sources:DATASETS",
    "scale": "stopgrad.lab.ledger.scale:SCALES stopgrad.experiments.scale:SCALES",
    "figure": "stopgrad.lab.figures:FIGURES stopgrad.theory.figures:FIGURES",
    "claim": "stopgrad.lab.papers:EXPERIMENTS stopgrad.experiments.papers:EXPERIMENTS",
}


def values():
    for kind, homes in TABLES.items():
        for home in homes.split():
            with suppress(ImportError, AttributeError):
                for name, entry in resolve_name(home).items():
                    yield f"{kind} {name}"
                    yield from (
                        (f"{kind} {name} {key}" for key in entry.parameters) if kind == "figure" else ()
                    )
                break


KINDS = {"python": python, "command": commands, "route": routes, "setting": settings, "value": values}


def promised(kind):
    files = Path(__file__).parent.glob("snapshots/*.txt")
    lines = {line for file in files for line in file.read_text("utf-8").splitlines()}
    return {line.removeprefix(f"{kind} ") for line in lines if line.startswith(f"{kind} ")}


if __name__ == "__main__":
    from outputs import outputs

    for kind, items in {**KINDS, "json": outputs}.items():
        for item in sorted(set(items()) - promised(kind)):
            print(kind, item)
