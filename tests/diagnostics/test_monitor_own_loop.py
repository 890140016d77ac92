"""The monitor in a loop that saves, copies, skips a step or ends with one image, and the file it writes."""

import copy
import io
import math

import pytest
import torch
from torch import nn
from typer.testing import CliRunner

import stopgrad as sg
from stopgrad.cli import app
from stopgrad.errors import UsageError

Z = torch.ones(8, 4)


def monitored(**options):
    torch.manual_seed(0)
    online = nn.Linear(16, 16)
    parts = {"online": online, "predictor": sg.DirectPred(16), "target": sg.EmaTarget(online, 0.9)}
    model = nn.ModuleDict(parts)
    model.monitor = sg.Monitor(every=1, **options)
    model.monitor.attach(model, projector="online", predictor="predictor")
    return model


def train(model, sizes=(32, 32, 32), updates=True):
    online, predictor, target = model.values()
    optimizer = torch.optim.SGD(online.parameters(), lr=0.5)
    for size in sizes:
        views = torch.randn(size, 16) + 0.3 * torch.randn(2, size, 16)
        z = [online(x) for x in views]
        loss = sg.isoloss(z, [predictor(one) for one in z], [target(x) for x in views])
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        model.monitor.remember_loss(loss)
        predictor.after_step(z)
        if updates:
            target.update(online)
    return model.monitor


def reloaded(thing):
    torch.save(thing, file := io.BytesIO())
    return torch.load(io.BytesIO(file.getvalue()), weights_only=False)


@pytest.mark.parametrize("twin_of", [reloaded, copy.deepcopy])
def test_a_copy_of_a_monitored_model_trains_alike_and_is_not_monitored(twin_of):
    model = monitored()
    train(model, [32])  # the hooks that look for a target are still there
    twin = twin_of(model)
    for one in (twin, model):
        torch.manual_seed(1)
        train(one)
    torch.testing.assert_close(twin.state_dict(), model.state_dict(), rtol=0, atol=0)
    assert (len(twin.monitor.readings), len(model.monitor.readings)) == (1, 4)
    twin.monitor.attach(twin, projector="online", predictor="predictor")
    assert len(train(twin).readings) == 4


def test_a_target_that_is_made_after_attaching_is_not_read_as_the_online_network():
    early, late = monitored(), monitored()
    late["target"] = sg.EmaTarget(late["online"], 0.9)
    late["target"].network.weight.zero_()
    x = torch.randn(32, 16)
    for model in (early, late):
        optimizer = torch.optim.SGD(model["online"].parameters(), lr=0.1)
        model["online"](x).sum().backward()
        model["target"](x)  # this would begin the next batch
        optimizer.step()
    assert late.monitor.readings[0].nodes == early.monitor.readings[0].nodes


def test_a_resumed_monitor_explains_a_failure_as_before():
    monitor, resumed = train(monitored(), updates=False), sg.Monitor()
    resumed.load_state_dict(reloaded(monitor.state_dict()))
    assert resumed.state_dict()["found"]["optimizer"]["lr"] == 0.5
    assert resumed.verdict() == monitor.verdict()


def test_a_last_batch_of_one_is_no_collapse_and_the_next_batch_is_read():
    model = monitored()
    assert train(model, [32, 32, 1]).verdict().verdict == "healthy"
    assert [reading.step for reading in train(model, [32]).readings] == [0, 1, 3]


def test_one_row_is_not_measured_if_the_vectors_are_passed():
    monitor, z = sg.Monitor(every=1), torch.randn(2, 32, 16)
    assert "z_eval" not in monitor.step(*z, z_eval=z[0, :1]).nodes
    assert monitor.step(*z[:, :1]) is None
    assert monitor.verdict().verdict == "healthy"


def test_a_step_that_overflowed_does_not_hide_a_later_collapse():
    monitor, z = sg.Monitor(every=1), torch.randn(2, 32, 16)
    monitor.step(*z, loss=-0.5)
    monitor.step(*(z * math.inf), loss=math.nan)
    monitor.step(*(1 + 1e-4 * z), loss=-1.0)
    found = monitor.verdict()
    assert (found.verdict, found.first_bad_step) == ("complete-collapse", 2)


