"""The mode equations of a normalised loss: their theorems, and their values beside SGD on Gaussian views."""

from types import SimpleNamespace

import numpy as np
import pytest
import torch

from stopgrad.diagnostics.spectra import rank_of
from stopgrad.errors import UsageError
from stopgrad.methods.method import Method
from stopgrad.methods.predictors import Linear, Spectral
from stopgrad.methods.target import Ema, Same
from stopgrad.theory.predict import DataStatistics, predict, predict_rank
from stopgrad.theory.predict.normalised import NormalisedEquations, Weights, predictor_start

N = 32
METHOD = Method(predictor=Linear(), distance="cosine")
L_S = np.geomspace(0.2, 0.05, N)
DATA = DataStatistics(np.linspace(0.8, 0.1, N) * L_S, L_S)
START = Weights(
    np.linspace(0.4, 1, N), np.full(N, 0.2), np.linspace(0.5, 1, N), np.linspace(0.6, 0.9, N), np.full(N, 0.1)
)
NO_NOISE = 10**18
SHARED, OWN = (torch.tensor(x).float().sqrt()[:, None] for x in (DATA.l_d, L_S - DATA.l_d))


@pytest.fixture(autouse=True)
def seeded():
    torch.manual_seed(0)


def gradients(W, W_p, W_a, batch_size):
    """Autograd of the true cosine on a new batch, for matrices or stacks of them."""
    draws = torch.randn(3, *W.shape[:-2], N, batch_size)
    views = SHARED * draws[0] + OWN * draws[1:]
    W, W_p = W.clone().requires_grad_(), W_p.clone().requires_grad_()
    cosines = torch.cosine_similarity(W_p @ W @ views, W_a @ views.flip(0), dim=-2)
    return torch.autograd.grad(-cosines.mean(dim=(0, -1)).sum(), (W, W_p))


def test_a_step_has_the_mean_and_the_variance_of_sgd():
    p, _, w, w_a, _ = (torch.tensor(x).float().diag().expand(2000, N, N) for x in START)
    others = torch.randn(3, 2000, N, N) * (1 - torch.eye(N)) / (N - 1) ** 0.5
    rest = others[0] * 0.2**0.5
    stray, stray_a = others[1:] * torch.tensor(0.1 * L_S / L_S.mean()).float().sqrt()
    first, second = (torch.stack(gradients(w + stray, p + rest, w_a + stray_a, 8)) for _ in range(2))
    mean, variance = (first + second) / 2, (first - second).square().mean(1) / 2
    quiet, noisy = (NormalisedEquations(DATA, 1, 1, 0, size).step(START) for size in (NO_NOISE, 8))
    pairs = {
        "w": (START.w - quiet.w, mean[0].mean(0).diag()),
        "p": (START.p - quiet.p, mean[1].mean(0).diag()),
        "q": (START.q - quiet.q, 2 * (mean[1] * rest).mean(0).sum(0)),
        "b": (START.b - quiet.b, 2 * (mean[0] * stray).mean(0).sum(1)),
        "noise of b": (noisy.b - quiet.b, variance[0].sum(1)),
        "noise of q": (noisy.q - quiet.q, variance[1].sum(0)),
    }
    for name, (theory, sgd) in pairs.items():
        # the equations leave out terms of the order 1 / N
        assert np.linalg.norm(theory - sgd.numpy()) < 4 / N * sgd.norm(), name


def beside_sgd(eta, batch_size, alpha_p=1, tau=0):
    """The forecast rank and variance of z, each divided by that after a run of SGD."""
    lr, steps = 0.4, 800
    W, W_p = (torch.nn.Linear(N, N).weight.detach() for _ in range(2))
    W_a = W
    for _ in range(steps):
        G, G_p = gradients(W, W_p, W_a, batch_size)
        W, W_p = W - lr * (G + eta * W), W_p - lr * (alpha_p * G_p + eta * W_p)
        W_a = W.lerp(W_a, tau)
    variances = torch.linalg.svdvals(W * torch.tensor(L_S).sqrt()) ** 2
    method = METHOD.but(target=Ema(tau=tau)) if tau else METHOD
    found = predict_rank(method, DATA, lr=lr, steps=steps, batch_size=batch_size, alpha_p=alpha_p, eta=eta)
    return found.rank / float(rank_of(variances)), sum(found.variances) / float(variances.sum())


@pytest.mark.parametrize(("eta", "batch_size", "alpha_p", "tau"), [(0.005, 32, 2, 0), (0.06, 64, 0.3, 0.9)])
def test_a_run_ends_with_the_rank_and_the_variance_of_sgd(eta, batch_size, alpha_p, tau):
    assert beside_sgd(eta, batch_size, alpha_p, tau) == pytest.approx((1, 1), rel=0.25)


