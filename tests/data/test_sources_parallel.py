"""Many short and few long pieces of work, shared out."""

import os
import threading
import time

import pytest

from stopgrad.data.workers import parallel
from stopgrad.data.workers.parallel import in_parallel


def test_short_items_are_shared_out_among_processes_and_come_back_in_order(monkeypatch):
    monkeypatch.setattr(parallel, "_WORTH_FORKING", 0.0)
    factor = 3  # a closure: what a process is not sent, but has as a copy
    done = list(in_parallel(lambda i: (factor * i, os.getpid()), range(5000), "", workers=2))
    assert [value for value, _ in done] == [3 * i for i in range(5000)]
    assert {process for _, process in done[:32]} == {os.getpid()}
    assert os.getpid() not in {process for _, process in done[32:]}


@pytest.mark.parametrize("seconds", [0.0, 1e-3])
def test_what_fails_in_a_helper_fails_here(monkeypatch, seconds):
    monkeypatch.setattr(parallel, "_WORTH_FORKING", 0.0)

    def work(i):
        time.sleep(seconds)
        return 1 / (i - 70)

    with pytest.raises(ZeroDivisionError):
        list(in_parallel(work, range(100), "", workers=2))


@pytest.mark.parametrize("seconds", [0.0, 1e-3])
def test_without_workers_all_is_done_here(monkeypatch, seconds):
    monkeypatch.setattr(parallel, "_WORTH_FORKING", 0.0)

    def work(i):
        time.sleep(seconds)
        return i, os.getpid(), threading.get_ident()

    here = os.getpid(), threading.get_ident()
    assert list(in_parallel(work, range(70), "", workers=0)) == [(i, *here) for i in range(70)]


@pytest.mark.parametrize("count", [0, 1, 16, 33])
def test_few_items(count):
    assert list(in_parallel(str, range(count), "")) == [str(i) for i in range(count)]
