"""Let `pickle` and `torch.load` load objects whose classes have moved, or have more attributes today."""

import sys
from collections.abc import Callable, Sequence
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
    "stopgrad.data.sources.objects:Images": "stopgrad.data.sources.in_memory:Images",
    "stopgrad.data.sources.reading:Reading": "stopgrad.data.decoding.reading:Reading",
    "stopgrad.data.sources.settings:DataSettings": "stopgrad.data.settings:DataSettings",
    "stopgrad.data.sources.settings:Opened": "stopgrad.data.settings:Opened",
}
"""The names that old pickles ask for, and where these are today. The old module may still exist."""

ADDED: dict[str, dict[str, Callable[[dict[str, Any]], Any]]] = {
    "Transform": {
        "reading": lambda old: resolve_name("stopgrad.data.decoding.reading:Reading")(
            channels=len(old["mean"]), decoder=1
        )
    },
    "Model": {
        "tested": lambda old: resolve_name("stopgrad.classifiers.calibration:tested_by_curve")(
            old["_buffers"]["calibration"], len(old["classes"])
        )
    },
}
"""For each class, the attributes that old pickles lack, as functions of those that they have."""


def completed(kind: str, state: dict[str, Any]) -> dict[str, Any]:
    """Return the pickled state of a class of `ADDED` with all of today's attributes."""
    return {name: make(state) for name, make in ADDED[kind].items() if name not in state} | state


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
