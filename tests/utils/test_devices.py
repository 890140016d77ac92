import pytest
import torch

from stopgrad._utils import devices
from stopgrad._utils.devices import SmallerBatches, is_out_of_memory, usable_memory


@pytest.fixture
def released(monkeypatch):
    """Where memory was to be released. Really collecting would visit all that earlier tests have imported."""
    found = []
    monkeypatch.setattr(devices, "release_memory", found.append)
    return found


def test_the_errors_of_all_allocators_are_known():
    with pytest.raises(RuntimeError) as real:
        torch.empty(2**60, dtype=torch.uint8)
    assert is_out_of_memory(real.value)
    assert is_out_of_memory(torch.OutOfMemoryError())
    assert is_out_of_memory(RuntimeError("MPS backend out of memory (MPS allocated: 8.9 GB)"))
    assert not is_out_of_memory(RuntimeError("CUDA error: an illegal memory access was encountered"))


def test_batches_become_smaller_once_and_keep_their_order(caplog, released):
    tried, smaller, x = [], SmallerBatches(), torch.arange(11)

    def doubled(part):
        tried.append(len(part))
        if len(part) > 4:
            raise torch.OutOfMemoryError
        return 2 * part

    for _ in range(2):
        assert torch.equal(torch.cat(smaller(doubled, x)), 2 * x)
    assert tried == [11, 6, *[3, 3, 3, 2] * 2]
    assert released == [x.device] * 2
    assert "3 images at a time" in caplog.text


@pytest.mark.parametrize(("error", "most"), [(torch.OutOfMemoryError, 1), (RuntimeError, None)])
def test_what_smaller_batches_cannot_mend_is_raised(error, most, released):
    def fails(part):
        raise error

    with pytest.raises(error):
        (smaller := SmallerBatches())(fails, torch.arange(4))
    assert smaller.most == most


def test_processes_share_the_memory_of_their_container(tmp_path, monkeypatch):
    (tmp_path / "a").write_bytes(b"max\n")
    (tmp_path / "b").write_bytes(b"1000000\n")
    monkeypatch.setattr(devices, "CONTAINER_LIMITS", [tmp_path / name for name in "abc"])
    monkeypatch.setenv("LOCAL_WORLD_SIZE", "2")
    assert usable_memory(torch.device("cpu")) == 350_000
