"""The pictures of RAFT show the values of their records, and cope with missing ones."""

import math
from statistics import fmean, stdev

import numpy as np
import pytest

from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.raft2021.common import START
from stopgrad.lab.papers.raft2021.fig3 import ARCS
from stopgrad.lab.papers.raft2021.tbl1 import TABLE1

from ..examples import of_paper
from .drawn import draw, line, of

BY_ID = {e.id: e for e in of_paper("raft2021")}
EPOCHS = [0, 4, 8]
TRACES = ("loss", "h.uniformity", "p.alignment", "online_probe")


def trained(arm, seed):
    """A trial whose values tell arm, seed and series apart; the loss before training is not known."""
    place = [e.name for e in BY_ID["raft2021-tbl3"].arms].index(arm) if "beta" in arm else len(arm)
    series = {
        name: [0.1 * (i + 1) + 0.01 * place + 0.001 * seed + 0.002 * x for x in EPOCHS]
        for i, name in enumerate(TRACES)
    }
    series["loss"][0] = None
    numbers = {"h.uniformity": -2.0 - seed, "p.alignment": 0.5 + seed, "linear_probe": 0.6 + 0.01 * seed}
    return Result(numbers, {"epoch": EPOCHS, **series})


def results(name, seeds=(1, 2, 3), without=()):
    return {
        arm.name: {seed: trained(arm.name, seed) for seed in seeds}
        for arm in BY_ID[name].arms
        if arm.name not in without
    }


@pytest.mark.parametrize(("series", "axis"), [*zip(TRACES, ("x", "x2", "x3", "x4"), strict=True)])
def test_fig4_draws_every_predictor_over_the_epochs_after_the_first(series, axis):
    given = results("raft2021-fig4")
    figure = draw("raft2021-fig4", given)
    for arm, of_seed in given.items():
        if arm.startswith("untrained"):
            continue
        columns = [result.series[series][1:] for result in of_seed.values()]
        drawn = line(figure, arm, axis)
        assert list(drawn.x) == EPOCHS[1:]
        np.testing.assert_allclose(drawn.y, np.mean(columns, axis=0))
        (band,) = [trace for trace in of(figure, arm, axis) if trace.fill == "toself"]
        assert list(band.y) == [*np.min(columns, axis=0), *np.max(columns, axis=0)[::-1]]


def test_fig4_marks_untrained_weights_the_final_probe_and_the_paper():
    given = results("raft2021-fig4")
    for result in given[START.name].values():
        result.numbers.update({"h.uniformity": -7.0, "linear_probe": 0.1})
    figure = draw("raft2021-fig4", given)
    assert set(line(figure, "untrained", "x2").y) == {-7.0}
    np.testing.assert_allclose(line(figure, "untrained", "x4").y, 0.62)
    assert not of(figure, "untrained", "x")
    (ends,) = of(figure, "linear probe at the end", "x4")
    assert list(ends.text) == [arm for arm in given if not arm.startswith("untrained")]
    np.testing.assert_allclose(ends.y, [0.62] * 4)
    np.testing.assert_allclose(ends.error_y.array, [stdev([0.61, 0.62, 0.63])] * 4)
    (theirs,) = of(figure, "the paper's number", "x3")
    assert dict(zip(theirs.text, theirs.y, strict=True)) == {
        arm: TABLE1[arm]["p.alignment"] for arm in ("BYOL, MLP", "BYOL, linear", "BYOL, none")
    }
    colour = dict(zip(theirs.text, theirs.marker.color, strict=True))
    assert colour["BYOL, none"] == line(figure, "BYOL, none", "x3").line.color
    assert len({trace.line.color for arm in given for trace in of(figure, arm) if not trace.fill}) == 4


def test_missing_arms_and_seeds_are_left_out():
    given = results("raft2021-fig4", without=("BYOL, none", START.name))
    del given["BYOL, MLP"][2]
    figure = draw("raft2021-fig4", given)
    assert not of(figure, "BYOL, none")
    assert not of(figure, "untrained", "x2")
    columns = [given["BYOL, MLP"][seed].series["loss"][1:] for seed in (1, 3)]
    np.testing.assert_allclose(line(figure, "BYOL, MLP").y, np.mean(columns, axis=0))


