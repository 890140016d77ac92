import copy

import pytest
import torch
from torch import nn

from stopgrad.diagnostics.preflight import preflight
from stopgrad.methods.distances import cosine
from stopgrad.methods.target_modules import EmaTarget


class Byol(nn.Module):
    """A BYOL whose faults are switched on one by one."""

    def __init__(self, leaks=False, width=8):
        super().__init__()
        self.encoder = nn.Sequential(
            nn.Linear(6, width), nn.BatchNorm1d(width), nn.ReLU(), nn.Linear(width, 4)
        )
        self.predictor = nn.Linear(4, 4)
        self.target = copy.deepcopy(self.encoder) if leaks else EmaTarget(self.encoder, tau=0.9)

    def forward(self, batch):
        p1, p2 = (self.predictor(self.encoder(x)) for x in batch)
        t1, t2 = (self.target(x) for x in batch)
        return (cosine(p1, t2) + cosine(p2, t1)) / 2


def views(count=16, noise=0.3):
    generator = torch.Generator().manual_seed(0)
    x = torch.randn(count, 6, generator=generator)
    return tuple(x + noise * torch.randn(x.shape, generator=generator) for _ in range(2))


def sgd(net, lr=0.02, **settings):
    return torch.optim.SGD([w for w in net.parameters() if w.requires_grad], lr=lr, **settings)


def checks(net, batch=None, optimizer=None, **settings):
    return [finding.check for finding in preflight(net, batch or views(), optimizer or sgd(net), **settings)]


def follow(net):
    net.target.update(net.encoder)


def test_nothing_is_wrong_with_a_good_model_and_nothing_of_it_changes():
    net = Byol()
    before = copy.deepcopy(net.state_dict())
    assert checks(net, update=follow) == []
    assert all(torch.equal(before[key], value) for key, value in net.state_dict().items())
    assert all(w.grad is None for w in net.parameters())


def test_one_view_twice():
    x, _ = views()
    assert checks(Byol(), (x, x)) == ["identical-views"]


def test_a_gradient_into_the_target():
    net = Byol(leaks=True)
    assert set(checks(net)) == {"target-gradient", "target-optimised"}


def test_a_target_that_nobody_updates():
    assert checks(Byol(), update=lambda net: None) == ["frozen-target"]


def test_a_part_of_the_target_that_nobody_updates():
    net = Byol()
    net.target = nn.Sequential(nn.Linear(6, 8), nn.Linear(8, 4)).requires_grad_(False)

    def update(net):
        net.target[0].weight.lerp_(net.encoder[0].weight, 0.1)

    names = ["target.0", "target.1"]
    (finding,) = preflight(net, views(), sgd(net), target=names, update=update)
    assert finding.check == "frozen-target"
    assert "target.1" in finding.says


def test_an_optimiser_may_hold_frozen_weights():
    net = Byol()
    assert checks(net, optimizer=torch.optim.SGD(net.parameters(), lr=0.02)) == []


@pytest.mark.parametrize("stops", [True, False])
def test_a_projection_that_is_its_own_target(stops):
    """SimSiam has no target module."""

    class SimSiam(Byol):
        def forward(self, batch):
            z1, z2 = (self.encoder(x) for x in batch)
            t1, t2 = (z.detach() if stops else z for z in (z1, z2))
            return -nn.functional.cosine_similarity(
                torch.cat([self.predictor(z1), self.predictor(z2)]), torch.cat([t2, t1])
            ).mean()

    assert checks(SimSiam()) == ([] if stops else ["target-gradient"])


def test_weights_that_are_not_optimised():
    net = Byol()
    (finding,) = preflight(net, views(), torch.optim.SGD(net.encoder.parameters(), lr=0.02))
    assert (finding.check, finding.level) == ("not-optimised", "fault")
    assert "the predictor" in finding.says


def test_a_part_without_gradient():
    net = Byol()
    net.predictor.requires_grad_(False)
    (finding,) = preflight(net, views(), sgd(net))
    assert (finding.check, finding.level) == ("frozen", "warning")
    assert "predictor" in finding.says


