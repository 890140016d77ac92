"""Let `pickle` and `torch.load` find the classes of old pickles, which name modules that are gone."""

import sys
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import ModuleType

MOVED = {
    "stopgrad.resize": {"Resize": "stopgrad._utils.resize:Resize"},
    "stopgrad.data.sources.reading": {"Reading": "stopgrad.data.decoding.reading:Reading"},
    "stopgrad.data.sources.decoding": {},
    "stopgrad.data.sources.decoding.reading": {"Reading": "stopgrad.data.decoding.reading:Reading"},
    "stopgrad.answers": {},
    "stopgrad.answers.estimators": {
        "Classifier": "stopgrad.classifiers.estimators:Classifier",
        "Regressor": "stopgrad.classifiers.estimators:Regressor",
    },
    "stopgrad.answers.model": {"Model": "stopgrad.classifiers.model:Model"},
}
"""For each module that is gone, the names that pickles ask it for, and where these are today."""


class _MovedModules(Loader):
    """An importer for the modules of `MOVED`."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return ModuleSpec(name, self, is_package=True) if name in MOVED else None

    def exec_module(self, module: ModuleType) -> None:
        for name, address in MOVED[module.__name__].items():
            home, _, today = address.partition(":")
            setattr(module, name, getattr(import_module(home), today))


def install() -> None:
    """Make the modules of `MOVED` importable."""
    sys.meta_path.append(_MovedModules())
