"""A run cannot record a user's subclass of a settings class, so it refuses one before it begins."""

import pytest

import stopgrad as sg
from stopgrad._utils.frozen import refuse_subclasses
from stopgrad.errors import UsageError
from stopgrad.methods.catalog import CATALOG
from stopgrad.methods.distances import Cosine
from stopgrad.methods.pairing import Pair
from stopgrad.methods.predictors import Spectral


class Log(Spectral):
    def eigenvalues(self, s):
        return s.log1p()


class Decorrelated(Cosine):
    strength: float = 0.1


class Own(Pair):
    pass


@pytest.mark.parametrize(("settings", "message"), [
    ({"predictor": Log()}, "predictor: Log is your subclass of Spectral"),
    ({"distance": Decorrelated()}, "distance: Decorrelated is your subclass of Cosine"),
    ({"pairing": [Own(query="p1", key="t2")]}, "pairing.0: Own is your subclass of Pair"),
])  # fmt: skip
def test_a_subclass_is_refused_before_anything_is_written(settings, message, tmp_path):
    with pytest.raises(
        UsageError, match=f"^{message}, which a run can neither record nor resume.*sg.Method$"
    ):
        sg.pretrain("digits", "directpred", tmp_path / "run", recipe="digits-smoke", plan=True, **settings)
    assert not (tmp_path / "run").exists()


def test_our_own_settings_pass_unless_they_hold_a_subclass():
    methods = {name: entry.method for name, entry in CATALOG.items()}
    refuse_subclasses(methods)
    with pytest.raises(UsageError, match=r"^mine\.predictor: Log"):
        refuse_subclasses({**methods, "mine": sg.Method(predictor=Log())})
