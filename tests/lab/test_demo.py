"""`make demo`: its table, what it deletes, and how it is stopped."""

import os
import signal
import subprocess
import sys
import time
from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from PIL import Image

from stopgrad import jobs
from stopgrad.data.sources import DataSettings, load_dataset
from stopgrad.errors import UsageError
from stopgrad.lab import demo
from stopgrad.stored.run import Run


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Run the demo in this process, offline, with tiny runs."""
    pretrain, adapt = jobs.pretrain, jobs.adapt

    def short(*given, time, **more):
        return pretrain(*given, epochs=1, view_size=16, batch_size=16, model="resnet-s", **more)

    def small(*given, images, **more):
        return adapt(*given, images=20, width=16, **more)

    def run(*words):
        monkeypatch.setattr(sys, "argv", ["demo", *words])
        demo.main()

    pool = SimpleNamespace(map=map, submit=lambda *call: SimpleNamespace(result=partial(*call)))
    monkeypatch.setattr(demo, "_processes", lambda _: nullcontext(pool))
    monkeypatch.setattr(jobs, "pretrain", short)
    monkeypatch.setattr(jobs, "adapt", small)
    monkeypatch.setattr(jobs.new_runs, "write_report", lambda _: None)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path / "hub"))
    monkeypatch.setenv("OMP_NUM_THREADS", "1")
    monkeypatch.chdir(tmp_path)
    return run


@pytest.mark.ci
@pytest.mark.usefixtures("quick_probes")
@pytest.mark.parametrize("classes", [("a", "b"), ("", "")])
def test_a_folder_with_or_without_labels(start, classes, tmp_path, capsys):
    for i, pixels in enumerate(np.random.default_rng(0).integers(0, 255, (48, 16, 16, 3), np.uint8)):
        (folder := tmp_path / "mine" / classes[i % 2]).mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels).save(folder / f"{i}.png")
    (tmp_path / "runs/demo-mine-1").mkdir(parents=True)
    start("--data", "mine")
    said, summary = capsys.readouterr().out, Run(tmp_path / "runs/demo-mine-2/adapt").summary
    row = next(line for line in said.splitlines() if line.split()[:1] == ["adapt"])
    assert (f"{100 * summary['knn']:.1f} %" if classes[0] else f"{summary['std']:.2f}") in row
    assert "no pretrained network" in said
    assert f"saw 20 of {summary['read']['splits']['train']} images" in said
    assert ("supervised" in said) == ("kNN" in said) == bool(classes[0])


@pytest.mark.ci
@pytest.mark.usefixtures("start", "quick_probes")
def test_digits_are_labelled_and_classified_also_offline(tmp_path, monkeypatch):
    monkeypatch.setattr("stopgrad.lab._demo_classes.IMAGES", 150)
    monkeypatch.setattr("stopgrad.lab._demo_classes.ROUNDS", ((10, 0), (10, 20)))
    lines = demo._run("digits:", tmp_path, "adapt", None)["to_classes"]
    assert lines[0].endswith("150 digits, of which 40 were labelled")
    table, truth = pd.read_csv(tmp_path / "adapt/classes.csv"), load_dataset(DataSettings()).train.labels
    right = table["class"] == [f"digit {truth[int(name[:4])]}" for name in table["id"]]
    assert right[table["label"].notna()].all()
    assert f"{100 * right[table['label'].isna()].mean():.1f} % of the other 110" in lines[2]


def test_only_its_own_runs_on_digits_are_deleted(start, tmp_path, capsys):
    (run := tmp_path / "directpred").mkdir()
    (tmp_path / "photo.png").touch()
    for data, words in (("mine", ()), ("digits", ("--data", "."))):
        settings = f"format: 3\nmethod: directpred\ndata: {{name: {data}}}"
        (run / "config.yaml").write_text(settings, encoding="utf-8")
        with pytest.raises(SystemExit, match="2"):
            start("--out", ".", *words)
        assert (
            capsys.readouterr().err
            == "stopgrad: directpred: exists already; move it, or choose another --out\n"
        )
    demo._free_folder(None, tmp_path)
    assert os.listdir(tmp_path) == ["photo.png"]


def test_a_slow_machine_gets_more_time(tmp_path, monkeypatch):
    def slow(*_, time, **__):
        if time < 300:
            raise UsageError("--time 2:00: too short on this machine")
        return {"time": time}

    monkeypatch.setattr(jobs, "pretrain", slow)
    assert demo._run("digits", tmp_path, "directpred", 120) == {"time": 480}


@pytest.mark.slow
@pytest.mark.parametrize("asked", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_it_and_what_it_has_started(asked, tmp_path):
    command = [sys.executable, "-m", "stopgrad.lab.demo", "--out", str(tmp_path)]
    log = tmp_path / "directpred" / "metrics.jsonl"
    # what a shell starts in the background ignores SIGINT, and so would what these tests start
    heed = partial(signal.signal, signal.SIGINT, signal.SIG_DFL)
    with subprocess.Popen(command, start_new_session=True, preexec_fn=heed) as started:
        ends = time.monotonic() + 120
        while not (log.is_file() and log.stat().st_size) and time.monotonic() < ends:
            time.sleep(0.1)
        if asked == signal.SIGINT:
            os.killpg(started.pid, asked)  # as a terminal does
        else:
            started.send_signal(asked)
        assert started.wait(30) == 128 + signal.SIGINT
    with pytest.raises(ProcessLookupError):
        os.killpg(started.pid, 0)
