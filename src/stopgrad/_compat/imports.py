"""An import hook that gives our modules their old names, and stands in for the modules that are gone."""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from stopgrad._compat import calls
from stopgrad._compat.table import CALLS, MEMBERS, MOVED, NAMES, RESTORED, RESULTS
from stopgrad._compat.warning import deprecated

ROOT = Path(__file__).parents[1]
CHANGED = {address.partition(":")[0] for address in (*NAMES, *MEMBERS, *CALLS, *RESULTS)}
PACKAGES = {module.rpartition(".")[0] for module in NAMES} - {""}
"""The packages of old modules. A program that imported only the package could use these as its attributes."""
_SOUGHT: set[str] = set()
"""The modules for which the other finders are being asked."""


def install() -> None:
    """Add the hook. It leaves alone all modules that the table does not name."""
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)


def listed(module: str) -> dict[str, str]:
    """Return the new address of each name that the table lists for an old module."""
    return {
        name.partition("=")[0]: f"{home}:{name.rpartition('=')[2]}"
        for home, names in NAMES.get(module, {}).items()
        for name in names.split()
        if name != "*"
    }


def moved_to(module: str) -> str | None:
    """Return today's name of a module that `MOVED` covers, or None. Nothing is imported."""
    top, dot, below = module.partition(".")
    for home in MOVED.get(top, "").split():
        name = home + dot + below
        if _is_package(name) or _path(name).with_suffix(".py").is_file():
            return name
    return None


def _path(module: str) -> Path:
    return ROOT.joinpath(*module.split("."))


def _is_package(module: str) -> bool:
    return (_path(module) / "__init__.py").is_file()


class _Finder:
    @classmethod
    def find_spec(
        cls, name: str, path: Sequence[str] | None, target: ModuleType | None = None, /
    ) -> ModuleSpec | None:
        package, _, module = name.partition(".")
        if package != "stopgrad" or name in _SOUGHT:  # hooks of coverage tools ask all finders in turn
            return None
        loader: Any
        if home := moved_to(module):
            loader = _Gone(module)
            return ModuleSpec(name, loader, is_package=_is_package(home))
        if not (module in CHANGED or module in PACKAGES):
            return None
        if (spec := _found_by_others(name, path, target)) is not None:
            loader = _Present(spec.loader, module)
            spec.loader = loader
            return spec
        if module not in NAMES:
            return None
        loader = _Gone(module)
        return ModuleSpec(name, loader, is_package=any(old.startswith(f"{module}.") for old in NAMES))


def _found_by_others(name: str, path: Sequence[str] | None, target: ModuleType | None) -> ModuleSpec | None:
    _SOUGHT.add(name)
    try:
        for finder in sys.meta_path[sys.meta_path.index(_Finder) + 1 :]:
            spec = finder.find_spec(name, path, target) if hasattr(finder, "find_spec") else None
            # a folder that an upgrade left behind, with only __pycache__ in it, has no loader
            if spec is not None and spec.loader is not None:
                return spec
        return None
    finally:
        _SOUGHT.remove(name)


class _Present:
    """Loads a module that still exists as usual, and then adds what the table lists for it."""

    def __init__(self, loader: Any, name: str):
        self._loader, self._name = loader, name

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        module.__loader__ = module.__spec__.loader = self._loader
        self._loader.exec_module(module)
        calls.adapt(module, self._name)
        names, own = listed(self._name), vars(module).get("__getattr__")

        def lookup(name: str) -> Any:
            if name in names:
                return _forward(self._name, name, names[name])
            if f"{self._name}.{name}" in NAMES and name not in vars(module).get("__all__", ()):
                return import_module(f"{module.__name__}.{name}")
            if own is None:
                raise _missing(module, name)
            return own(name)

        if names or self._name in PACKAGES:
            module.__getattr__ = lookup
        if "()" in names:
            module.__class__ = _Callable
        elif any(f"{self._name}.{name}" in NAMES for name in vars(module).get("__all__", ())):
            module.__class__ = _KeepsFunctions


class _Gone:
    """Loads a module that no longer exists: an empty one that finds its names in their new homes."""

    def __init__(self, name: str):
        self._name = name
        self._homes = [home for home, names in NAMES.get(name, {}).items() if "*" in names.split()]
        if home := moved_to(name):
            self._homes.append(home)

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: Any) -> None:
        names = listed(self._name)

        def lookup(name: str) -> Any:
            if name == "__all__":
                return [*names, *(each for home in self._homes for each in _exported(calls.find(home)))]
            if name in names:
                return _forward(self._name, name, names[name])
            if f"{self._name}.{name}" in NAMES or moved_to(f"{self._name}.{name}"):
                return import_module(f"{module.__name__}.{name}")
            if not name.startswith("__"):
                for home in self._homes:
                    if hasattr(calls.find(home), name):
                        return _forward(self._name, name, f"{home}:{name}")
            raise _missing(module, name)

        module.__getattr__ = lookup

    def get_code(self, name: str) -> CodeType:
        """Return what ``python -m`` runs."""
        if not self._homes:
            raise ImportError(f"{name} is not a program")
        home = self._homes[0]
        old, new = (f"python -m stopgrad.{each.removesuffix('.__main__')}" for each in (self._name, home))
        source = (
            "import runpy\n"
            "from stopgrad._compat.warning import deprecated\n"
            f"deprecated({old!r}, {'' if home.startswith(RESTORED) else new!r})\n"
            f"runpy.run_module('stopgrad.{home}', run_name='__main__', alter_sys=True)"
        )
        return compile(source, name, "exec")


class _PickledByName(ModuleType):
    """cloudpickle and Ray send ordinary modules by their names, but do not know subclasses."""

    def __reduce__(self) -> tuple[Any, ...]:
        return import_module, (self.__name__,)


class _Callable(_PickledByName):
    """A module that has taken the name of a function."""

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        package, _, name = self.__name__.removeprefix("stopgrad.").rpartition(".")
        return _forward(package, f"{name}()", listed(f"{package}.{name}")["()"])(*args, **kwargs)


class _KeepsFunctions(_PickledByName):
    """A package with a function that the import of an old module of the same name must not replace."""

    def __setattr__(self, name: str, value: Any) -> None:
        if not (name in self.__all__ and isinstance(getattr(value, "__loader__", None), _Gone)):
            super().__setattr__(name, value)


def _exported(module: ModuleType) -> list[str]:
    """Return what ``from module import *`` gives."""
    return vars(module).get("__all__") or [name for name in vars(module) if not name.startswith("_")]


def _forward(module: str, name: str, address: str) -> Any:
    instead = "" if address.startswith(RESTORED) else f"stopgrad.{address.replace(':', '.')}"
    found = calls.find(address)
    deprecated(f"stopgrad.{module}.{name}", instead)
    return found


def _missing(module: ModuleType, name: str) -> AttributeError:
    return AttributeError(f"module '{module.__name__}' has no attribute '{name}'", name=name, obj=module)
