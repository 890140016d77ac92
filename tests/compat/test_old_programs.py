"""Programs that were written for earlier releases do what they did, and are warned."""

import hashlib
import json
import pickle
import re
import runpy
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest
import torch
import yaml
from PIL import Image
from starlette.testclient import TestClient

import stopgrad as sg
from stopgrad import diagnostics, exports
from stopgrad.config.resolve import resolve
from stopgrad.explorer.app import create_app
from stopgrad.report import write_report
from stopgrad.stored.checkpoint import load_checkpoint
from stopgrad.stored.run import Run

from ..data.few_digits import few_held_out

HERE = Path(__file__).parent
OLD = runpy.run_path(HERE / "old_calls.py")
VALUES = json.loads((HERE / "old_calls.json").read_text("utf-8"))
SMALL = {"data": {"name": "digits", "limit": 128}, "recipe": "digits-smoke", "epochs": 1}


@pytest.mark.parametrize("name", OLD["CALLS"])
def test_an_old_call_warns_and_gives_the_values_of_its_release(name):
    with pytest.deprecated_call() as warned:
        found = OLD["flat"](OLD["CALLS"][name]())
    assert found == [
        pytest.approx(x, rel=1e-6, abs=1e-9) if isinstance(x, float) else x for x in VALUES[name]
    ]
    assert "old_calls.py" in {Path(warning.filename).name for warning in warned}


@pytest.mark.filterwarnings("error::DeprecationWarning")
def test_the_calls_of_today_stay_as_they_are():
    regime = OLD["regimes"].regime(OLD["MODE"])
    assert (len(regime), regime[0]) == (2, "window")
    assert pickle.loads(pickle.dumps(regime)) == regime
    assert pickle.loads(pickle.dumps(sg.pretrain)) is sg.pretrain
    assert OLD["representation"].euclidean_rates(0.25, "isoloss") == 0.75
    with pytest.raises(TypeError, match="nothing"):
        sg.Monitor(nothing=1)


def test_merged_statistics_sample_different_places_and_in_proportion():
    parts = [diagnostics.VectorStatistics(2) for _ in range(3)]
    rows = torch.rand(3000, 2, generator=torch.Generator().manual_seed(0))
    for part, x in zip(parts, (rows, -rows, rows), strict=True):
        part.update(x)
    with pytest.deprecated_call():
        parts[0].merge(parts[1]), parts[0].merge(parts[2])
    sample = parts[0]._sample.rows
    assert float((sample[:, 0] < 0).double().mean()) == pytest.approx(1 / 3, abs=0.05)
    assert len(sample.abs().unique(dim=0)) > 650  # 1024 (1 - (2/3)^3) = 721 are expected


TWO_PROCESSES = """
import sys, pytest, torch
from stopgrad.diagnostics import VectorStatistics
from stopgrad.theory.statistics import Moments

rank = int(sys.argv[2])
torch.distributed.init_process_group("gloo", sys.argv[1], rank=rank, world_size=2)
x = torch.randn(40, 3, generator=torch.Generator().manual_seed(0)) + 1
whole, own = [(VectorStatistics(3), Moments.empty(3)) for _ in range(2)]
for (vectors, moments), rows in ((whole, x), (own, x.split(30)[rank])):
    vectors.update(rows)
    moments.update(rows, rows.sin())
own[0].reduce()
assert own[0].compute(False) == pytest.approx(whole[0].compute(False))
assert own[1].all_reduced().X == pytest.approx(whole[1].X)
torch.distributed.destroy_process_group()
"""


@pytest.mark.slow
def test_statistics_are_reduced_over_processes(tmp_path):
    line = [sys.executable, "-c", TWO_PROCESSES, (tmp_path / "store").as_uri()]
    started = [subprocess.Popen([*line, rank]) for rank in "01"]
    assert [process.wait(300) for process in started] == [0, 0]


@pytest.mark.slow
def test_figure2_takes_its_changes_third():
    with pytest.deprecated_call():
        from stopgrad.experiments.exact.tian2021 import figure2
    found = figure2(0.0, 1, {**SMALL, "projector": {"out": 6}})
    assert found.numbers["asymmetry_start"] > 0.5
    assert torch.tensor(found.series["p"]).shape == (6,)


def test_a_script_sees_the_warning_and_an_old_module_runs_as_a_program():
    done = subprocess.run(
        [sys.executable, "-m", "stopgrad.experiments.main_job", "--help"],
        capture_output=True,
        text=True,
        check=True,
    )
    assert "--seeds" in done.stdout
    assert "DeprecationWarning: python -m stopgrad.experiments.main_job is deprecated" in done.stderr


def test_an_old_pickle_finds_its_class():
    with pytest.deprecated_call(match="use stopgrad.methods.predictors.learned.Mlp"):
        assert pickle.loads(b"cstopgrad.parts.predictors.mlp\nMlp\n.") is OLD["predictors"].Mlp


