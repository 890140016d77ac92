"""What trials ask of a Ray cluster, which is simulated."""

import sys
from types import SimpleNamespace

import pytest

from stopgrad.lab.ledger.control import control, untrained
from stopgrad.lab.ledger.runner import Ray
from stopgrad.lab.ledger.schema import Trial


@pytest.mark.parametrize(("cluster", "gpus"), [({"CPU": 8.0, "GPU": 2.0}, 1), ({"CPU": 8.0}, 0)])
def test_trials_that_can_use_a_gpu_ask_for_one_if_there_is_any(cluster, gpus, monkeypatch):
    def remote(num_gpus=0, **_):
        return lambda _: SimpleNamespace(remote=lambda _: SimpleNamespace(future=lambda: num_gpus))

    ray = SimpleNamespace(is_initialized=lambda: True, cluster_resources=lambda: cluster, remote=remote)
    monkeypatch.setitem(sys.modules, "ray", ray)
    trials = [
        Trial("training", {"method": "byol", "device": "auto"}),
        Trial("exact", {"seed": 0, "settings": {"device": "auto"}}, untrained),
        Trial("training", {"method": "byol", "device": "cpu"}),
        control(0),
    ]
    assert list(map(Ray(4).submit, trials)) == [gpus, gpus, 0, 0]