def test_with_strong_noise_the_rank_is_too_high():
    """A known limit of the equations. In 24 such runs, the rank was too high by 21 to 47 %."""
    rank, variance = beside_sgd(0.06, 8)
    assert 1.1 < rank < 1.6
    assert variance == pytest.approx(1, rel=0.25)


def test_the_mean_gradient_is_orthogonal_to_the_weights():
    end = NormalisedEquations(DATA, 0.5, 2, 0.1, NO_NOISE).step(START)
    along = end.w @ START.w + np.sqrt(end.b * START.b).sum()
    assert along == pytest.approx(0.95 * (START.w**2 + START.b).sum())
    along = end.p @ START.p + np.sqrt(end.q * START.q).sum()
    assert along == pytest.approx(0.95 * (START.p**2 + START.q).sum())


def test_weight_decay_equals_a_learning_rate_that_grows():
    plain, kept = START, 1 - 0.5 * 0.1
    for step in range(50):
        plain = NormalisedEquations(DATA, 0.5 / kept ** (2 * step + 1), 2, 0, 8).step(plain)
    decayed = NormalisedEquations(DATA, 0.5, 2, 0.1, 8).after(50, START)
    assert decayed.w == pytest.approx(kept**50 * plain.w)


def test_at_rest_the_rank_depends_on_lr_times_eta_over_the_batch_size():
    def rank(lr, eta, size, alpha_p=1):
        return predict_rank(METHOD, DATA, lr=lr, eta=eta, batch_size=size, alpha_p=alpha_p, steps=2000).rank

    usual = rank(0.2, 0.05, 8)
    assert [rank(0.4, 0.025, 8, alpha_p=3), rank(0.4, 0.05, 16)] == pytest.approx([usual] * 2, rel=0.02)
    assert rank(0.2, 0.05, 2) + 1 < usual < rank(0.2, 0.05, 32) - 1


def test_modes_survive_a_weight_decay_that_ends_all_euclidean_ones():
    given = {"lr": 0.2, "eta": 0.1, "steps": 1000}
    assert predict(METHOD.but(distance="euclidean"), DATA, search=False, **given).dimension == 0
    assert not predict_rank(METHOD, DATA, batch_size=32, **given).collapses


@pytest.mark.parametrize(
    "predictor", [Linear(), Linear(init="xavier", symmetric=True), Linear(init="identity")]
)
def test_the_start_is_that_of_a_real_predictor(predictor):
    W_p = predictor.build(512).matrix.detach().numpy()
    p, q = predictor_start(predictor, DataStatistics(np.linspace(1, 0, 512), np.ones(512)))
    assert p == pytest.approx(np.linalg.eigvalsh((W_p + W_p.T) / 2)[::-1], abs=0.05)
    assert q == pytest.approx(np.square((W_p - W_p.T) / 2).sum() / 512, rel=0.05)


def test_squared_l2_is_twice_the_cosine():
    twice = predict_rank(METHOD.but(distance="squared-l2"), DATA, lr=0.1, eta=0.2, steps=20, batch_size=8)
    assert twice == predict_rank(METHOD, DATA, lr=0.2, eta=0.1, steps=20, batch_size=8)


GIVEN = {"method": METHOD, "statistics": DATA, "lr": 0.1, "steps": 5, "batch_size": 8}


@pytest.mark.parametrize(
    ("changed", "part"),
    [
        ({"method": METHOD.but(distance="euclidean")}, "method"),
        ({"method": METHOD.but(predictor=Spectral())}, "method"),
        ({"method": METHOD.but(target=Same(stop_gradient=False))}, "method"),
        ({"method": METHOD.but(predictor=Linear(bias=True))}, "predictor"),
        ({"method": METHOD.but(gradient="straight-through")}, "gradient"),
        ({"statistics": SimpleNamespace(X=np.diag([1.0, 2]), X_prime=np.ones((2, 2)))}, "statistics"),
        ({"eta": 10}, "lr"),
        ({"s0": 0}, "distance"),
        ({"steps": 10**9}, "steps"),
    ],
)
def test_what_is_not_covered_has_a_reason(changed, part):
    assert predict_rank(**GIVEN | changed).reason.startswith(f"{part}: ")


@pytest.mark.parametrize(("name", "value"), [("batch_size", 0), ("steps", 1.5), ("s0", -1), ("p0", [1, 2])])
def test_bad_arguments_are_named(name, value):
    with pytest.raises(UsageError, match=f"^{name}: "):
        predict_rank(**GIVEN | {name: value})
