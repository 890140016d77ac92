"""Calls that are written for 0.1.0. That release wrote their values:

PYTHONPATH=RELEASE/src python tests/compat/old_calls.py > tests/compat/old_calls.json
"""

import dataclasses
import json
from importlib import import_module

import numpy as np
import torch
from stopgrad.parts import distances, predictors
from torch import nn

import stopgrad as sg
from stopgrad import diagnostics as d
from stopgrad.data import augment, batches, sources, views
from stopgrad.evaluation import linear
from stopgrad.report import figures
from stopgrad.theory import (
    decomposition,
    modes,
    nonisotropic,
    predict,
    reduced,
    regimes,
    representation,
    statistics,
    triplet,
)

X, Y, Z = torch.from_numpy(np.random.default_rng(0).standard_normal((3, 24, 4)))
IMAGES = (torch.arange(32) * 37 % 256).to(torch.uint8).view(8, 1, 2, 2)
PART = sources.ArrayPart(IMAGES, None, list("abcdefgh"))
VIEWS = views.Views(size=2, first=(), second=())
MODE = modes.Modes(p0=0.3, s0=0.09, eta=0.1, fixed_tau=1.0)
TRIPLET = {"l_d": 0.5, "l_s": 1.0, "alpha_p": 2.0, "beta": 1.0, "eta": 0.01}
ROWS = [{"epoch": i, "lr": 0.1 * i, "images_per_second": 9.0 + i, "knn": 0.2 + 0.1 * i} for i in range(3)]
A, B = np.diag([1.0, 3.0]), np.diag([4.0, 5.0])


def old(module):
    return import_module(f"stopgrad.{module}")


def merged(kind, *rows):
    first, second = kind(4), kind(4)
    first.update(*(x[:9] for x in rows))
    second.update(*(x[9:22] for x in rows))
    second.update(*(x[22:] for x in rows))
    first.merge(second)
    first.reduce()
    return first.compute()


def filled(module, shift=0):
    for weight in module.double().parameters():
        weight.data = (torch.arange(weight.numel()) + shift).double().sin().view_as(weight)
    return module


def predicted(predictor):
    filled(predictor).after_step((X,))
    return predictor(X)[0]


def monitored():
    monitor = sg.Monitor(2, 0.01, None, None, None, 7)
    for step in range(3):
        monitor.step(X, Y, scalars={"own": step})
    return [(r.step, r.scalars["own"]) for r in monitor.readings], monitor.remember_loss(0.5).loss


def mapped():
    used = []
    made = batches.Batches(PART, VIEWS, 4, seed=0, each=lambda *given: used.append(1) or map(*given))
    return len(list(made.epoch(0))), bool(used)


def dataset():
    fields, skipped = ("a", None, 1, (0.0,), (1.0,), *[PART] * 4), (sources.Skipped("b.png", "empty"),)
    bare = sources.Dataset(*fields)
    made = bare, sources.Dataset(*fields, skipped), dataclasses.replace(bare, skipped=skipped)
    return [[file.path for file in each.skipped] for each in made]


def overridden():
    class Twice(distances.Cosine):
        def pull(self, query, key, basic):
            return d.Gradient(basic, 2 * super().pull(query, key, basic).extra)

    return old("parts.gradient").Decomposed().term(Twice(), X, Y, Z)


def sketch():
    drawn = old("theory.figures").Sketch(("a", "b"))
    drawn.add_scatter(x=[1], col=2), drawn.add_heatmap(z=[[2]]), drawn.add_contour(z=[[3]])
    return drawn.content()["data"]


def eigenvalues():
    path = old("report.figures.eigenvalues").Path(np.arange(2.0), A, B)
    return figures.eigenvalues(figures.Eigenvalues(path, None, False, (0, 1), ""), "p").data[1].y


def with_network(network):
    method = sg.Method(predictor=predictors.Linear(), distance="euclidean")
    found = predict.predict(method, predict.DataStatistics([1.0], [1.2]), lr=0.01, network=network)
    return found.reason if isinstance(found, predict.NoClosedForm) else found.dimension


