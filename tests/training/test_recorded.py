"""Replayed steps are the plain ones."""

import pytest
import torch

from stopgrad.methods.catalog import CATALOG
from stopgrad.runs.processes import launch
from stopgrad.training import recorded
from stopgrad.training.pretrain import complete
from stopgrad.training.session import Session
from stopgrad.training.setup import build_trainer

from .replay import tape_for_graph

MAIN = ["byol", "simsiam", "directpred", "isoloss", "raft", "sigreg", "simsiam-moving-average"]
MAIN += ["dino", "ijepa", "mean-shift"]
BEFORE_VIEW = {"timing": "before-view", "eps": 0.0, "floor": 1e-3, "solver": "products", "noise": 0.1}


@pytest.fixture(autouse=True)
def _tape(monkeypatch):
    tape_for_graph(monkeypatch)


@pytest.fixture
def trained(brief, in_one_thread):
    """Takes six steps. Returns whether they were replayed, and the state after them."""

    def train(records, **changes):
        heads = (
            {"projector": {"kind": "mlp"}} if changes.get("method") == "ijepa" else {}
        )  # `brief` sizes one
        settings = complete(brief(**changes, **heads))
        trainer = build_trainer(Session.open(settings, launch(settings)), None, None)
        trainer.step.records = records
        with trainer.step.replaying():
            for epoch in range(2):
                for batch in trainer.batches.epoch(epoch):
                    trainer.take_step(batch)
            is_replayed = trainer.step.recorded is not None and trainer.step.recorded.is_replayed
        state = trainer.state.state_dict()
        return is_replayed, {name: state[name] for name in ("learner", "probe", "loss_sum")}

    return train


@pytest.mark.parametrize(
    "changes",
    [
        *(
            pytest.param({"method": name}, id=name, marks=[] if name in MAIN else [pytest.mark.slow])
            for name in sorted(CATALOG.keys() - {"distil", "patches", "wmse"})
        ),
        pytest.param({"method": "wmse", "projector": {"out": 8}}, id="wmse", marks=pytest.mark.slow),
        pytest.param({"method": "isoloss", "predictor": BEFORE_VIEW}, id="before-view"),
        pytest.param({"method": "byol", "target": {"schedule": "cosine"}, "accumulate": 2}, id="parts"),
        pytest.param({"optimizer": {"name": "muon", "lr": 0.01, "clip": 0.1}}, id="muon"),
        pytest.param({"view_count": 3, "view_passes": "joint"}, id="joint"),
        pytest.param({"method": "dino", "distance": {"teacher_temperature": 0.07}}, id="temperature"),
    ],
)
def test_replayed_steps_are_the_plain_ones(changes, trained):
    is_replayed, found = trained(True, **changes)
    assert is_replayed
    torch.testing.assert_close(found, trained(False, **changes)[1], rtol=0, atol=0)


def test_a_step_that_waits_is_not_recorded(trained):
    changes = {"method": "isoloss", "predictor": {**BEFORE_VIEW, "solver": "eigh"}}
    is_replayed, found = trained(True, **changes)
    assert not is_replayed
    torch.testing.assert_close(found, trained(False, **changes)[1], rtol=0, atol=0)


def test_the_tape_keeps_numbers_of_python_as_a_graph_does():
    factors = iter(range(1, 9))
    function = recorded.Recorded(lambda x: next(factors) * x)
    assert [float(function(torch.tensor(float(x)))) for x in (1, 1, 1, 1, 10)] == [1, 2, 3, 3, 30]
