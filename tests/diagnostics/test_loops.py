"""The monitor in two lines, told nothing but names, in plain loops that are sound or have one wrong line."""

import math
from copy import deepcopy
from functools import cache

import pytest
import torch
from monitored_loops import DIM, HIDDEN, WIDTH, barlow_twins, joint, mlp, siamese, simclr, vicreg, watch
from monitored_loops import views as views_at
from torch import nn

import stopgrad as sg
from stopgrad.diagnostics.monitor import Monitor


def to_one(progress):
    """BYOL's schedule, a tenth of the run at 1 exactly."""
    return 1 - 0.01 * (1 + math.cos(math.pi * min(1, progress / 0.9))) / 2


SOUND = {
    "simsiam": siamese,
    "byol": lambda: siamese(slow=True),
    "byol, tau to 1": lambda: siamese(slow=True, tau=to_one),
    "simclr": lambda: joint(simclr),
    "barlow twins": lambda: joint(barlow_twins),
    "vicreg": lambda: joint(vicreg),
}


@cache
def _watched(name):
    monitor = SOUND[name]()
    monitor.detach()
    return monitor


def sound(name, steps=None):
    """The monitor of a sound loop, with its readings of the first steps. Each loop is trained once."""
    monitor = deepcopy(_watched(name))
    monitor.readings = [reading for reading in monitor.readings if steps is None or reading.step < steps]
    return monitor


@pytest.mark.parametrize("name", SOUND)
def test_a_sound_loop_is_healthy_at_every_reading(name):
    monitor = sound(name)
    readings, monitor.readings = monitor.readings, []
    for reading in readings:
        monitor.readings.append(reading)
        assert monitor.verdict().verdict == "healthy"


@pytest.mark.parametrize(("fault", "slow", "verdict", "change"), [
    ("prediction-stopped", False, "untrained-part", "detach the target in the loss, and not the prediction"),
    ("predictor-forgotten", False, "untrained-part", "give the optimiser the parameters of all parts"),
    ("predictor-forgotten", True, "untrained-part", "give the optimiser the parameters of all parts"),
    ("nothing-stopped", False, "target-leak", "detach the target's output"),
    ("target-trained", True, "target-leak", "detach the target's output"),
    ("target-forgotten", True, "frozen-target", "update the EMA target"),
    ("target-head-forgotten", True, "frozen-target", "update the EMA target"),
    ("target-head-forgotten", "passed", "frozen-target", "update the EMA target"),
    ("reversed", False, "reversed-loss", "change the sign"),
    ("reversed", True, "reversed-loss", "change the sign"),
    ("not-zeroed", False, "old-gradients", "zero_grad"),
    ("evaluation", False, "evaluation-mode", "model.train()"),
])  # fmt: skip
def test_one_wrong_line_is_named_and_mended_first(fault, slow, verdict, change):
    found = siamese(slow, fault, steps=21).verdict()
    assert found.verdict == verdict
    assert change in found.fixes[0].change


@pytest.mark.parametrize(("loss", "fault", "verdict"), [
    (simclr, "reversed", "reversed-loss"),
    (barlow_twins, "reversed", "reversed-loss"),
    (vicreg, "reversed", "reversed-loss"),  # soon no number is finite
    (simclr, "not-zeroed", "old-gradients"),
])  # fmt: skip
def test_without_a_predictor_too(loss, fault, verdict):
    assert joint(loss, fault, steps=21).verdict().verdict == verdict


def smooth(count):
    """Images (count, 3, 16, 16) whose neighbouring pixels are alike, as in photographs."""
    return nn.functional.interpolate(torch.randn(count, 3, 4, 4), 16, mode="bilinear")


@pytest.mark.parametrize(("views", "verdict"), [
    (lambda x: [x + 0.1 * torch.randn_like(x) for _ in range(2)], "healthy"),
    (lambda x: [x + 10 * torch.randn_like(x) for _ in range(2)], "noisy-views"),
    (lambda x: [x, smooth(len(x))], "healthy"),  # like two crops of a texture, which share no pixels
    (lambda x: [rough := torch.randn_like(x), rough + 0.1 * x], "healthy"),  # data other than photographs
])  # fmt: skip
def test_views_are_noise_only_if_neither_neighbouring_pixels_nor_the_two_views_are_alike(views, verdict):
    torch.manual_seed(0)
    encoder = nn.Sequential(nn.Flatten(), nn.Linear(3 * 16 * 16, 32))
    net = nn.ModuleDict({"encoder": encoder, "projector": nn.Linear(32, 16)})
    optimizer = torch.optim.SGD(net.parameters(), lr=0.01)
    monitor = Monitor(every=1).attach(net, encoder="encoder")
    for _ in range(3):
        optimizer.zero_grad()
        simclr(*(net["projector"](encoder(x)) for x in views(smooth(64)))).backward()
        optimizer.step()
    assert monitor.verdict().verdict == verdict