CALLS = {
    "alpha_req": lambda: (d.alpha_req(X, 2, 4), d.alpha_req(X, last=2)),
    "spectrum": lambda: (old("diagnostics.spectrum").alpha_of(X[:, 0].abs(), 3), d.spectrum(X)),
    "extra_cosines": lambda: d.extra_cosines(d.Gradient(X, Y), Z, X),
    "extra_cosines without p": lambda: d.extra_cosines(d.Gradient(X, Y), Z).o_e_o_p,
    "ExtraCosines": lambda: d.ExtraCosines(1, 2, 3).r_e_decorrelation,
    "interval": lambda: d.interval(d.effective_rank, X),
    "gradient noise": lambda: d.gradient_noise_of_parts(X + 1, 8).scale,
    "gradient_norms": lambda: d.gradient_norms({"target": [X]}),
    "weights": lambda: (d.commutator_norm(X[:4], Y[:4]), d.eigenspace_alignment(X[:4], Y[:4])),
    "optimality gap": lambda: d.predictor_optimality_gap(X, Y, Z),
    "parameter_distance": lambda: d.parameter_distance(filled(nn.Linear(2, 2)), filled(nn.Linear(2, 2), 1)),
    "VectorStatistics": lambda: merged(d.VectorStatistics, X),
    "PairStatistics": lambda: merged(d.PairStatistics, X, Y),
    "GroupStatistics": lambda: merged(d.GroupStatistics, torch.stack([X, X + Y], 1)),
    "Course": lambda: old("diagnostics.doctor").Course([d.Reading(0, {}, x) for x in (2, 1, 3)]).losses,
    "Monitor": monitored,
    "Batches": mapped,
    "Dataset": dataset,
    "Draws": lambda: augment.Draws(1, 2, torch.arange(2), 0).normal("a", (2,)),
    "ProbeResult": lambda: linear.ProbeResult(0.1, 0.2, 0.3).c,
    "pull": lambda: distances.InfoNce().pull(X, Y, Z).extra[0],
    "pull of a subclass": overridden,
    "BiasPredictor": lambda: predicted(predictors.BiasPredictor(4, False)),
    "LinearPredictor": lambda: predicted(predictors.LinearPredictor(4, True, symmetric=True)),
    "MlpPredictor": lambda: predicted(predictors.MlpPredictor(4, 3, True, False)),
    "TwoFcPredictor": lambda: predicted(old("parts.predictors.fc").TwoFcPredictor(dim=4)),
    "TanhWeightPredictor": lambda: predicted(old("parts.predictors.fc").TanhWeightPredictor(4)),
    "sentence": lambda: old("training.settings").resolve({"method": "byol"}).sentence.target.kind,
    "curves": lambda: (figures.learning_rate(ROWS).data[0].y, figures.throughput(ROWS).data[0].y),
    "accuracy": lambda: [line.y0 for line in figures.accuracy(ROWS, 0.5).layout.shapes],
    "eigenvalues": eigenvalues,
    "Sketch": sketch,
    "Modes": lambda: MODE.expand(torch.Size([2])).state(),
    "regime": lambda: [getattr(regimes.regime(MODE), name) for name in ("name", "collapses", "fate")],
    "regime without fate": lambda: regimes.regime(modes=MODE, fate=False),
    "euclidean_rates": lambda: representation.euclidean_rates([2, 3], [0.2, 0.4], sigma2_query=0.5),
    "euclidean_rates by name": lambda: representation.euclidean_rates(2, lam=0.2, variant="isoloss"),
    "halvagal2023_fig5": lambda: [run.s[-1, 0] for run in representation.halvagal2023_fig5(2, 20).values()],
    "decoupled_modes": lambda: nonisotropic.decoupled_modes(A, B)[:2],
    "from_matrices": lambda: predict.DataStatistics.from_matrices(A, B),
    "predict": lambda: (with_network(nn.ReLU()), with_network(nn.Linear(1, 1, bias=False))),
    "alignment_matrix": lambda: reduced.alignment_matrix(A, B, reduced.Reduced(A, B, symmetric=True)),
    "decomposition": lambda: (
        decomposition.mirror(X, Y).extra[0],
        decomposition.infonce_weights(X, Y, 0.5)[0, 1],
    ),
    "estimate": lambda: statistics.estimate(IMAGES, VIEWS).all_reduced().X[0],
    "Moments": lambda: statistics.Moments.empty(1, centred=True, device="cpu"),
    "triplet_fixed_points": lambda: [point[:4] for point in triplet.triplet_fixed_points(**TRIPLET)],
    "triplet_stability": lambda: triplet.triplet_stability(0.5, 2, 2, **TRIPLET | {"eta": 0}).w_p,
    "tian2021_fig10": lambda: [plane.dx[0] for plane in triplet.tian2021_fig10(points=3)],
    "settled": lambda: old("experiments.page.beside").settled(
        {"epoch": [1, 2, 3], "z.std": [0.1, 1, 1], "z.effective_rank": [4, 4, 4]}
    ),
    "target_of": lambda: old("experiments.page.beside").target_of(sg.Method()),
    "beside": lambda: (
        old("experiments.page.beside").markdown([])[:3],
        old("experiments.page.beside").sections([])[0][:21],
    ),
}


def flat(value):
    """All numbers and texts in a result, in order."""
    if dataclasses.is_dataclass(value):
        value = vars(value)
    if isinstance(value, dict):
        value = sorted(value.items())
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, list | tuple):
        return [leaf for item in value for leaf in flat(item)]
    return [value if value == value else "nan"]


if __name__ == "__main__":
    print(
        "{",
        ",\n".join(f'"{name}": {json.dumps(flat(call()))}' for name, call in CALLS.items()),
        "}",
        sep="\n",
    )
