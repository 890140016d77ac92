"""Which GPU a trial gets. The GPUs and the Ray cluster are simulated."""

import os
import sys
import threading
from concurrent.futures import Future
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from stopgrad.lab.ledger.control import control, untrained
from stopgrad.lab.ledger.executors import Processes, Ray, Worker
from stopgrad.lab.ledger.runner import Job, usual_at_once
from stopgrad.lab.ledger.spec import Trial
from stopgrad.training.side_by_side import TwoThreads


@pytest.mark.parametrize(("cluster", "gpus"), [({"CPU": 8.0, "GPU": 2.0}, 1), ({"CPU": 8.0}, 0)])
def test_trials_that_can_use_a_gpu_ask_for_one_if_there_is_any(cluster, gpus, monkeypatch):
    def remote(num_gpus=0, **_):
        return lambda _: SimpleNamespace(remote=lambda _: SimpleNamespace(future=lambda: num_gpus))

    ray = SimpleNamespace(is_initialized=lambda: True, cluster_resources=lambda: cluster, remote=remote)
    monkeypatch.setitem(sys.modules, "ray", ray)
    trials = [
        Trial("training", {"method": "byol", "device": "auto"}),
        Trial("exact", {"seed": 0, "settings": {"device": "auto"}}, untrained),
        Trial("exact", {"seed": 0, "changes": {"device": "auto"}}, untrained),
        Trial("training", {"method": "byol", "device": "cpu"}),
        control(0),
    ]
    assert list(map(Ray(4).submit, trials)) == [gpus, gpus, gpus, 0, 0]


@pytest.mark.parametrize("address", [None, "", "local"])
def test_a_cluster_of_our_own_takes_no_step_that_asks_a_metadata_server(address, monkeypatch):
    """Ray's own code decides what to start, but each process is a stand-in."""
    from ray._private.accelerators.tpu import TPUAcceleratorManager
    from ray._private.node import Node

    def init(**options):
        assert not options or options.get("address") == (None if address else "local")
        node = Mock(_gcs_address=None, _gcs_client=None, all_processes={})
        node.get_log_file_names.return_value = node.get_log_file_handles.return_value = ("out", "err")
        node.start_api_server = lambda **options: Node.start_api_server(node, **options)
        Node.start_head_processes(node)
        tpus = TPUAcceleratorManager.get_current_node_num_accelerators()
        started.append((node.start_gcs_server.call_count, dashboard.call_count, tpus))

    started, dashboard = [], Mock(return_value=("", None))
    monkeypatch.setattr("ray.init", init)
    monkeypatch.setattr("ray._private.services.start_api_server", dashboard)
    monkeypatch.setattr(TPUAcceleratorManager, "get_current_node_num_accelerators", lambda: 4)
    monkeypatch.delenv("RAY_ADDRESS", raising=False)
    if address is not None:
        monkeypatch.setenv("RAY_ADDRESS", address)
    Ray(2)
    init()
    assert started == [(1, 0, 0), (1, 1, 4)]


@pytest.mark.parametrize(("named", "gpus"), [("", ["0", "1"]), ("5, GPU-ab12", ["5", "GPU-ab12"])])
def test_each_trial_starts_on_the_gpu_with_the_fewest_trials(named, gpus, monkeypatch):
    def submit(*_):
        seen.append(os.environ["CUDA_VISIBLE_DEVICES"])
        return Future()

    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", named)
    monkeypatch.setattr("torch.cuda.device_count", lambda: 2)
    monkeypatch.setattr(Worker, "_new", lambda _: SimpleNamespace(submit=submit))
    seen, workers = [], Processes(4)
    running = [workers.submit(control(0)) for _ in range(4)]
    for number in (0, 1, 3):
        running[number].set_result(None)
    workers.submit(control(0))
    assert seen == [*gpus, *gpus, gpus[1]]
    assert os.environ["CUDA_VISIBLE_DEVICES"] == named
    on_gpu = Trial("exact", {"settings": {"device": "auto"}}, untrained)
    assert [usual_at_once([Job(trial, "", 1)]) for trial in (on_gpu, control(0))] == [2, 1]


@pytest.mark.parametrize(("jobs", "threads"), [(1, 2), (2, 1)])
def test_a_trial_takes_a_second_thread_only_if_a_core_is_left(jobs, threads, monkeypatch):
    def submit(*_):
        seen.update(TwoThreads().map(lambda _: threading.get_ident(), range(2)))
        return Future()

    monkeypatch.setattr("stopgrad.data.workers.parallel.processors", lambda: 2)
    monkeypatch.setattr("stopgrad.lab.ledger.executors.visible_gpus", list)
    monkeypatch.setattr(Worker, "_new", lambda _: SimpleNamespace(submit=submit))
    seen = set()
    Processes(jobs).submit(control(0))
    assert len(seen) == threads


@pytest.mark.ci
def test_real_workers_see_only_their_gpu(monkeypatch):
    monkeypatch.setattr("stopgrad.lab.ledger.executors.visible_gpus", lambda: ["3", "5"])
    monkeypatch.setattr("stopgrad.lab.ledger.executors.attempt", os.getenv)
    with Processes(2) as workers:
        started = [workers.submit("CUDA_VISIBLE_DEVICES") for _ in range(2)]
        assert [future.result() for future in started] == ["3", "5"]