def test_a_batch_of_one():
    class Plain(nn.Module):
        def __init__(self):
            super().__init__()
            self.encoder, self.norm = nn.Linear(6, 4), nn.BatchNorm1d(4)

        def forward(self, batch):
            return self.encoder(batch[0]).square().mean() + self.encoder(batch[1]).sum()

    assert "batch-of-one" in checks(Plain(), views(1))


@pytest.mark.parametrize(
    ("optimizer", "lr", "wrong"),
    [
        (torch.optim.SGD, 0.02, False),
        (torch.optim.SGD, 5.0, True),
        (torch.optim.SGD, 1e-7, True),
        (torch.optim.AdamW, 1e-3, False),
        (torch.optim.AdamW, 0.02, True),
        (torch.optim.RMSprop, 1e-5, False),  # no published recipe uses it
        (torch.optim.RMSprop, 5.0, False),
    ],
)
def test_learning_rates_out_of_the_ordinary(optimizer, lr, wrong):
    net = Byol()
    own = optimizer([w for w in net.parameters() if w.requires_grad], lr=lr)
    assert ("learning-rate" in checks(net, optimizer=own)) is wrong


def test_weight_decay_at_the_theorys_bound():
    net, noise = Byol(), 0.5
    batch = views(20_000, noise)
    bound = 1 / (4 * (1 + noise**2))
    for factor, wrong in ((0.95, False), (1.05, True)):
        found = checks(net, batch, sgd(net, lr=20.0, weight_decay=factor * bound))
        assert ("weight-decay" in found) is wrong


@pytest.mark.parametrize(
    ("optimizer", "lr", "shrinks"),
    [(torch.optim.SGD, 0.1, True), (torch.optim.Adam, 0.015, True), (torch.optim.AdamW, 0.015, False)],
)
def test_a_weight_decay_is_a_fault_where_it_shrinks_the_linear_model_to_0(optimizer, lr, shrinks):
    """Trained on the expected loss with Sigma_d = 1 and Sigma_s = 1 + sigma^2, at twice the bound."""
    noise, decay = 0.5, 0.4
    W, W_p = (nn.Parameter(x) for x in (torch.eye(3), 0.6 * torch.eye(3)))
    own = optimizer([W, W_p], lr=lr, weight_decay=decay)
    for _ in range(400):
        error = (1 + noise**2) * W_p.detach() @ W.detach() - W.detach()
        W.grad, W_p.grad = W_p.detach().T @ error, error @ W.detach().T
        own.step()
    assert (float(W.detach().norm()) < 0.02) is shrinks
    net = Byol()
    own = optimizer([w for w in net.parameters() if w.requires_grad], lr=lr, weight_decay=decay)
    assert ("weight-decay" in checks(net, views(2000, noise), own)) is shrinks


def test_the_decay_of_a_slow_predictor_is_no_fault():
    """Its group has eta / alpha_p, here 0.03 / 0.1."""
    net = Byol()
    groups = [
        {"params": net.encoder.parameters(), "weight_decay": 0.03},
        {"params": net.predictor.parameters(), "weight_decay": 0.3, "lr": 0.002},
    ]
    assert checks(net, optimizer=torch.optim.SGD(groups, lr=0.02)) == []


def test_numbers_that_overflow_half_precision():
    net = Byol()
    with torch.no_grad():
        net.encoder[0].weight.mul_(1e3)
    assert checks(net) == ["half-precision"]


def test_losses_that_are_none():
    class Broken(nn.Module):
        def __init__(self, factor):
            super().__init__()
            self.encoder, self.factor = nn.Linear(6, 4), factor

        def forward(self, batch):
            out = self.encoder(batch[0]).mean()
            return {"loss": out * self.factor if self.factor else out.detach()}

    assert checks(Broken(float("nan"))) == ["loss"]
    assert checks(Broken(0.0)) == ["loss"]
    with pytest.raises(ValueError, match="must be a scalar loss"):
        preflight(nn.Linear(6, 4), views()[0])
