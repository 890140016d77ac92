"""The solver against the theory's modes, against a real training, and against itself in pieces."""

import numpy as np
import pytest
import torch
from hypothesis import given
from hypothesis import strategies as st
from scipy.linalg import subspace_angles
from torch import nn

import stopgrad as sg
from stopgrad.errors import UsageError
from stopgrad.methods.distances import Euclidean
from stopgrad.methods.predictors import Linear
from stopgrad.methods.target import Ema, Same
from stopgrad.networks.encoders import Encoder, EncoderSettings
from stopgrad.networks.heads import ProjectorSettings
from stopgrad.theory.nonisotropic import learnable_modes

SHARED = torch.tensor([0.95, 0.85, 0.3, 0.2, 0.1, 0.05], dtype=torch.float64)


def views(count):
    """Two views whose modes have the correlations `SHARED`. The best modes have the least variance."""
    draws = {"generator": torch.Generator().manual_seed(0), "dtype": torch.float64}
    mixing = torch.linspace(0.8, 1.3, 6)[:, None] * torch.linalg.qr(torch.randn(6, 6, **draws)).Q
    image, *noises = torch.randn(3, count, 6, **draws)
    both = [(image * SHARED.sqrt() + noise * (1 - SHARED).sqrt()) @ mixing for noise in noises]
    return [x - x.mean(0) for x in both]


def test_the_modes_are_those_of_the_paper():
    a, b = views(20_000)
    solution = sg.solve(a.numpy(), b.numpy(), ridge=0, power=2)
    rho, modes = learnable_modes((a.T @ b + b.T @ a) / 40_000, (a.T @ a + b.T @ b) / 40_000)
    np.testing.assert_allclose(solution.correlations, rho, atol=1e-12)
    np.testing.assert_allclose(solution.correlations, SHARED, atol=0.02)
    np.testing.assert_allclose(solution.modes.abs().T, abs(modes), atol=1e-9)
    np.testing.assert_allclose(solution(torch.cat([a, b])).std(0), (rho / rho[0]) ** 2, rtol=1e-4)


@pytest.mark.parametrize("target", [Ema(tau=0.5), Same()], ids=["byol", "simsiam"])
def test_training_reaches_the_solved_subspace(target):
    a, b = (x.float() for x in views(400))
    torch.manual_seed(0)
    fixed = Encoder(nn.Identity(), EncoderSettings(), 1, 1, 6)
    method = sg.Method(target=target, predictor=Linear(), distance=Euclidean())
    learner = method.build(fixed, ProjectorSettings(hidden=(), out=2, bias=False))
    (weights,) = learner.projector.parameters()
    nn.init.orthogonal_(weights, 2.0)
    solved = sg.solve(a, b, ridge=0, width=2).modes
    assert subspace_angles(weights.detach().T, solved).max() > 0.5
    optimizer = torch.optim.SGD([w for w in learner.parameters() if w.requires_grad], lr=0.2)
    for _ in range(200):
        nodes = learner([a, b])
        optimizer.zero_grad()
        nodes.loss.backward()
        optimizer.step()
        learner.after_step(nodes, 0.0)
    assert torch.linalg.svdvals(weights).min() > 0.1
    assert subspace_angles(weights.detach().T, solved).max() < 1e-3


@given(st.lists(st.integers(0, 60), max_size=6).map(sorted))
def test_streamed_merged_and_restored_equal_the_whole(cuts):
    a, b = (x + offset for x, offset in zip(views(60), (1e6, -3.0), strict=True))
    halves = sg.PairMoments(6), sg.PairMoments(6)
    for number, rows in enumerate(torch.arange(60).tensor_split(cuts)):
        halves[number % 2].add(a[rows], b[rows])
    restored = sg.PairMoments(6)
    restored.load_state_dict(halves[0].state_dict())
    streamed, whole = restored.merge(halves[1]).solve(), sg.solve(*views(60))
    torch.testing.assert_close(streamed.weight, whole.weight)
    torch.testing.assert_close(streamed(a), whole(a - 1e6))


def test_a_weight_counts_pairs_several_times():
    a, b = views(50)
    weighted = sg.PairMoments(6).add(a, b).add(a[:9], b[:9], 2).solve()
    torch.testing.assert_close(
        weighted.weight, sg.solve(*(torch.cat([x, x[:9], x[:9]]) for x in (a, b))).weight
    )


@pytest.mark.parametrize("ridge", [0, 0.1])
def test_constant_features_change_nothing(ridge):
    a, b = views(200)
    wide = [torch.cat([x, torch.full((200, 3), 0.1), torch.zeros(200, 1)], 1) for x in (a, b)]
    torch.testing.assert_close(sg.solve(*wide, ridge)(wide[0]), sg.solve(a, b, ridge)(a))


@pytest.mark.parametrize("ridge", [0, 0.1])
def test_fewer_images_than_dimensions(ridge):
    image, first, second = torch.randn(3, 5, 100, generator=torch.Generator().manual_seed(0))
    solution = sg.solve(image + first, image + second, ridge)
    assert solution.modes.shape == (100, 4)
    assert torch.cdist(solution(image + first), solution(image + second)).argmin(1).tolist() == [
        0,
        1,
        2,
        3,
        4,
    ]


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ((np.full((7, 3), 0.1), np.full((7, 3), 0.1)), "none of them varies"),
        ((np.ones((0, 3)), np.ones((0, 3))), "none of them varies"),
        ((np.eye(3), np.eye(3)[:2]), "3 rows of the first view"),
        ((np.eye(3), np.eye(3, 4)), r"shape \(N, 3\)"),
        ((np.ones(3), np.ones(3)), r"shape \(N, D\)"),
        ((np.eye(3), np.full((3, 3), np.nan)), "NaN"),
        ((np.eye(3), np.eye(3), -1), "ridge >= 0"),
    ],
)
def test_bad_features_are_refused(arguments, says):
    with pytest.raises(UsageError, match=says):
        sg.solve(*arguments)
