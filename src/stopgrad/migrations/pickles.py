"""Let `pickle` and `torch.load` find the classes of old pickles that have been moved or renamed since."""

import sys
from collections.abc import Sequence
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

MOVED = {
    "stopgrad.resize:Resize": "stopgrad._utils.resize:Resize",
    "stopgrad.answers.estimators:Classifier": "stopgrad.classifiers.estimators:Classifier",
    "stopgrad.answers.estimators:Regressor": "stopgrad.classifiers.estimators:Regressor",
    "stopgrad.answers.model:Model": "stopgrad.classifiers.model:Model",
    "stopgrad.data.sources.buckets.url:Url": "stopgrad.data.files.buckets.url:Url",
    "stopgrad.data.sources.decoding.reading:Reading": "stopgrad.data.decoding.reading:Reading",
    "stopgrad.data.sources.reading:Reading": "stopgrad.data.decoding.reading:Reading",
    "stopgrad.data.sources.settings:DataSettings": "stopgrad.data.settings:DataSettings",
    "stopgrad.data.sources.settings:Opened": "stopgrad.data.settings:Opened",
}
"""The names that old pickles ask for, and where these are today. The old module may still exist."""


class _OldModule(ModuleType):
    """A module that also has its names of `MOVED`."""

    def __getattr__(self, name: str) -> Any:
        if (today := MOVED.get(f"{self.__name__}:{name}")) is None:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        return resolve_name(today)


class _Importer(Loader):
    """Imports each module of `MOVED` as an `_OldModule`. One that is gone is empty, as are its packages."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if not any(old.startswith((f"{name}:", f"{name}.")) for old in MOVED):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is None or spec.loader is None:  # an upgrade may leave an empty folder
            return ModuleSpec(name, self, is_package=True)
        vars(spec.loader)["create_module"] = self.create_module
        return spec

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _OldModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        pass


def install() -> None:
    """Make the names of `MOVED` importable. This must come before the import of their modules."""
    sys.meta_path.insert(0, _Importer())
