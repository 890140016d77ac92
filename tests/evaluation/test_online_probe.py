"""The online probe in one's own loop."""

import math

import pytest
import torch

import stopgrad as sg
from stopgrad.errors import UsageError


@pytest.fixture
def probe():
    torch.manual_seed(0)
    return sg.OnlineProbe(12, classes=3)


def batch():
    labels = torch.arange(30) % 3
    return 100 + 3 * torch.eye(3).repeat(1, 4)[labels] + torch.randn(30, 12), labels


def test_it_learns_from_few_labels_and_leaves_the_encoder_alone(probe):
    scale, running = torch.ones(12, requires_grad=True), []
    for _ in range(300):
        h, labels = batch()
        labels[9:] = -1
        running.append(probe.step([h * scale, h * scale], labels))
    assert running[0] < 0.8
    assert running[-1] == 1
    assert probe.accuracy(*batch()) > 0.9
    assert scale.grad is None


def test_the_callers_modes_change_nothing(probe):
    twin, (h, labels) = sg.OnlineProbe(12, classes=3), batch()
    twin.load_state_dict(probe.state_dict())
    probe.step(h, labels)
    with torch.no_grad(), torch.autocast("cpu", torch.bfloat16):
        twin.eval().step(h, labels.int())
    twin.accuracy(h.bfloat16(), labels)
    torch.testing.assert_close(twin.state_dict(), probe.state_dict(), rtol=0, atol=0)


def test_a_batch_without_labels_has_no_accuracy_and_does_no_harm(probe):
    assert math.isnan(probe.step(batch()[0], torch.full((30,), -1)))
    assert all(weight.isfinite().all() for weight in probe.parameters())


@pytest.mark.parametrize("shape", [(30, 8), (60, 12), (30, 12, 1, 1)])
def test_wrong_shapes_are_named(probe, shape):
    with pytest.raises(UsageError, match=r"needs features \(B, 12\) and labels \(B,\)"):
        probe.step(torch.ones(shape), batch()[1])


def test_a_last_batch_of_one_and_a_skipped_step_keep_the_statistics_in_float32():
    probe, h, labels = sg.OnlineProbe(4, 4).bfloat16(), torch.eye(4).bfloat16(), torch.arange(4)
    probe.step(h, labels)
    assert probe.step(h[:1], labels[:1]) in (0, 1)
    probe.step(h * torch.inf, labels)
    torch.testing.assert_close(probe.layers[0].running_mean, torch.full((4,), 0.025))
    assert probe.layers[1].weight.isfinite().all()
