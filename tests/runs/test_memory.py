"""Freed memory goes back to the system."""

import mmap
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from stopgrad.runs import memory

BLOCK, COUNT = 2**16, 1024


def resident():
    return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE


@pytest.mark.skipif(not hasattr(memory._LIBRARY, "malloc_trim"), reason="this C library is not glibc")
def test_what_was_freed_below_something_in_use_is_given_back():
    blocks = [bytearray(b"x" * BLOCK) for _ in range(COUNT)]
    last = blocks.pop()  # what lies below it stays with the process
    blocks.clear()
    before = resident()
    memory.trim_heap()
    assert before - resident() > 0.9 * BLOCK * COUNT
    assert last == b"x" * BLOCK


def resident_after_a_buffer(size):
    """How much more the process holds after a buffer was used and freed."""
    before = resident()
    buffer = bytearray(b"x") * size
    assert resident() - before > 0.9 * size
    del buffer
    return resident() - before


def use_buffers(size=BLOCK * COUNT):
    with memory.freed_memory_kept():
        assert resident_after_a_buffer(size) > 0.9 * size
    assert resident_after_a_buffer(size) < 0.1 * size


@pytest.mark.skipif(not hasattr(memory._LIBRARY, "mallopt"), reason="this C library is not glibc")
def test_a_large_buffer_stays_with_the_process_while_kept_and_goes_back_after():
    """In a process of its own: gaps that other tests left in the heap would take the buffer."""
    subprocess.run([sys.executable, __file__], check=True)


def test_another_c_library_is_left_alone(monkeypatch):
    """Some have ``mallopt`` but not ``malloc_trim``, and their options have other numbers than glibc's."""
    options, entered = [], []
    other = SimpleNamespace(mallopt=lambda *option: options.append(option))
    for library in (None, other):
        monkeypatch.setattr(memory, "_LIBRARY", library)
        memory.trim_heap()
        with memory.freed_memory_kept():
            entered.append(library)
    assert entered == [None, other]
    assert options == []


if __name__ == "__main__":
    use_buffers()