def test_fig5_has_a_column_for_each_method_and_a_colour_for_each_beta():
    given = results("raft2021-fig5")
    figure = draw("raft2021-fig5", given)
    columns = {"BYOL', none": ("x", "x4"), "RAFT, none": ("x2", "x5"), "RAFT, linear": ("x3", "x6")}
    drawn = 0
    for arm, of_seed in given.items():
        for group, axes in columns.items():
            for axis, series in zip(axes, ("p.alignment", "h.uniformity"), strict=True):
                if arm.startswith(group):
                    means = np.mean([r.series[series][1:] for r in of_seed.values()], axis=0)
                    np.testing.assert_allclose(line(figure, arm, axis).y, means)
                    drawn += 1
                else:
                    assert not of(figure, arm, axis) or arm == "untrained"
    assert drawn == 18
    same = {line(figure, f"{name}, beta 1", axes[0]).line.color for name, axes in columns.items()}
    assert len(same) == 1
    assert figure.layout.yaxis.type == "log"
    assert figure.layout.yaxis4.type != "log"


def test_fig3_bars_are_the_shares_of_the_first_seeds_arcs():
    random = np.random.default_rng(0)
    angles = {seed: random.uniform(-math.pi, math.pi, 200).tolist() for seed in (1, 2)}
    given = {
        "RAFT": {
            s: Result({"entropy": 0.9 + 0.02 * s}, {"angle": a, "angle_origin": [0.1] * 5})
            for s, a in angles.items()
        }
    }
    figure = draw("raft2021-fig3", given)
    around, spike = (trace for trace in figure.data if trace.fill == "toself")
    assert around.name == spike.name == "RAFT"
    assert around.xaxis != spike.xaxis
    (longest, _) = (float(t.text.rstrip("%")) / 100 for t in figure.data if t.mode == "text")
    for ring, expected, most in ((around, angles[1], longest), (spike, [0.1] * 5, 1.0)):
        for begin, end in (ring.x + 1j * ring.y)[: 2 * ARCS].reshape(ARCS, 2):
            middle = np.angle(begin + end)
            inside = [a for a in expected if abs(a - middle) < math.pi / ARCS]
            assert (abs(begin) - 1) * most == pytest.approx(len(inside) / len(expected), abs=1e-9)
            assert abs(end) == pytest.approx(abs(begin))
    headings = [note.text for note in figure.layout.annotations]
    assert any("RAFT" in text and "0.93 ± 0.01" in text for text in headings)


def test_an_identity_start_is_counted_from_the_untrained_weights_on():
    courses = {1: [-1.0, -2.0, -3.0], 2: [-1.5, -2.5, -3.5]}
    given = {
        seed: Result({}, {"h.uniformity": [-2.2 - seed, *course], "loss": [None, 0.3, 0.2, 0.1]})
        for seed, course in courses.items()
    }
    figure = draw("raft2021-lpi", {"all": given})
    drawn = line(figure, "all", "x2")
    assert list(drawn.x) == [1, 2, 3]
    np.testing.assert_allclose(drawn.y, [-1.25, -2.25, -3.25])
    np.testing.assert_allclose(line(figure, "untrained", "x2").y, [fmean([-3.2, -4.2])] * 2)
    loss = line(figure, "all")
    assert list(loss.x) == [1, 2, 3]
    assert list(loss.y) == [0.3, 0.2, 0.1]


def test_the_twins_gaps_are_drawn_step_by_step_where_they_are_not_0():
    given = {
        "linear": {None: Result({}, {"loss_gap": [0.0, 1e-15, 2e-15]})},
        "none": {None: Result({}, {"loss_gap": [4.0, 3.0, 3.5]})},
    }
    figure = draw("raft2021-thm5.1", given)
    (linear,), (none,) = of(figure, "linear"), of(figure, "none")
    assert list(linear.x) == [0, 1, 2]
    np.testing.assert_array_equal(linear.y, [np.nan, 1e-15, 2e-15])
    assert list(none.y) == [4.0, 3.0, 3.5]
    assert figure.layout.yaxis.type == "log"


@pytest.mark.parametrize("name", ["raft2021-tbl1", "raft2021-tan", "raft2021-tbl3"])
def test_tables_have_a_panel_for_probe_alignment_and_uniformity(name):
    figure = draw(name, results(name))
    means = {trace.xaxis for trace in figure.data if trace.name == "mean ± standard deviation"}
    assert means == {"x", "x2", "x3"}
