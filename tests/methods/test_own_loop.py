"""Losses, predictors and targets in a user's loop: compiled, in half precision, skipping, saved, misused."""

import copy
import io
import math

import numpy as np
import pytest
import torch
from torch import nn
from torch._dynamo.testing import CompileCounter

import stopgrad as sg
from stopgrad.errors import UsageError
from stopgrad.methods.distances import DISTANCES, InfoNce
from stopgrad.methods.predictors import Optimal, Partitioned, Spectral
from stopgrad.methods.target_modules import Centre

HALVES = [torch.bfloat16, torch.float16]
INFONCE = InfoNce(temperature=0.1)
LOSSES = {
    "byol": lambda z, p: sg.byol_loss(*p, *z),
    "three views": lambda z, p: sg.byol_loss([*p, z[0]], [*z, p[0]]),
    "isoloss": lambda z, p: sg.isoloss(*z, *p, distance="euclidean"),
    "raft": lambda z, p: sg.raft_loss(*p, *z, a=2.0, b=0.5),
    "byol'": lambda z, p: sg.byol_prime_loss(*p, *z),
    "decomposed": lambda z, p: sg.decomposed_loss(*p, *z, center=False),
    "sigreg": lambda z, p: sg.sigreg_loss(list(z), 3, directions=8),
    "cosine": lambda z, p: sg.cosine(p[0], z[1]),
}
OF_DISTANCES = {name: lambda z, p, name=name: sg.byol_loss(*p, *z, distance=name) for name in DISTANCES}
PREDICTORS = {
    "directpred": Spectral(),
    "centred": Spectral(centred=True),
    "noise": Spectral(noise=0.1),
    "before-view": Spectral(timing="before-view"),
    "partitioned": Partitioned(partitions=1),
    "optimal": Optimal(ridge=0.1),
}


@pytest.fixture(autouse=True)
def _afresh():
    torch.manual_seed(0)
    torch.compiler.reset()


def value_and_gradient(loss, x):
    x = x.clone().requires_grad_()
    value = loss(x[:2].unbind(), x[2:].unbind())
    return value.detach(), torch.autograd.grad(value, x)[0]


def reloaded(thing):
    torch.save(thing, file := io.BytesIO())
    return torch.load(io.BytesIO(file.getvalue()), weights_only=False)


# ---- torch.compile


@pytest.mark.parametrize(
    "name", [*LOSSES, "settings", *(pytest.param(n, marks=pytest.mark.ci) for n in DISTANCES)]
)
def test_a_loss_compiles_to_one_graph_with_the_same_value_and_gradient(name):
    loss = {**OF_DISTANCES, **LOSSES, "settings": lambda z, p: sg.byol_loss(*p, *z, distance=INFONCE)}[name]
    x, compiled = torch.randn(4, 16, 4), torch.compile(loss, backend="eager", fullgraph=True)
    torch.testing.assert_close(value_and_gradient(compiled, x), value_and_gradient(loss, x))


def test_numbers_that_change_in_each_step_are_not_compiled_again():
    def loss(z1, z2, step, b):
        return sg.sigreg_loss([z1, z2], step, directions=8) + sg.raft_loss(z1, z2, z2, z1, b=b)

    counter = CompileCounter()
    compiled = torch.compile(loss, backend=counter, fullgraph=True)
    for step in range(2, 8):
        given = (*torch.randn(2, 8, 4), step, step / 10)
        torch.testing.assert_close(compiled(*given), loss(*given))
    assert counter.frame_count == 2  # first for constants, then for variables


def test_a_compiled_loss_takes_a_distance_as_a_dictionary_and_refuses_an_unknown_one():
    x = torch.randn(4, 8, 4)
    compiled = torch.compile(lambda distance: sg.byol_loss(*x, distance=distance), backend="eager")
    assert compiled({"kind": "infonce", "temperature": 0.1}) == sg.byol_loss(*x, distance=INFONCE)
    with pytest.raises(ValueError, match="cosin"):
        compiled("cosin")