def test_a_compiled_step_is_read_like_another():
    def step(monitor, z):
        monitor.step(2 * z[0], 2 * z[1], loss=z.sum())

    plain, seen = sg.Monitor(every=2), sg.Monitor(every=2)
    compiled = torch.compile(step, backend="eager")
    for z in torch.randn(3, 2, 16, 8):
        step(plain, z)
        compiled(seen, z)
    assert seen.readings == plain.readings


WRONG = {
    "whole number": lambda: sg.Monitor(every=1.5),
    "every: Linear": lambda: sg.Monitor(nn.Linear(1, 1)),
    "budget: '1%'": lambda: sg.Monitor(budget="1%"),
    "is a folder": lambda: sg.Monitor(out="."),
    "no add_scalar": lambda: sg.Monitor(writer="runs"),
    "z1 is the tensor .* got list": lambda: sg.Monitor().step([Z, Z], [Z, Z]),
    "p1 is the tensor .* got float": lambda: sg.Monitor().step(Z, Z, 0.5),
    r"z1 and z2 .* got \(8, 4\) and \(1, 4\)": lambda: sg.Monitor().step(Z, Z[:1]),
    "loss is one number": lambda: sg.Monitor().step(Z, Z, loss=Z[0]),
}


@pytest.mark.parametrize("message", WRONG)
def test_a_wrong_argument_is_refused(message):
    with pytest.raises(ValueError, match=message):
        WRONG[message]()


@pytest.mark.parametrize(("updates", "verdict"), [(True, "healthy"), (False, "frozen-target")])
def test_the_file_of_a_monitor_gets_the_monitors_diagnosis(updates, verdict, tmp_path):
    expected = train(monitored(out=tmp_path / "ts.jsonl"), [32] * 5, updates).verdict()
    found = sg.diagnose(tmp_path / "ts.jsonl")
    assert found["verdict"] == expected.verdict == sg.diagnose(tmp_path)["verdict"] == verdict
    assert (found["confidence"], found["first_bad_step"]) == (expected.confidence, expected.first_bad_step)
    assert found["evidence"] == [*expected.to_dict()["evidence"]]


def test_the_file_keeps_the_facts_and_the_command_draws_it(tmp_path):
    file, page = tmp_path / "ts.jsonl", tmp_path / "ts.html"
    monitor = sg.Monitor(every=1, out=file, facts={"stops_gradient": False, "where": tmp_path})
    for z in 1 + 1e-4 * torch.randn(2, 2, 32, 16):
        monitor.step(*z)
    said = CliRunner().invoke(app, ["diagnose", str(file), "--plot", str(page)]).output
    assert "2 readings, up to step 1" in said
    assert "no stop-gradient" in said
    assert "no stop-gradient" in page.read_text(encoding="utf-8")


@pytest.mark.parametrize(("loss", "verdict"), [(None, "healthy"), (math.nan, "diverged")])
def test_the_file_tells_an_unknown_loss_from_one_that_is_not_finite(loss, verdict, tmp_path):
    sg.Monitor(out=tmp_path / "ts.jsonl").step(*torch.randn(2, 32, 16), loss=loss)
    assert sg.diagnose(tmp_path / "ts.jsonl")["verdict"] == verdict


def test_a_file_that_was_written_twice_and_cut_off_is_judged_by_its_last_run(tmp_path):
    file = tmp_path / "ts.jsonl"
    for steps, spread in ((3, 1e-4), (2, 10.0)):
        monitor = sg.Monitor(every=1, out=file)
        for z in 1 + spread * torch.randn(steps, 2, 32, 16):
            monitor.step(*z)
    file.write_bytes(file.read_bytes() + b'{"step": 2, "lo')
    found = sg.diagnose(file)
    assert (found["verdict"], found["source"]["readings"]) == ("healthy", 2)
    file.write_text('{"step": 1, "text": "another log"}\n', encoding="utf-8")
    with pytest.raises(UsageError, match="no line is a reading"):
        sg.diagnose(file)
