"""Tell a user's files from libraries, and run one with the files beside it, as Python runs a script."""

import importlib
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.machinery import PathFinder
from pathlib import Path
from types import FunctionType, ModuleType

LIBRARIES = {"stopgrad", "torch", "torchvision", "numpy", "PIL", *sys.stdlib_module_names}
"""Packages that are never the user's, wherever they are installed."""
_HELPERS: dict[str, ModuleType] = {}
"""The modules that the last `run_file` has imported from its folder."""
_FOLDERS: set[str] = set()
"""The folders that `run_file` has added to the end of the path."""


def is_installed(code: object) -> bool:
    """Whether a class, a function or an object comes from an installed package."""
    module = sys.modules.get(str(getattr(code, "__module__", None)))
    return _is_in_packages(getattr(module, "__file__", None))


def is_users(code: FunctionType | type | ModuleType) -> bool:
    """Whether a function, a class or a module is the user's, and no library's."""
    if isinstance(code, type):
        module = sys.modules.get(code.__module__)
        return is_users_file(code.__module__, None if module is None else vars(module).get("__file__"))
    space = code.__globals__ if isinstance(code, FunctionType) else vars(code)
    return is_users_file(space.get("__name__"), space.get("__file__"))


def is_users_file(module: object, file: object) -> bool:
    """Whether the module of this name and file is the user's."""
    return str(module).partition(".")[0] not in LIBRARIES and not _is_in_packages(file)


def file_beside(folder: Path, name: str) -> Path | None:
    """Return the file that ``import name`` means in a script in this folder, if it has one."""
    files = (folder / name / "__init__.py", folder / f"{name}.py")
    return None if name in LIBRARIES else next((file for file in files if file.is_file()), None)


def run_file(file: Path) -> ModuleType:
    """Run a file and the files that it imports from its folder as they are now, never cached ones."""
    module = ModuleType(f"own_{file.stem}")
    module.__file__ = str(file)
    sys.modules[module.__name__] = module  # dataclasses look there
    try:
        with _first_in_path(file.parent):
            exec(compile(file.read_bytes(), str(file), "exec", dont_inherit=True), vars(module))
    finally:
        del sys.modules[module.__name__]  # so that cloudpickle sends the code itself to other processes
    return module


@contextmanager
def _first_in_path(folder: Path) -> Iterator[None]:
    """While open, a folder's files win over other modules of their names, also over imported ones."""
    for name in [name for name, module in _HELPERS.items() if sys.modules.get(name) is module]:
        _retire(name)
    _HELPERS.clear()
    importlib.invalidate_caches()
    others = [place for place in sys.path if place not in _FOLDERS and Path(place).resolve() != folder]
    packages = {name.partition(".")[0] for name in sys.modules} - {"__main__"}
    taken = {name for name in packages if file_beside(folder, name) and not _is_in(name, folder)}
    hidden = {name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] in taken}
    before, writes_none = set(sys.modules), sys.dont_write_bytecode
    sys.path.insert(0, str(folder))
    sys.dont_write_bytecode = True  # Python would miss an edit within the same second
    try:
        yield
    finally:
        sys.dont_write_bytecode = writes_none
        sys.path.remove(str(folder))
        if str(folder) not in sys.path:  # for imports within functions, and for workers
            sys.path.append(str(folder))
            _FOLDERS.add(str(folder))
        for name in [name for name in sys.modules.keys() - before if _is_in(name, folder)]:
            package = name.partition(".")[0]
            if package in taken or (file_beside(folder, package) and PathFinder.find_spec(package, others)):
                _retire(name)
            else:
                _HELPERS[name] = sys.modules[name]
        sys.modules.update(hidden)


def _is_in(name: str, folder: Path) -> bool:
    """Whether an imported module was found in this folder. A library in its virtual environment was not."""
    own, place = getattr(sys.modules.get(name), "__dict__", {}), folder.joinpath(*name.split("."))
    files = [own["__file__"]] if own.get("__file__") else list(own.get("__path__", ()))
    is_here = any(Path(file).resolve().parent in (place, place.parent) for file in files)
    return is_here and is_users_file(name, None)


def _retire(name: str) -> None:
    """Free a module's name. Code that holds the module keeps it, and sends it whole to other processes."""
    module = sys.modules.pop(name)
    module.__name__ = f"own_{name}"
    for one in vars(module).values():
        if isinstance(one, type) and one.__module__ == name:
            one.__module__ = module.__name__


def _is_in_packages(file: object) -> bool:
    return re.search(r"(site|dist)-packages", str(file)) is not None