def test_a_whole_compiled_step_is_the_same_and_is_not_compiled_again():
    def step(online, predictor, target, x1, x2):
        z1, z2 = online(x1), online(x2)
        loss = sg.isoloss(z1, z2, predictor(z1), predictor(z2), target(x1), target(x2))
        predictor.after_step((z1, z2))
        target.update(online)
        return loss

    parts = [nn.Linear(4, 4), sg.DirectPred(4, rho="mean"), sg.EmaTarget(nn.Linear(4, 4), 0.5)]
    twins, counter, graphs = copy.deepcopy(parts), CompileCounter(), []
    compiled = torch.compile(step, backend=counter)
    for x in torch.randn(4, 2, 8, 4):
        torch.testing.assert_close(compiled(*twins, *x), step(*parts, *x))
        graphs.append(counter.frame_count)
    assert graphs[0] == graphs[-1]


@pytest.mark.parametrize("how", ["wrapped", "in place", "forward"])
def test_the_target_of_a_compiled_network_has_its_own_weights(how):
    online, x = nn.Sequential(nn.Linear(4, 4)), torch.randn(2, 4)
    before = online(x)
    if how == "wrapped":
        online = torch.compile(online, backend="eager")
    elif how == "in place":
        online.compile(backend="eager")
    else:
        online.forward = torch.compile(online.forward, backend="eager")
    target = sg.EmaTarget(online, tau=0.5)
    for weight in online.parameters():
        weight.detach().zero_()
    target.update(online)
    torch.testing.assert_close(target(x), before / 2)


# ---- half precision


def shifted(dtype, **settings):
    """Return a network whose weights and statistics are 1.25, and its target, in which they are 1."""
    online = nn.BatchNorm1d(3).to(dtype)
    target = sg.EmaTarget(online, tau=0.999, buffers="average", **settings)
    online.weight.detach().fill_(1.25)
    online.running_var.fill_(1.25)
    return online, target


@pytest.mark.parametrize("dtype", HALVES)
def test_a_target_in_half_precision_holds_the_rounded_exact_average(dtype):
    online, target = shifted(dtype)
    for _ in range(300):
        target.update(online)
    expected = torch.full((3,), 1.25 - 0.25 * 0.999**300).to(dtype)
    assert torch.equal(target.network.weight, expected)
    assert torch.equal(target.network.running_var, expected)


@pytest.mark.parametrize("how", ["state_dict", "deepcopy", "pickle"])
def test_a_target_in_half_precision_resumes_with_all_its_digits(how):
    (online, unbroken), (_, resumed) = shifted(torch.bfloat16), shifted(torch.bfloat16)
    for _ in range(30):  # each time less than the last digit
        for _ in range(10):
            unbroken.update(online)
            resumed.update(online)
        if how == "state_dict":
            state, resumed = reloaded(resumed.state_dict()), shifted(torch.bfloat16)[1]
            resumed.load_state_dict(state)
        else:
            resumed = copy.deepcopy(resumed) if how == "deepcopy" else reloaded(resumed)
    assert resumed.network.weight[0] > 1.05
    torch.testing.assert_close(resumed.state_dict(), unbroken.state_dict(), rtol=0, atol=0)


def test_the_state_of_a_target_opens_in_the_other_precision():
    (online, half), (_, whole) = shifted(torch.bfloat16), shifted(torch.float32)
    assert half.state_dict().keys() - whole.state_dict().keys() == {"exact"}
    half.update(online, 0.5)
    whole.load_state_dict(half.state_dict())
    assert whole.network.weight[0] == 1.125
    half.load_state_dict(shifted(torch.float32)[1].state_dict())
    assert half.network.weight[0] == 1


def test_weights_that_are_loaded_into_the_copy_replace_its_average():
    online, target = shifted(torch.bfloat16)
    target.update(online)
    target.network.weight.fill_(3.25)
    target.update(online, 0.5)
    assert target.network.weight[0] == 2.25


def test_a_target_in_float32_follows_a_network_that_was_cast_later():
    online, x = nn.Linear(2, 2), torch.ones(1, 2)
    target, before = sg.EmaTarget(online, tau=0.75), online(x)
    for weight in online.bfloat16().parameters():
        weight.detach().zero_()
    target.update(online)
    torch.testing.assert_close(target(x.bfloat16()), 0.75 * before)


