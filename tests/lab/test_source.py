"""Which changes of the source make a trial another one."""

import shutil
import sys
import threading
from pathlib import Path

import pytest

from stopgrad.catalog import CATALOG
from stopgrad.lab.ledger import source
from stopgrad.lab.ledger.schema import DIGITS, Trial
from stopgrad.lab.ledger.trials import train


def theorem():
    """Stands for the function of the same name in `FILES`."""


theorem.__module__ = "stopgrad.lab.papers.paper"
TRAINING, EXACT = Trial("training", {**DIGITS, "method": "byol"}), Trial("exact", {}, theorem)
FILES = {
    "__init__.py": "from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    import stopgrad.report\n",
    "training/__init__.py": "",
    "training/pretrain.py": (
        "from stopgrad.parts.loss import loss\ndef run():\n    from stopgrad import lazy\n"
    ),
    "parts/__init__.py": "",
    "parts/loss.py": 'def loss(x):\n    """Of x."""\n    return x * 2  # twice\n',
    "parts/unused.py": "x = 1\n",
    "lazy/__init__.py": "def __getattr__(name):\n    return 1\n",
    "lazy/found_late.py": "x = 1\n",
    "report.py": "x = 1\n",
    "lab/__init__.py": "",
    "lab/ledger/__init__.py": "",
    "lab/ledger/trials.py": (
        "def train():\n    from stopgrad.training.pretrain import run\n    return run()\n"
        "def compute(function):\n    return function()\n"
    ),
    "lab/ledger/rules.py": "x = 1\n",
    "lab/papers/__init__.py": "",
    "lab/papers/common.py": "TWO = 2\nTHREE = 3\n",
    "lab/papers/paper.py": (
        "from stopgrad.lab.ledger.rules import x\n"
        "from stopgrad.lab.papers.common import THREE, TWO\n"
        "from stopgrad.theory.modes import loss\n"
        "HALF = 0.5\n"
        "def half(x):\n    return HALF * x\n"
        "def theorem():\n    return half(loss(TWO))\n"
        "def draw():\n    return THREE * x\n"
        "CLAIM = (theorem, draw, 0.1)\n"
    ),
    "lab/papers/other.py": "x = 1\n",
    "theory/__init__.py": "",
    "theory/modes.py": "from stopgrad.parts.loss import loss\n",
}  # fmt: skip


def digests(package, trials=(TRAINING, EXACT)):
    for function in (source._digest, source._read, source._statements, source._names):
        function.cache_clear()
    return [source.source_of(trial, package) for trial in trials]


