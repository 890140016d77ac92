"""A call neither depends on the caller's default device, nor changes the generators of its GPUs."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch

import stopgrad as sg
from stopgrad._utils.caller import seed_device, state_kept


@pytest.mark.parametrize("kind", ["cuda", "mps"])
def test_only_the_chosen_gpu_is_seeded_and_only_during_the_call(kind, monkeypatch):
    seeds = {"cuda": 123, "mps": 123}
    with state_kept(), monkeypatch.context() as patch:
        for name in seeds:
            backend = SimpleNamespace(
                get_rng_state=lambda device: seeds[device.type],
                set_rng_state=lambda state, device: seeds.update({device.type: state}),
                manual_seed=lambda seed, name=name: seeds.update({name: seed}),
                device=nullcontext,
            )
            patch.setattr(torch, name, backend)
        seed_device(torch.device(kind, 0), 7)
        seed_device(torch.device(kind, 0), 0)
        assert seeds == {"cuda": 123, "mps": 123, kind: 0}
    assert seeds == {"cuda": 123, "mps": 123}


def test_no_module_seeds_all_devices():
    files = Path(sg.__file__).parent.rglob("*.py")
    assert [file.name for file in files if b"torch.manual_seed(" in file.read_bytes()] == []


def test_the_default_device_changes_no_result_and_stays():
    vectors = np.random.default_rng(0).normal(size=(60, 8))

    def results():
        classes, values = (
            sg.Classifier().fit(vectors, vectors[:, 0] > 0),
            sg.Regressor().fit(vectors, vectors[:, 0]),
        )
        shift = classes.shift(vectors + 1)
        probabilities = classes.predict_proba(vectors, shift=shift)
        return [classes.predict(vectors), probabilities, values.predict_interval(vectors)]

    expected = results()
    torch.set_default_device("meta")  # like a GPU, it cannot be mixed with the CPU
    try:
        np.testing.assert_equal(results(), expected)
        assert torch.empty(1).is_meta
    finally:
        torch.set_default_device(None)