@pytest.mark.parametrize("dtype", HALVES)
@pytest.mark.parametrize("name", PREDICTORS)
def test_a_predictor_in_a_model_of_half_precision_computes_in_float32(name, dtype):
    whole = PREDICTORS[name].build(4)
    half = nn.Sequential(copy.deepcopy(whole)).to(dtype)[0]
    for z in (100 * torch.randn(3, 2, 32, 4)).to(dtype):  # their squares add up beyond float16
        whole.after_step(z.float(), z.float())
        half.after_step(z, z)
    torch.testing.assert_close(half.state_dict(), whole.state_dict(), rtol=0, atol=0)
    p, expected = (one.join(x, [one(view) for view in x]) for one, x in ((half, z), (whole, z.float())))
    assert torch.equal(torch.stack(p), torch.stack(expected).to(dtype))


def test_averages_are_float32_also_if_the_default_type_is_half():
    torch.set_default_dtype(torch.bfloat16)
    try:
        parts = nn.ModuleList([Centre(4), *(settings.build(4) for settings in PREDICTORS.values())])
    finally:
        torch.set_default_dtype(torch.float32)
    for model in (parts, copy.deepcopy(parts).half()):
        assert {x.dtype for x in model.state_dict().values() if x.is_floating_point()} == {torch.float32}
    assert parts.double()[1].correlation.dtype == torch.float64


@pytest.mark.parametrize("name", LOSSES)
def test_a_loss_of_half_precision_is_that_of_the_same_numbers_in_float32(name):
    x = (300 * torch.randn(4, 16, 4)).half()
    assert value_and_gradient(LOSSES[name], x)[0] == value_and_gradient(LOSSES[name], x.float())[0]


# ---- a skipped step, and a batch of one


@pytest.mark.parametrize("bad", [math.inf, math.nan])
@pytest.mark.parametrize("name", ["directpred", "centred", "partitioned", "optimal"])
def test_projections_that_overflow_leave_the_predictor_as_it_was(name, bad):
    unbroken = PREDICTORS[name].build(4)
    skipping, (first, spoilt, last) = copy.deepcopy(unbroken), torch.randn(3, 2, 16, 4)
    spoilt[1, 3, 2] = bad
    for predictor, steps in ((unbroken, (first, last)), (skipping, (first, spoilt, last))):
        for z in steps:
            predictor.after_step(z, z)
    assert torch.equal(skipping.linear.weight, unbroken.linear.weight)


@pytest.mark.parametrize("timing", ["after-step", "before-view"])
def test_a_predictor_recovers_from_an_overflow_in_its_first_step(timing):
    z, (skipping, unbroken) = torch.randn(2, 16, 4), (sg.DirectPred(4, timing=timing) for _ in range(2))
    skipping.after_step(z * math.inf)
    for predictor in (skipping, unbroken):
        predictor.after_step(z)
    torch.testing.assert_close(skipping(z[0]), unbroken(z[0]))


def test_outputs_that_overflow_leave_the_centre_as_it_was():
    centre = Centre(2, momentum=0.5)
    centre.update([torch.tensor([[2.0, 4.0]])])
    centre.update([torch.tensor([[math.inf, math.nan]])])
    assert centre.mean.tolist() == [1, 2]


@pytest.mark.parametrize("name", LOSSES)
def test_a_batch_of_one_has_the_loss_of_that_image_twice(name):
    x = torch.randn(4, 1, 4)
    if name == "sigreg":  # its statistic grows with the batch
        one, two = (sg.sigreg_loss(list(z), 0, weight=1) for z in (x, x.repeat(1, 2, 1)))
        torch.testing.assert_close(2 * one, two)
        return
    one, two = (value_and_gradient(LOSSES[name], z) for z in (x, x.repeat(1, 2, 1)))
    torch.testing.assert_close(one, (two[0], two[1].sum(dim=1, keepdim=True)))


# ---- copies and arguments


@pytest.mark.filterwarnings("ignore:.*weight_norm.*is deprecated")
def test_a_network_with_weight_normalisation_has_a_target():
    online, x = nn.utils.weight_norm(nn.Linear(4, 4, bias=False)), torch.randn(2, 4)
    target, before = sg.EmaTarget(online, tau=0.5), online(x)
    online.weight_g.detach().mul_(3)
    target.update(online)
    torch.testing.assert_close(target(x), 2 * before)


@pytest.mark.parametrize("form", [lambda z: torch.cat(list(z)), lambda z: z, iter])
def test_after_step_takes_the_views_in_any_form(form):
    z, given, right = torch.randn(2, 16, 4), sg.DirectPred(4), sg.DirectPred(4)
    right.after_step((z[0], z[1]))
    given.after_step(form(z))
    assert torch.equal(given.correlation, right.correlation)