@pytest.fixture
def package(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


@pytest.mark.parametrize(
    ("name", "training", "exact"),
    [
        ("training/pretrain.py", True, False),
        ("parts/unused.py", False, False),
        ("lazy/found_late.py", True, False),
        ("theory/modes.py", False, True),
        ("lab/papers/other.py", False, False),
        ("lab/ledger/rules.py", False, False),
        ("report.py", False, False),
    ],
)
def test_a_trial_depends_on_the_modules_that_it_reaches(package, name, training, exact):
    before = digests(package)
    (package / name).write_text(f"{FILES[name]}\nchanged = True\n")
    assert [a != b for a, b in zip(digests(package), before, strict=True)] == [training, exact]


@pytest.mark.parametrize(
    ("name", "old", "new", "training", "exact"),
    [
        ("lab/ledger/trials.py", "return run()", "return run(1)", True, False),
        ("lab/ledger/trials.py", "return function()", "return function(1)", False, True),
        ("lab/papers/paper.py", "half(loss(TWO))", "half(loss(1))", False, True),
        ("lab/papers/paper.py", "HALF * x", "x", False, True),
        ("lab/papers/paper.py", "HALF = 0.5", "HALF = 1", False, True),
        ("lab/papers/common.py", "TWO = 2", "TWO = 1", False, True),
        ("lab/papers/common.py", "THREE = 3", "THREE = 1", False, False),
        ("lab/papers/paper.py", "THREE * x", "x", False, False),
        ("lab/papers/paper.py", "draw, 0.1", "draw, 0.2", False, False),
    ],
)
def test_of_a_claim_only_what_its_function_uses_counts(package, name, old, new, training, exact):
    before = digests(package)
    assert FILES[name].count(old) == 1
    (package / name).write_text(FILES[name].replace(old, new))
    assert [a != b for a, b in zip(digests(package), before, strict=True)] == [training, exact]


def test_comments_docstrings_and_spaces_change_nothing_but_a_number_does(package):
    before = digests(package)
    file = package / "parts/loss.py"
    file.write_text('"""A module."""\n\ndef loss(x):\n    # twice\n    return (x\n            * 2)\n')
    assert digests(package) == before
    file.write_text("def loss(x):\n    return x * 3\n")
    assert all(a != b for a, b in zip(digests(package), before, strict=True))


def test_of_this_package_training_reaches_no_theory():
    reached = source.reached((train,))
    assert {"method", "parts.target:Ema", "diagnostics.doctor", "data.augment.blur"} <= reached.keys()
    assert not [name for name in reached if name.startswith(("theory", "report", "explorer", "postmortem"))]


@pytest.mark.parametrize(
    ("name", "old", "new", "repeated"),
    [
        ("distances/redundancy.py", "(1 - correlation.diagonal())", "(2 - correlation.diagonal())", "T"),
        ("distances/redundancy.py", "matrix - matrix.diagonal()", "matrix + matrix.diagonal()", "TV"),
        ("distances/pairwise.py", "return cosine(query, key)", "return cosine(key, query)", "BD"),
        ("predictors/spectral.py", "DirectPred(dim, **dict(self))", "DirectPred(dim)", "D"),
    ],
)
def test_a_changed_part_repeats_only_the_methods_that_have_it(tmp_path, name, old, new, repeated):
    methods = {"B": "byol", "D": "directpred", "T": "barlow-twins", "V": "vicreg"}
    trials = [Trial("training", {**DIGITS, "method": method}) for method in methods.values()]
    package = shutil.copytree(
        source.PACKAGE, tmp_path / "copy", ignore=shutil.ignore_patterns("*.pyc", "*.js")
    )
    file = package / "parts" / name
    assert file.read_text().count(old) == 1
    file.write_text(file.read_text().replace(old, new))
    same = [source.source_of(trial, package) == source.source_of(trial) for trial in trials]
    assert "".join(letter for letter, equal in zip(methods, same, strict=True) if not equal) == repeated


@pytest.mark.parametrize(
    "method",
    [name if name == "directpred" else pytest.param(name, marks=pytest.mark.slow) for name in CATALOG],
)
def test_every_function_that_a_training_calls_is_in_its_digest(method):
    small = {"data": {"name": "digits", "limit": 256}, "evaluation": {"images": 128, "control": False}}
    trial = Trial("training", {**DIGITS, **small, "method": method, "recipe": "digits-smoke", "epochs": 1})
    reached = source.reached((train,), kinds=frozenset(source.kinds_in(trial.spec)))
    called = set()
    for watch in (sys.setprofile, threading.setprofile):
        watch(lambda frame, *_: called.add(frame.f_code))
    try:
        train(trial.arguments)
    finally:
        sys.setprofile(None)
        threading.setprofile(None)
    found = set()
    for code in called:
        file = Path(code.co_filename)
        if file.is_relative_to(source.PACKAGE) and code.co_name != "<module>":
            module = ".".join(file.relative_to(source.PACKAGE).with_suffix("").parts)
            found.add((module.removesuffix("__init__").rstrip("."), code.co_qualname.partition(".")[0]))
    assert len(found) > 100
    assert not [(module, name) for module, name in found if not {module, f"{module}:{name}"} & reached.keys()]