def test_a_loop_that_learns_nothing_is_named():
    shuffled = siamese(fault="shuffled", steps=131).verdict()
    assert shuffled.verdict == "unrelated-views"
    assert "the same image" in shuffled.fixes[0].change
    slow = joint(simclr, "tiny-rate", steps=131).verdict()
    assert slow.verdict == "unchanged-weights"
    assert slow.fixes[0].change == "multiply the learning rate by 10"


def test_a_teacher_by_design_may_stand_still():
    assert siamese(slow=True, fault="target-forgotten", steps=41, target=()).verdict().verdict == "healthy"


def test_what_was_not_seen_is_asked_for():
    def asked(monitor):
        return [
            word
            for word in ("remember_loss", "target=", "predictor=")
            if word in str(monitor.verdict().unjudged)
        ]

    assert asked(sound("simsiam", steps=21)) == ["remember_loss"]  # the other view is the target
    assert asked(sound("byol", steps=21)) == ["remember_loss"]
    assert asked(siamese(slow="outside", steps=21)) == ["remember_loss", "target="]
    assert asked(siamese(slow="passed", steps=21)) == ["remember_loss"]
    assert asked(sound("simclr", steps=21)) == ["remember_loss", "predictor="]


def test_a_rate_that_throws_the_weights_away_is_mentioned():
    """Batch normalisation may save such a run, so that it is no failure by itself."""
    assert "learning rate" in str(joint(barlow_twins, "rate", steps=21).verdict().unjudged)
    assert "learning rate" not in str(sound("barlow twins", steps=21).verdict().unjudged)


def test_the_loss_is_remembered_for_steps_that_are_read():
    net = nn.ModuleDict({"projector": nn.Linear(4, 4)})
    monitor, optimizer = Monitor(every=2).attach(net), torch.optim.SGD(net.parameters(), lr=0.1)
    for step in range(4):
        net["projector"](torch.randn(8, 4)).square().mean().backward()
        optimizer.step()
        monitor.remember_loss(torch.tensor(float(step)))
    assert [reading.loss for reading in monitor.readings] == [0, 2]


def with_our_parts(predictor, loss=sg.isoloss, after_step=False, steps=41, named=True):
    """A loop around the predictor that ``predictor()`` builds, with ``loss(z1, z2, p1, p2)``."""
    torch.manual_seed(0)
    net = nn.ModuleDict({"head": mlp(WIDTH, HIDDEN, DIM), "predictor": predictor()})
    z = []

    def loss_at(step):
        z[:] = [net["head"](x) for x in views_at(step)]
        return loss(*z, *(net["predictor"](one) for one in z))

    def after(step):
        if after_step:
            net["predictor"].after_step(z)

    optimizer = torch.optim.Adam(net.parameters(), lr=0.03)
    return watch(net, optimizer, loss_at, "", steps, after, predictor="predictor" if named else None)


def simsiam(z1, z2, p1, p2):
    return sg.byol_loss(p1, p2, z1, z2)


@pytest.mark.parametrize(("freq", "loss"), [(1, sg.isoloss), (5, sg.isoloss), (5, simsiam)])
def test_a_forgotten_after_step_is_named(freq, loss):
    found = with_our_parts(lambda: sg.DirectPred(DIM, freq=freq), loss).verdict()
    assert found.verdict == "untrained-part"
    assert "after_step" in found.cause
    assert ["after_step" in fix.change for fix in found.fixes] == [True]


@pytest.mark.parametrize("steps", [1, 11, 41])
def test_after_step_is_not_missed_in_a_loop_that_calls_it(steps):
    monitor = with_our_parts(lambda: sg.DirectPred(DIM), after_step=True, steps=steps)
    assert monitor.verdict().verdict == "healthy"


def test_isoloss_with_a_learned_predictor_is_told_to_use_directpred():
    found = with_our_parts(lambda: mlp(DIM, DIM, DIM)).verdict()
    assert found.verdict == "untrained-part"
    assert "sg.isoloss" in found.cause
    assert "sg.DirectPred" in found.fixes[0].change


@pytest.mark.parametrize("named", [False, True])
def test_a_collapse_without_a_predictor_is_told_to_add_one(named):
    found = with_our_parts(nn.Identity, simsiam, steps=151, named=named).verdict()
    assert found.verdict == "complete-collapse"
    assert "no predictor" in found.cause
    assert "add a predictor" in found.fixes[0].change


@pytest.mark.parametrize("loop", [
    lambda: siamese(steps=41, predictor=None),
    lambda: sound("simsiam", steps=41),
    lambda: sound("simclr", steps=41),
    lambda: sound("vicreg", steps=41),
])  # fmt: skip
def test_a_method_that_has_a_predictor_or_needs_none_is_not_said_to_lack_it(loop):
    monitor = loop()
    monitor.readings[-1].nodes["z"]["std"] = 0.001
    monitor.readings[-1].scalars["prediction_distance"] = 0.0  # as after any complete collapse
    assert monitor.verdict().verdict == "complete-collapse"
    assert "no predictor" not in str(monitor.verdict().cause)