NET, Z = nn.Linear(4, 4), torch.ones(8, 4)
WRONG = {
    "tau is a number from 0 to 1, got 99.6": lambda: sg.EmaTarget(NET, tau=99.6),
    "tau is a number from 0 to 1, got nan": lambda: sg.EmaTarget(NET, tau=math.nan),
    "tau is a number from 0 to 1, got '0.9'": lambda: sg.EmaTarget(NET, tau="0.9"),
    "schedule: unknown 'steps'": lambda: sg.EmaTarget(NET, schedule="steps"),
    "init: unknown 'random'": lambda: sg.EmaTarget(NET, init="random"),
    "buffers: unknown 'ema'": lambda: sg.EmaTarget(NET, buffers="ema"),
    "centre is a Centre or None, got bool": lambda: sg.EmaTarget(NET, centre=True),
    "an nn.Module, got generator": lambda: sg.EmaTarget(NET.parameters()),
    "lazy layers": lambda: sg.EmaTarget(nn.LazyLinear(4)),
    "update: tau": lambda: sg.EmaTarget(NET).update(NET, 100),
    "update: needs the online network": lambda: sg.EmaTarget(NET).update(0.99),
    "has 1 parameters, not 2": lambda: sg.EmaTarget(NET).update(nn.Linear(4, 4, bias=False)),
    "other shapes of parameters": lambda: sg.EmaTarget(NET).update(nn.Linear(4, 1)),
    "the target itself": lambda: (target := sg.EmaTarget(NET)).update(target),
    "progress is a number from 0 to 1, got 500": lambda: sg.EmaTarget(NET, schedule="cosine").tau_at(500),
    "dim is the width .* got 0": lambda: sg.DirectPred(0),
    "dim is the width .* got Linear": lambda: sg.DirectPred(NET),
    r"predictor: .* \(B, 5\), got \(8, 4\)": lambda: sg.DirectPred(5)(Z),
    r"after_step: .* \(B, 5\), got \(8, 4\)": lambda: sg.DirectPred(5).after_step([Z]),
    r"after_step: .* \(B, 4\), got \(8, 1\)": lambda: sg.DirectPred(4).after_step([Z[:, :1]]),
    r"after_step: .* got \(4,\)": lambda: sg.DirectPred(4).after_step(Z[0]),
    "after_step: .* got no view": lambda: sg.DirectPred(4).after_step([]),
    r"after_step: .* got \(0, 4\)": lambda: sg.DirectPred(4).after_step([Z[:0]]),
    "after_step: .* got tuple": lambda: sg.DirectPred(4).after_step([(Z, Z)]),
    "not empty": lambda: sg.byol_loss(*[Z[:0]] * 4),
    "floating-point numbers, got torch.int64": lambda: sg.byol_loss(Z, Z, Z, Z.long()),
    "floating-point numbers, got ndarray": lambda: sg.sigreg_loss([np.ones((8, 4))] * 2, 0),
    "finite numbers, got nan": lambda: sg.raft_loss(Z, Z, Z, Z, b=math.nan),
    "finite numbers, got 'cosine'": lambda: sg.byol_prime_loss(Z, Z, Z, Z, "cosine"),
    "True or False": lambda: sg.decomposed_loss(Z, Z, Z, Z, center=0.5),
    "drop_last=True": lambda: sg.byol_loss(*[Z[:1]] * 4, distance="vicreg"),
    r"cosine: .* got \(8, 4\) and \(8, 1\)": lambda: sg.cosine(Z, Z[:, :1]),
    r"euclidean: .* got \(8, 4\) and \(4, 4\)": lambda: sg.euclidean(Z, Z[:4]),
    "squared_l2: needs two tensors": lambda: sg.squared_l2([Z], [Z]),
    "weight: -1": lambda: sg.PairMoments(4).add(Z, Z, weight=-1),
    "widths 4 and 1 differ": lambda: sg.PairMoments(4).merge(sg.PairMoments(1)),
}


@pytest.mark.parametrize("message", WRONG)
def test_a_wrong_argument_is_refused_in_one_line(message):
    with pytest.raises(UsageError, match=message) as refusal:
        WRONG[message]()
    assert "\n" not in str(refusal.value)
