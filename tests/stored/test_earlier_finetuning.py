"""A stored fine-tuning gives what it gave, and a stopped one goes on; see ``make_finetuned.py``."""

import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import stopgrad as sg
from stopgrad.stored.run import RunFolder
from stopgrad.training.finetuning.comparison import Comparison


@pytest.fixture(autouse=True)
def project(written_by):
    written_by("0.5.0-finetuned", "")


def assert_same_vectors(run, tolerance):
    sg.embed(run, "now.npz", "data", quiet=True)
    with np.load("now.npz") as now, np.load("vectors.npz") as then:
        np.testing.assert_allclose(now["vectors"], then["vectors"], atol=tolerance)


def test_a_finished_run_gives_its_vectors_and_classes():
    shutil.rmtree(RunFolder(Path("tuned")).known_vectors)
    assert_same_vectors("tuned", 1e-3)
    result = sg.classify("tuned", quiet=True)
    assert result.table["class"].tolist() == pd.read_csv("classes.csv")["class"].tolist()
    assert result["cross_validated"]["images"] == 20  # the other labels were learned


def test_a_stopped_run_ends_as_it_would_have(monkeypatch):
    monkeypatch.setattr(Comparison, "matches", True)
    monkeypatch.setattr("stopgrad.jobs.new_runs.write_report", lambda _: None)
    sg.finetune("run", None, "stopped", resume=True, quiet=True)
    assert_same_vectors("stopped", 2e-2)
