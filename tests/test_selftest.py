"""Each check fails for the fault that it is for. `contracts/test_apple.py` sees them pass."""

import json
from itertools import count

from stopgrad import jobs, selftest
from stopgrad.data.batches import Batches
from stopgrad.training.muon import Muon


def test_faults_are_found(stopgrad, monkeypatch, quick_probes):
    order, epochs, load = Batches.order, count(), jobs.load_encoder
    monkeypatch.setattr(selftest, "SIDE", 16)
    # other images on the first device, a lost momentum, and an export in the wrong mode
    monkeypatch.setattr(Batches, "order", lambda self, epoch: order(self, epoch + (next(epochs) == 0)))
    monkeypatch.setattr(Muon, "load_state_dict", lambda *_: None)
    monkeypatch.setattr(jobs, "load_encoder", lambda path: load(path).train())
    ended = stopgrad("selftest", "--json")
    assert ended.status == 1
    for name, check in json.loads(ended.out)["checks"].items():
        assert not check["passed"]
        assert check["difference"] > selftest.LIMITS[name]


def test_an_error_of_the_device_is_part_of_the_result(stopgrad, monkeypatch):
    def fails(*_):
        raise RuntimeError("no kernel image is available")

    monkeypatch.setattr(selftest.Session, "open", fails)
    ended = stopgrad("selftest")
    assert ended.status == 1
    assert "FAILED export: no kernel image is available" in ended.out
    assert "torch " in ended.out