@pytest.fixture
def photos(tmp_path, draw, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("photos").mkdir()
    for i in range(80):
        Image.fromarray(draw(16, 16, i)).save(f"photos/{i}.png")
    return {"data": {"name": "photos"}}


def test_the_recipe_folder(photos, stopgrad):
    with pytest.deprecated_call(match="recipe 'folder'") as warned:
        assert resolve({**photos, "recipe": "folder"}) == resolve({**photos, "recipe": "photographs"})
    assert warned[0].filename == __file__
    ended = stopgrad("pretrain", "--data", "nowhere", "--recipe", "folder", "--quiet")
    assert ended.err.count("DeprecationWarning: recipe 'folder' is deprecated; use 'photographs'\n") == 1


@pytest.fixture(scope="module")
def run(tmp_path_factory, quick_probes):
    out = tmp_path_factory.mktemp("old") / "run"
    unreported = mock.patch("stopgrad.jobs.new_runs.write_report")
    with few_held_out(), unreported, pytest.deprecated_call(match="show_progress"):
        sg.pretrain(out=out, show_progress=False, **SMALL)
    return out


@few_held_out()
def test_init_from_changes_the_first_weights_and_nothing_else(run, stopgrad, tmp_path, monkeypatch):
    monkeypatch.setattr("stopgrad.jobs.new_runs.write_report", lambda _: None)
    given = {**SMALL, "seed": 5, "optimizer": {"lr": 1e-12}}
    (tmp_path / "given.yaml").write_text(yaml.safe_dump(given), "utf-8")
    out = tmp_path / "next"
    line = "pretrain", "--config", tmp_path / "given.yaml", "--out", out, "--quiet", "--json"
    ended = stopgrad(*line, f"--init-from={run}")
    assert (ended.status, ended.json["method"], "untrained" in ended.json) == (0, "directpred", True)
    assert "stopgrad: DeprecationWarning: --init-from is deprecated; use --weights\n" in ended.err
    assert Run(out).settings["encoder"] == Run(run).settings["encoder"]
    before, after = (load_checkpoint(Run(each).folder.checkpoint)["learner"] for each in (run, out))
    for name, place in (("encoder.", "target.network.0."), ("projector.", "target.network.1.")):
        key = next(key for key in before if key.startswith(name))
        torch.testing.assert_close(after[key], before[key])
        torch.testing.assert_close(after[key.replace(name, place)], before[key])
    assert stopgrad(*line, "--resume", "--init-from", "deleted").status == 0


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("", "a value is needed"),
        ("nowhere", "nowhere"),
        ("RUN --weights RUN", "remove one"),
        ("RUN --set projector.out=7", "projector does not fit"),
    ],
)
def test_a_bad_init_from_is_refused(words, says, run, stopgrad, tmp_path):
    words = [run if word == "RUN" else word for word in words.split()]
    ended = stopgrad(
        "pretrain",
        "--data",
        "digits",
        "--recipe",
        "digits-smoke",
        "--out",
        tmp_path / "next",
        "--quiet",
        "--init-from",
        *words,
    )
    assert (ended.status, (tmp_path / "next").exists()) == (2, False)
    assert says in ended.err.splitlines()[-1]


@pytest.mark.parametrize("name", ["", "encoder.safetensors"])
def test_load_exported(name, run):
    with pytest.deprecated_call():
        encoder, info = exports.load_exported(run / "exported" / name)
    x = torch.rand(2, info["channels"], info["image_size"], info["image_size"])
    torch.testing.assert_close(encoder(x), sg.load_encoder(run).eval()(x))
    assert (info["method"], info["stopgrad"], info["width"]) == (
        "directpred",
        sg.__version__,
        encoder(x).shape[1],
    )


def test_a_report_shows_the_callers_diagnosis(run):
    own = replace(Run(run).diagnosis, verdict="target-leak", cause="a cause of the caller")
    with pytest.deprecated_call():
        assert "cause of the caller" in write_report(run, own).read_text("utf-8")


def test_old_routes_and_keys(run):
    client = TestClient(
        create_app([run, run], Path("none")), base_url="http://127.0.0.1", follow_redirects=False
    )
    with pytest.deprecated_call(match="outline"):
        outline = client.get("/api/runs/run-2/outline").json()
    assert outline == client.get("/api/runs/run-2").json()
    assert (outline["name"], outline["evaluated"], outline["whole"]) == ("run-2", True, True)
    summary = Run(run).summary
    assert client.get("/api/runs").json()["runs"][0]["linear_probe"] == summary["linear_probe"]
    assert sg.diagnose(run)["measures"]["z_train"]["std"] == summary["z_train"]["std"]


@pytest.mark.slow
@pytest.mark.parametrize(("release", "run"), [("0.1.0", "runs/first"), ("0.2.0", "runs/python")])
def test_the_python_of_a_readme_runs_unchanged(release, run, photos):
    network, (x1, x2) = torch.nn.Linear(3, 256), torch.randn(2, 8, 3)
    names = {"encoder_and_projector": network, "x1": x1, "x2": x2, "z1": network(x1), "z2": network(x2)}
    exec(re.sub("```.*", "", (HERE / "released" / f"readme-{release}.txt").read_text("utf-8")), names)
    assert names["summary"]["verdict"] == sg.diagnose(run)["verdict"] != "diverged"


def released_examples():
    """The examples of 0.1.0 and 0.2.0, which are the same. Only those that have changed since need a copy."""
    for line in (HERE / "released" / "examples.sha256").read_text("utf-8").splitlines():
        digest, name = line.split()
        copy = HERE / "released" / name
        yield pytest.param(copy if copy.exists() else HERE.parents[1] / "examples" / name, digest, id=name)


@pytest.mark.parametrize(("file", "digest"), list(released_examples()))
def test_a_released_example_is_kept(file, digest):
    found = hashlib.sha256(file.read_text("utf-8").encode()).hexdigest()
    assert found == digest, f"copy the released {file.name} into tests/compat/released/ before you change it"


@pytest.mark.slow
@pytest.mark.parametrize(("file", "digest"), list(released_examples()))
def test_a_released_example_runs_unchanged_and_learns(file, digest, tmp_path):
    done = subprocess.run([sys.executable, file], cwd=tmp_path, capture_output=True, text=True, check=True)
    untrained, *_, trained = map(float, re.findall(r"kNN +([.0-9]+)", done.stdout))
    assert trained > untrained + 0.02
