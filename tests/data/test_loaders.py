"""Who reads the files, and what happens to them when a job gets a signal."""

import gc
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
import weakref
from contextlib import closing

import psutil
import pytest
import torch
from hypothesis import given
from hypothesis import strategies as st
from PIL import Image

import stopgrad as sg
from stopgrad._utils.devices import send
from stopgrad.data import loaders, parts
from stopgrad.data.batches import regrouped
from stopgrad.data.files.stores import Held
from stopgrad.data.loaders import Loader, read_once, workers_for
from stopgrad.data.sources import FilePart
from stopgrad.data.workers import processes
from stopgrad.errors import UsageError

PART = FilePart(Held("nowhere", map(str, range(300)), [b""] * 300), None, 3)
forking = pytest.mark.skipif(not processes.forks(), reason="a new interpreter cannot import this file")
posix = pytest.mark.skipif(sys.platform == "win32", reason="needs process groups")


def reader(rows):
    return list(rows), os.getpid(), threading.get_ident()


@given(st.lists(st.integers(0, 9)), st.integers(1, 7))
def test_pieces_of_any_length_give_the_same_batches(lengths, size):
    rows = torch.arange(sum(lengths))
    found = [group.tolist() for group in regrouped(rows.split(lengths), size)]
    assert found == [group.tolist() for group in rows.split(size) if len(group)]


@forking
@pytest.mark.parametrize(
    ("workers", "many", "by"), [(0, 0, "this thread"), (2, 1000, "threads"), (2, 100, "processes")]
)
def test_only_a_long_pass_starts_processes(workers, many, by, monkeypatch):
    for name, value in {"MANY": many, "WORTH_PROCESSES": 0, "SHORT": 1e-12}.items():
        monkeypatch.setattr(loaders, name, value)
    before = set(multiprocessing.active_children())
    found = list(read_once(reader, PART, workers))
    assert [row for rows, _, _ in found for row in rows] == list(range(300))
    _, process, thread = found[-1]
    here = "this thread" if thread == threading.get_ident() else "threads"
    assert (here if process == os.getpid() else "processes") == by
    assert set(multiprocessing.active_children()) <= before


@forking
@pytest.mark.parametrize("for_gpu", [False, True])
def test_a_gpu_gets_processes_for_a_shorter_pass(for_gpu, monkeypatch):
    monkeypatch.setattr(loaders, "WORTH_FORKING", 0)
    _, process, _ = list(read_once(reader, PART, 2, for_gpu))[-1]
    assert (process != os.getpid()) == for_gpu


@posix
def test_a_forked_worker_does_not_free_the_garbage_of_its_parent():
    """An AVIF decoder or a session of onnxruntime would wait for threads that the worker does not have."""

    class Cycle:
        def __init__(self):
            self.itself = self

    def work():
        gc.collect()
        sys.exit(0 if garbage() is not None and gc.isenabled() else 1)

    worker, cycle = processes.context(fork=True).Process(target=work), Cycle()
    gc.collect(1)  # it is now in the oldest generation, which is rarely collected
    garbage = weakref.ref(cycle)
    del cycle
    worker.start()
    worker.join()
    assert (worker.exitcode, gc.isenabled()) == (0, True)


def test_ranks_share_the_processors_of_their_machine(monkeypatch):
    monkeypatch.setattr("stopgrad.data.workers.parallel.processors", lambda: 32)
    monkeypatch.setenv("LOCAL_WORLD_SIZE", "4")
    assert (workers_for(PART), workers_for(PART, 0)) == (8, 0)


@forking
def test_bad_input_in_a_worker_stays_one_line():
    def refuse(task):
        raise UsageError("photos: gone")

    with closing(Loader(refuse, PART, 1)) as loader, pytest.raises(UsageError, match=r"\Aphotos: gone\Z"):
        list(loader([0]))


SIGNALLED = """
import multiprocessing, os, signal, sys, threading, time
from stopgrad.data.loaders import Loader
from stopgrad.data.parts import FilePart
from stopgrad.data.files.stores import Held

def disturb():
    while True:
        os.killpg(0, signal.SIGTERM)
        os.killpg(0, signal.SIGINT)
        time.sleep(0.01)

def own(task):
    return 2 * task

os.setsid()
multiprocessing.set_start_method(sys.argv[1])
part = FilePart(Held("", ["a"], [b""]), None, 3)
assert list(Loader(own, part, 1)([1, 2])) == [2, 4]
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: None)
threading.Thread(target=disturb, daemon=True).start()
loader = Loader(time.sleep, part, 1)
print(len(list(loader([0.02] * 10))), multiprocessing.active_children()[0].pid, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


@posix
@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_workers_outlive_signals_from_their_start_but_not_their_parent(method, tmp_path, forks):
    (script := tmp_path / "unguarded.py").write_text(SIGNALLED, encoding="utf-8")
    status, out, err = forks.start(script, method).wait()
    assert status == -signal.SIGKILL, err
    done, worker = map(int, out.split())
    assert done == 10
    for _ in range(1000):
        try:
            if psutil.Process(worker).status() == psutil.STATUS_ZOMBIE:
                return
        except psutil.NoSuchProcess:
            return
        time.sleep(0.01)
    pytest.fail("the worker is still there")


def test_a_program_ends_quietly_with_a_loader_left_open():
    program = (
        "from stopgrad.data.loaders import Loader; from stopgrad.data.parts import FilePart;"
        "from stopgrad.data.files.stores import Held;"
        "left = Loader(abs, FilePart(Held('', ['a'], [b'']), None, 3), 1)(range(-9, 0)); print(next(left))"
    )
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=200)
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "9\n", "")


@pytest.mark.usefixtures("quick_probes", "small_encoder")
@pytest.mark.parametrize("workers", [0, 2])
def test_a_run_starts_its_workers_once_and_none_if_told_so(workers, draw, tmp_path, monkeypatch):
    monkeypatch.setattr("stopgrad.jobs.new_runs.write_report", lambda _: None)
    for i in range(24):
        (folder := tmp_path / "photos" / "ab"[i % 2]).mkdir(parents=True, exist_ok=True)
        Image.fromarray(draw(20 + i % 5, 24, i)).save(folder / f"{i}.png")
    started, readers, start, read = [], set(), processes.BaseProcess.start, parts.read_image
    monkeypatch.setattr(processes.BaseProcess, "start", lambda one: started.append(start(one)))
    monkeypatch.setattr(parts, "read_image", lambda *a: readers.add(threading.get_ident()) or read(*a))
    monkeypatch.setattr(loaders, "SHORT", 1e-12)
    data, run = {"name": str(folder.parent), "workers": workers, "image_size": None}, tmp_path / "run"
    sg.pretrain(data, "simsiam", run, recipe="digits-smoke", epochs=2, batch_size=8, quiet=True)
    sg.probe(run, folder.parent)
    sg.embed(run, tmp_path / "vectors.npz", folder.parent)
    assert len(started) == workers
    assert (readers == {threading.get_ident()}) == (workers == 0)


@pytest.mark.parametrize("device", ["cpu", "mps", "cuda:1"])
def test_only_copies_to_cuda_do_not_wait(device):
    class Values:
        is_cpu, is_pinned = True, False

        def pin_memory(self):
            self.is_pinned = True
            return self

        def to(self, *_, non_blocking):
            return non_blocking, self.is_pinned

    assert send(Values(), torch.device(device)) == (device == "cuda:1",) * 2
