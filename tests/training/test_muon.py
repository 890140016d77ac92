"""Muon's step against a singular value decomposition, and against AdamW where it is AdamW."""

import copy

import pytest
import torch
from torch import nn

from stopgrad.training.muon import Muon, equalised, equalised_roughly
from stopgrad.training.side_by_side import TwoThreads


@pytest.mark.parametrize("shape", [(16, 144), (144, 16), (40, 40)])
def test_all_directions_get_nearly_one_length_and_keep_their_place(shape):
    torch.manual_seed(0)
    left, _, right = torch.linalg.svd(torch.randn(shape), full_matrices=False)
    values = torch.logspace(0, -2, min(shape))
    found = left.T @ equalised(left * values @ right) @ right.T
    assert found.diagonal().min() > 0.6
    assert found.diagonal().max() < 1.3
    assert (found - found.diagonal().diag()).abs().max() < 1e-3


@pytest.mark.parametrize("shape", [(16, 144), (144, 16), (40, 40)])
def test_bfloat16_changes_the_direction_by_a_few_percent(shape):
    torch.manual_seed(0)
    left, _, right = torch.linalg.svd(torch.randn(shape), full_matrices=False)
    matrix = left * torch.logspace(0, -1.5, min(shape)) @ right
    exact, rough = equalised(matrix), equalised_roughly(matrix)
    assert rough.dtype == torch.float32
    assert 1e-4 < (rough - exact).norm() / exact.norm() < 0.1


def test_matrices_take_steps_of_one_size_and_vectors_those_of_adamw():
    torch.manual_seed(0)
    network = nn.Sequential(nn.Conv2d(4, 32, 3), nn.Flatten(), nn.Linear(32, 8))
    twin = copy.deepcopy(network)
    ours = Muon([{"params": list(network.parameters()), "weight_decay": 0.1}], lr=0.01)
    theirs = torch.optim.AdamW(twin.parameters(), lr=0.01, weight_decay=0.1)
    images = torch.randn(500, 4, 3, 3)
    for model, optimizer in ((network, ours), (twin, theirs)):
        before = model[0].weight.detach().clone()
        hidden = model[:2](images)
        (hidden.square().sum() + model[2](hidden).square().sum()).backward()
        optimizer.step()
        assert all(weight.grad is not None for weight in model.parameters())
        step = (before * (1 - 0.01 * 0.1) - model[0].weight.detach()) / 0.01
        if optimizer is ours:
            assert step.square().mean().sqrt() == pytest.approx(0.2, rel=0.25)  # as AdamW's usual step
    assert not torch.equal(network[0].weight, twin[0].weight)
    for name in ("0.bias", "2.weight", "2.bias"):  # 8 outputs are too few for a matrix
        torch.testing.assert_close(network.get_parameter(name), twin.get_parameter(name))


def test_two_threads_take_the_same_step(monkeypatch):
    monkeypatch.setattr("stopgrad.training.side_by_side.own_processors", lambda: 2)
    torch.manual_seed(0)
    network = nn.Sequential(nn.Conv2d(4, 32, 3), nn.Conv2d(32, 48, 3), nn.Conv2d(48, 16, 1))
    twin = copy.deepcopy(network)
    for model, each in ((network, map), (twin, TwoThreads().map)):
        optimizer = Muon(model.parameters(), lr=0.01, each=each)
        for _ in range(3):
            model(torch.ones(2, 4, 6, 6)).square().sum().backward()
            optimizer.step()
            optimizer.zero_grad()
    for weight, other in zip(network.parameters(), twin.parameters(), strict=True):
        torch.testing.assert_close(weight, other)


def test_it_goes_on_from_its_state():
    torch.manual_seed(0)
    networks = [nn.Linear(20, 20) for _ in range(2)]
    networks[1].load_state_dict(networks[0].state_dict())
    images = torch.randn(8, 20)
    first = Muon(networks[0].parameters(), lr=0.01)

    def step(network, optimizer):
        network(images).square().sum().backward()
        optimizer.step()
        optimizer.zero_grad()

    step(networks[0], first)
    step(networks[1], Muon(networks[1].parameters(), lr=0.01))
    second = Muon(networks[1].parameters(), lr=0.01)
    second.load_state_dict(copy.deepcopy(first.state_dict()))
    step(networks[0], first)
    step(networks[1], second)
    assert torch.equal(networks[0].weight, networks[1].weight)
