"""The hash of a user's code changes with what the code computes, and with nothing else in its file."""

import importlib
import sys
from functools import partial

import pytest
from torch import nn
from torchvision.transforms import v2

from stopgrad._utils.own import imported
from stopgrad._utils.source_hash import of_code, source_hash

IDEA = '''
import argparse
import functools
import http

import torch
from torch import nn

import own_helpers

GAIN, UNUSED, TABLE, SEEN = 2.0, 1, {"power": 2}, []
args = argparse.Namespace(shift=0.5, resume=False, turn=7)
DRAWN, BETA = torch.randn(3), torch.distributions.Beta(0.7, 0.7)
CODE = http.HTTPStatus.OK


class Slots:
    __slots__ = ("size",)

    def __init__(self, size):
        self.size = size


SLOTS = Slots(11)


def turned(z, given):
    from own_late import late

    return late(z * given.turn + DRAWN + BETA.sample() + CODE + SLOTS.size)


def scaled(z):
    return turned(GAIN * z + args.shift, args)


class Base(nn.Module):
    floor = 0.25

    @functools.cached_property
    def once(self):
        return 13

    @staticmethod
    def power():
        return TABLE["power"]


class Idea(Base):
    """An idea."""

    def __init__(self, dim, rho=0.3):
        super().__init__()

    @torch.no_grad()
    def after_step(self, z):
        self.mean = torch.cat(z).mean()

    def forward(self, z):
        """Predicts."""
        SEEN.append(len(z))
        return own_helpers.soft(scaled(z)) ** self.power()  # a comment
'''
HELPERS = "def soft(z):\n    return z.tanh()\n\n\ndef other(z):\n    return z.exp()\n"
LATE = "def late(z):\n    return z.cos()\n"


@pytest.fixture
def hash_of(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def compute(old="", new=""):
        assert not old or (IDEA + HELPERS + LATE).count(old) == 1
        sys.modules.pop("own_late", None)
        (tmp_path / "own_late.py").write_text(LATE.replace(old, new))
        importlib.invalidate_caches()
        sys.modules.pop("own_helpers", None)
        (tmp_path / "idea.py").write_text(IDEA.replace(old, new))
        (tmp_path / "own_helpers.py").write_text(HELPERS.replace(old, new))
        return source_hash(imported(f"{tmp_path}/idea.py:Idea", "predictor"))

    yield compute
    sys.modules.pop("own_late", None)
    sys.modules.pop("own_helpers", None)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("** self", "* self"),
        ("= 2.0", "= 3.0"),
        ("GAIN * z", "GAIN / z"),
        ("rho=0.3", "rho=0.4"),
        ("0.25", "0.35"),
        ('"power": 2', '"power": 3'),
        ('return TABLE["', 'return -TABLE["'),
        ("shift=0.5", "shift=0.6"),
        (".mean()", ".sum()"),
        ("tanh", "sinh"),
        ("z.cos", "z.acos"),
        ("turn=7", "turn=8"),
        ("0.7, 0.7", "0.7, 0.8"),
        (".OK", ".GONE"),
        ("Slots(11)", "Slots(12)"),
        ("return 13", "return 14"),
    ],
)
def test_it_changes_with_anything_that_the_code_uses(old, new, hash_of):
    assert hash_of() != hash_of(old, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("# a comment", "# another"),
        ("Predicts.", "Predicts better."),
        ("An idea.", "The idea."),
        ("import argparse\n", "import argparse\n\n\n\nimport json\n"),
        ("2.0, 1,", "2.0, 5,"),
        ("resume=False", "resume=True"),
        ("}, []", "}, [1, 2]"),
        ("z.exp", "z.log"),
        ("(len(z))", "(\n            len( z )\n        )"),
    ],
)
def test_it_ignores_the_rest_of_the_file(old, new, hash_of):
    assert hash_of() == hash_of(old, new)


def test_it_is_of_the_code_that_runs_if_the_file_has_changed_since(tmp_path):
    file = tmp_path / "idea.py"
    file.write_text("def term(z):\n    return z + 1\n")
    old = imported(f"{file}:term", "terms")
    file.write_text("def term(z):\n    return z + 22\n")
    assert source_hash(old) != source_hash(imported(f"{file}:term", "terms"))


def test_objects_and_closures_count_by_their_values_and_weights_count_apart():
    def times(factor):
        return lambda z: factor * z

    def pipeline(scale):
        return v2.Compose([v2.RandomResizedCrop(8, scale), v2.RandomApply([v2.ColorJitter(0.1)])])

    def network(rate):
        return nn.Sequential(nn.Linear(2, 2), nn.Dropout(rate))

    for make, one, other in [
        (times, 1, 2),
        (pipeline, (0.1, 1), (0.2, 1)),
        (network, 0.1, 0.2),
        (partial(partial, times), 1, 2),
    ]:
        first, again, changed = (of_code(source_hash(make(value))) for value in (one, one, other))
        assert first == again != changed
    built = network(0.1)
    assert source_hash(built) == source_hash(built) != source_hash(network(0.1))
