"""Modules that keep old names behave as ordinary ones."""

import sys
from importlib import import_module
from importlib.machinery import PathFinder

import pytest
from ray import cloudpickle

from stopgrad._compat import imports
from stopgrad._compat.table import NAMES
from stopgrad.config.schema import RunSettings
from stopgrad.data.sources import DataSettings


@pytest.mark.parametrize("name", ["diagnostics", "report.figures.eigenvalues", "data.sources.reading"])
def test_a_function_that_uses_a_module_can_be_sent_to_another_process(name):
    module = import_module(f"stopgrad.{name}")
    assert cloudpickle.loads(cloudpickle.dumps(lambda: module))() is module


def test_a_moved_module_is_still_an_attribute_of_its_package(monkeypatch):
    from stopgrad.data import sources
    from stopgrad.data.sources.decoding.reading import Reading

    assert "data.sources.reading" in NAMES
    monkeypatch.delitem(vars(sources), "reading", raising=False)
    monkeypatch.delitem(sys.modules, "stopgrad.data.sources.reading", raising=False)
    with pytest.warns(DeprecationWarning, match="Reading"):
        assert sources.reading.Reading is Reading
    assert not hasattr(sources, "writing")


@pytest.mark.parametrize(
    ("old", "new", "name"),
    [
        ("answers.estimators", "classifiers.estimators", "Classifier"),
        ("parts.predictors.fixed_point", "methods.predictors.fixed_point", "solve"),
        ("collection.classify", "jobs.classifying.classify", "classify"),
        ("collection.suggest", "jobs.labelling.suggest", "suggest"),
        ("collection.labelling", "jobs.labelling.labelling", "Labelling"),
        ("losses", "methods.losses", "isoloss"),
        ("run", "stored.run", "Run"),
    ],
)
def test_one_row_forwards_all_modules_of_a_moved_package(old, new, name):
    with pytest.warns(DeprecationWarning, match=f"use stopgrad.{new}.{name}"):
        found = getattr(import_module(f"stopgrad.{old}"), name)
    assert found is getattr(import_module(f"stopgrad.{new}"), name)


def test_a_moved_package_invents_no_modules():
    with pytest.raises(ModuleNotFoundError):
        import_module("stopgrad.answers.nothing")


def test_the_json_schema_of_the_settings_has_what_a_run_stores():
    schema = RunSettings.model_json_schema()["$defs"]["DataSettings"]
    assert schema["properties"].keys() == DataSettings().model_dump().keys()


def test_another_hook_may_ask_all_finders_too(monkeypatch):
    class Coverage:
        @classmethod
        def find_spec(cls, name, path, target=None):
            specs = (finder.find_spec(name, path, target) for finder in sys.meta_path if finder is not cls)
            return next(filter(None, specs), None)

    monkeypatch.setattr(sys, "meta_path", [imports._Finder, Coverage, PathFinder])
    spec = imports._Finder.find_spec("stopgrad.diagnostics", [str(imports.ROOT)])
    assert spec.origin == str(imports.ROOT / "diagnostics" / "__init__.py")
