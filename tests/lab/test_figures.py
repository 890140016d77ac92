import json
import re
from dataclasses import replace
from functools import cache
from itertools import chain
from pathlib import Path

import numpy as np
import pytest
from scipy.integrate import solve_ivp

from stopgrad.errors import UsageError
from stopgrad.explorer.pictures import drawn as drawn_by_explorer
from stopgrad.explorer.views import VIEWS
from stopgrad.lab.figures import FIGURES, make_figure
from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.page import html
from stopgrad.lab.papers import EXPERIMENTS, halvagal2023
from stopgrad.lab.papers.tian2021 import fig3, fig5, fig7, fig8, fig10
from stopgrad.theory.basins import collapses
from stopgrad.theory.fixed_points import fixed_points, roots
from stopgrad.theory.flow import Flow
from stopgrad.theory.modes import Modes
from stopgrad.theory.reduced import Reduced, log_times, nearly_aligned
from stopgrad.theory.triplet import slopes

SMALL = {
    "tian2021-fig3": {"points": 21},
    "tian2021-fig4": {"points": 21},
    "tian2021-fig5": {"betas": [0.4, 0.1], "points": 41},
    "tian2021-fig7": {"n": 3, "runs": 2, "points": 9, "gammas": [0.9, 0.996], "etas": [0.0, 0.05]},
    "tian2021-fig8": {"n": 3, "points": 9, "t_end": 30.0},
    "tian2021-fig9": {"n": 3, "points": 9, "t_end": 30.0},
    "tian2021-fig10": {"points": 5},
    "halvagal2023-fig4": {"points": 31},
    "halvagal2023-fig5": {"steps": 300, "batch": 60},
    "basin-map": {"points": 21},
    "phase-diagram": {"x": "eta=0:0.3:5", "y": "beta=0.5:1:3", "t_end": 10.0},
    "mode-plane": {"basin": False},
    "mode-course": {},
    "two-eigenvalues": {},
    "continuing": {"points": 5, "t_end": 20.0},
    "matrix-flow": {"n": 3, "points": 9, "t_end": 30.0},
    "raft-bound": {"points": 9},
    "raft-mirror": {},
    "centre-and-residual": {},
}


@pytest.fixture(scope="module", autouse=True)
def _courses_solved_once():
    """Tests that call these as the figures do get the figures' courses."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(halvagal2023.fig4, "flows", cache(halvagal2023.fig4.flows))
        patch.setattr(halvagal2023.fig5, "descend", cache(halvagal2023.fig5.descend))
        yield


@pytest.fixture(scope="module", autouse=True)
def _coarse_basins():
    """No start here is nearer to the edge of a basin than 1e-3."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("stopgrad.theory.basins.RTOL", 1e-6)
        yield


EARLY = 20
"""Time up to which the solutions of Fig. 3 are checked."""


def ending_early(*given):
    """`log_times`, but the times after `EARLY` follow it closely."""
    t = log_times(*given)
    return np.minimum(t, EARLY + t / t[-1])


@pytest.fixture(scope="module")
def drawn(views_drawn_once):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(fig3, "log_times", ending_early)
        return {name: make_figure(name, **SMALL[name]) for name in FIGURES}


def lines(figure, name, col=1):
    """Traces of this name in a panel."""
    axis = "x" if col == 1 else f"x{col}"
    return [trace for trace in figure.data if trace.name == name and (trace.xaxis or "x") == axis]


def line(figure, name, col=1):
    (found,) = lines(figure, name, col)
    return found


@pytest.mark.parametrize("name", SMALL)
def test_every_figure_can_be_read_without_the_paper(drawn, name):
    figure = drawn[name]
    assert figure.layout.title.text
    assert len(figure.layout.title.subtitle.text) > 20
    # the lowest row has titles below, the first panel of each row beside
    below = [axis for axis in figure.select_xaxes() if axis.title.text]
    rows = 2 if name in ("tian2021-fig5", "halvagal2023-fig5", "mode-course", "matrix-flow") else 1
    assert len(below) * rows == len(list(figure.select_xaxes()))
    assert sum(bool(axis.title.text) for axis in figure.select_yaxes()) >= rows
    legend = [trace.name for trace in figure.data if trace.showlegend]
    assert len(legend) == len(set(legend)) >= 1
    # everything has an entry in the legend or, a map, a scale beside it or entries of its own
    assert {t.name for t in figure.data if t.type != "heatmap"} == set(legend)
    assert figure.layout.height >= 400


def test_no_figure_is_left_out():
    assert set(SMALL) == set(FIGURES)
    assert all(figure.name == name for name, figure in FIGURES.items())
    assert all(figure.source.split(",")[0] in ("tian2021", "halvagal2023", "") for figure in FIGURES.values())
    assert FIGURES["basin-map"].parameters["eta"] == 0.04


def test_the_gallery_describes_every_figure():
    text = (Path(__file__).parents[2] / "docs" / "theory" / "figures.md").read_text("utf-8")
    names = re.findall(r"^\| (`.+?`) \|", text.partition("## The figures")[2], re.MULTILINE)
    assert set(re.findall(r"`([\w-]+)`", " ".join(names))) == set(FIGURES)


# Figure 3


@pytest.mark.parametrize("col", [1, 2, 3])
def test_fig3_shades_what_collapses_and_draws_solutions(drawn, col):
    eta = fig3.ETAS[col - 1]
    figure = drawn["tian2021-fig3"]
    edge, shade = lines(figure, "every start collapses" if eta == 1 else "below, starts collapse", col)
    assert shade.fill == "toself"
    p, s = (np.asarray(values, float)[np.asarray(edge.y) > 0.01] for values in (edge.x, edge.y))
    assert collapses(Modes(p0=p, s0=0.999 * s, eta=eta, fixed_tau=1.0)).all()
    assert collapses(Modes(p0=p, s0=1.001 * s, eta=eta, fixed_tau=1.0)).all() == (eta == 1)

    paths = lines(figure, "solutions", col)
    assert len(paths) == 17
    times = np.concatenate([[0], np.geomspace(1e-2, 400, 41)])
    early = times <= EARLY

    def rates(_, y):  # Eqs. 11 and 12, with tau = alpha_p = 1 and sigma2 = 0.5
        p, s = y
        return s * (1 - 1.5 * p) - eta * p, 2 * p * s * (1 - 1.5 * p) - 2 * eta * s

    for path in paths[2::7]:
        solved = solve_ivp(
            rates, (0, EARLY), (path.x[0], path.y[0]), "DOP853", times[early], rtol=1e-10, atol=1e-12
        )
        np.testing.assert_allclose([path.x[early], path.y[early]], solved.y, rtol=1e-5, atol=1e-7)
        assert np.count_nonzero(path.marker.size) == 1


def test_fig3_marks_the_fixed_points(drawn):
    for col, eta in ((2, 0.01), (3, 1.0)):
        for stable, name in ((True, "stable fixed point"), (False, "unstable fixed point")):
            marks = [(t.x[0], t.y[0]) for t in lines(drawn["tian2021-fig3"], name, col)]
            assert marks == [(f.p, f.s) for f in fixed_points(1.0, eta, 0.5, 1.0) if f.stable == stable]
    assert not lines(drawn["tian2021-fig3"], "stable fixed point", 1)
    assert len(lines(drawn["tian2021-fig3"], "line of stable fixed points", 1)) == 3


# Figures 4 and 5


def test_fig4_draws_the_cubic_and_its_roots(drawn):
    figure = drawn["tian2021-fig4"]
    for col, eta in ((1, 0.0), (2, 0.1), (3, 0.25)):
        curve = line(figure, "p' on the parabola", col)
        np.testing.assert_allclose(curve.y, curve.x * (curve.x * (1 - 1.2 * curve.x) - eta), atol=1e-15)
        marks = {t.x[0] for name in ("stable", "unstable") for t in lines(figure, f"{name} fixed point", col)}
        assert marks == {0.0} | {root.item() for root in roots(eta, 0.2, 1.0) if root == root}
        arrow = line(figure, "direction", col)
        tail, head = arrow.x[::6], arrow.x[1::6]
        p = (tail + head) / 2
        np.testing.assert_array_equal(np.sign(head - tail), np.sign(p * (p * (1 - 1.2 * p) - eta)))


def test_fig4_draws_the_roots_over_eta_up_to_the_threshold(drawn):
    figure = drawn["tian2021-fig4"]
    far, near = line(figure, "p₊ (stable)", 4), line(figure, "p₋ (unstable)", 4)
    for curve, root in ((near, 0), (far, 1)):
        np.testing.assert_array_equal(curve.y, roots(curve.x, 0.2, 1.0)[root])
    assert far.x[-1] == 1 / 4.8
    assert far.y[-1] == pytest.approx(near.y[-1]) == pytest.approx(1 / 2.4)


def test_fig5_has_the_numbers_of_the_claim():
    figure = make_figure("tian2021-fig5")
    names = [trace.name for trace in figure.data if trace.showlegend and trace.name != "k = 0"]
    for name, arm in zip(names, fig5.FIG5.arms, strict=True):
        numbers = fig5.figure5(**arm.changes).numbers
        assert f"lowest k {numbers['min_k']:+.3f}, p = {numbers['final_p']:.3f} at the end" in name
    for name, setting in (
        (names[1], {"eta": 0.12, "fixed_tau": 1.0}),
        (names[4], {"eta": 0.04, "beta": 0.1}),
    ):
        one = Modes(p0=0.3, s0=0.09, sigma2=0.0009, **setting).trajectory(np.linspace(0, 120, 41))
        course = [trace for trace in figure.data if trace.name == name]
        for trace, values in zip(course, (one.p, one.tau, one.k), strict=True):
            np.testing.assert_allclose(trace.y[::30], values, atol=1e-7)
    # the slower target gets later to half-way
    half = [np.searchsorted(trace.y[5:], 0.6) for trace in figure.data if trace.name in names[3:]][::3]
    assert half[0] < half[1]


# Figures 7 to 10


def test_fig7_shows_the_cosine_of_the_target():
    figure = make_figure("tian2021-fig7", n=3, runs=3, points=9, gammas=[0.99], etas=[0.0, 0.05])
    name = "γ<sub>a</sub> = 0.99 (β = 1)"
    shade, mean = lines(figure, name, col=2)
    t = np.concatenate([[0], mean.x])
    runs = []
    for seed in range(3):
        W, W_p = 0.3 / 3**0.5 * np.random.default_rng(seed).standard_normal((2, 3, 3))
        path = Flow(np.eye(3), 0.0009 * np.eye(3), W, W_p, np.zeros((3, 3)), beta=1.0, eta=0.05).trajectory(t)
        pairs = zip(path.W[1:], path.W_a[1:], strict=True)
        runs.append([np.sum(a * b) / np.linalg.norm(a) / np.linalg.norm(b) for a, b in pairs])
    np.testing.assert_allclose(mean.y, np.mean(runs, axis=0), atol=1e-6)
    np.testing.assert_allclose(shade.y[:9], np.min(runs, axis=0), atol=1e-6)
    np.testing.assert_allclose(shade.y[9:], np.max(runs, axis=0)[::-1], atol=1e-6)
    assert min(mean.y) > 0.9


def test_fig8_parts_make_up_the_predictor():
    W_p = fig8.start(3, seed=0)
    t = np.array([0.0, 1.0, 200.0])
    even, odd = fig8.predictor_parts(W_p, t, 0.05, 1.0, 0.0009)
    start = Reduced(W_p, W_p.T @ W_p, tau=1.0, eta=0.05, sigma2=0.0009, symmetric=False)
    whole = np.sum(start.trajectory(t).W_p ** 2, axis=(1, 2))
    np.testing.assert_allclose(even**2 + odd**2, whole, rtol=1e-6)
    assert odd[0] == pytest.approx(np.linalg.norm(W_p - W_p.T) / 2)
    assert odd[-1] < 1e-3 * odd[0]


def test_fig8_the_antisymmetric_part_vanishes_for_every_setting():
    figure = make_figure("tian2021-fig8", n=4, points=20)
    odd = [trace for trace in figure.data if trace.name.startswith("‖B‖")]
    assert len(odd) == 9
    assert max(trace.y[-1] / trace.y[0] for trace in odd) < 1e-3
    even = {t.name: t.y[-1] for t in figure.data if t.name.startswith("‖A‖") and t.xaxis == "x3"}
    assert even["‖A‖ for τ = 1"] > 0.5
    assert even["‖A‖ for τ = 0.2"] < 1e-3


def test_fig9_grows_only_where_K_has_a_negative_eigenvalue():
    figure = make_figure("tian2021-fig9", n=4, points=60, taus=[0.2, 1.0])
    W_p, F = nearly_aligned(4, (0.02, 0.1), 0.01, 0)
    np.testing.assert_allclose(np.linalg.eigvalsh(F), np.sort(np.diag(W_p)) ** 2)
    grown = {}
    for col, eta in ((1, 0.0), (2, 0.01), (3, 0.05)):
        for tau in (0.2, 1.0):
            curve = line(figure, f"τ = {tau:g}", col)
            path = Reduced(W_p, F, tau=tau, eta=eta, sigma2=0.0009).trajectory(
                np.concatenate([[0], curve.x]), rtol=1e-10
            )
            norm = path.commutator_norm
            large = norm > 1e-5 * norm[0]
            np.testing.assert_allclose(curve.y[large[1:]], norm[1:][large[1:]] / norm[0], rtol=1e-3)
            grown[eta, tau] = max(curve.y)
            assert path.lowest_K.min() < 0 or max(curve.y) <= 1
    assert grown[0.0, 1.0] > 5
    assert grown[0.05, 0.2] <= 1


def test_fig10_points_where_the_flow_points(drawn):
    figure = drawn["tian2021-fig10"]
    panels = fig10.panels(points=5)
    for col, plane in enumerate(panels, start=1):
        arrow = line(figure, "direction of the flow", col)
        x, y = (np.reshape(values, (-1, 6)) for values in (arrow.x, arrow.y))
        length = np.hypot(plane.dx, plane.dy)
        moving = length > 0
        np.testing.assert_allclose((x[:, 0] + x[:, 1]) / 2, plane.x[moving], atol=1e-12)
        np.testing.assert_allclose((y[:, 0] + y[:, 1]) / 2, plane.y[moving], atol=1e-12)
        step = 0.6 * np.ptp(plane.x) / 5
        for ends, change in ((x, plane.dx), (y, plane.dy)):
            np.testing.assert_allclose(
                (ends[:, 1] - ends[:, 0]) / step, change[moving] / length[moving], atol=1e-12
            )
    rest = line(figure, "stable fixed point", 2)
    assert (rest.x[0], rest.y[0]) == (0.5, 0.5)


def test_fig10_panels_are_the_flow():
    left, middle, right = fig10.panels(points=9)
    numbers = {"l_d": 0.5, "l_s": 1.0}
    for plane, change in (
        (left, lambda x, y: slopes(y, x, 1.0, **numbers)[1::-1]),
        (middle, lambda x, y: slopes(x, x, y, **numbers)[1:]),
        (right, lambda x, y: slopes(1.0, x, y, **numbers)[1:]),
    ):
        for i, j in ((0, 3), (5, 8), (2, 2)):
            assert np.allclose([plane.dx[i, j], plane.dy[i, j]], change(plane.x[i, j], plane.y[i, j]))
        for x, y, _ in plane.points:
            assert np.abs(change(x, y)).max() < 1e-12
    x, y = left.curves[fig10.STABLE]
    assert np.nanmax(np.abs(slopes(y, x, 1.0, **numbers)[:2])) < 1e-12
    for plane, w_p in ((middle, lambda x: x), (right, lambda x: 1.0)):
        x, y = plane.curves[fig10.STILL]
        assert np.abs(slopes(w_p(x), x, y, **numbers)[1]).max() < 1e-12
    assert [len(plane.points) for plane in (left, middle, right)] == [1, 2, 1]


def test_tied_panel_lies_on_the_invariant_ray_for_any_alpha_p():
    (_, middle, _) = fig10.panels(l_d=0.8, alpha_p=4.0, points=4)
    numbers = {"l_d": 0.8, "l_s": 1.0, "alpha_p": 4.0}
    w, w_a, stable = middle.points[1]
    assert stable
    assert np.abs(slopes(2 * w, w, w_a, **numbers)).max() < 1e-12
    w, w_a = middle.curves[fig10.STILL]
    assert np.abs(slopes(2 * w, w, w_a, **numbers)[1]).max() < 1e-12
    assert np.allclose(slopes(2 * middle.x, middle.x, middle.y, **numbers)[1:], [middle.dx, middle.dy])


# Figures of the representation


def test_halvagal_fig4_ends_at_one_or_at_the_initial_mean():
    every = {loss: halvagal2023.fig4.flows(loss, 31, 2) for loss in ("euclidean", "cosine")}
    for euclidean, cosine in zip(*every.values(), strict=True):
        assert euclidean.t[-1] == 15
        assert (euclidean.s[0] == cosine.s[0]).all()
        assert abs(euclidean.s[-1] - 1).max() < 0.02
        spread = np.ptp(cosine.s, axis=1)
        assert spread[-1] < 0.1 * spread[0]
        assert cosine.s[-1].mean() == pytest.approx(cosine.s[0].mean(), rel=1e-8)
    assert every["cosine"][1].s[0] == pytest.approx(4 * every["cosine"][0].s[0])


def test_halvagal_fig4_ends_at_one_and_at_the_initial_mean(drawn):
    figure = drawn["halvagal2023-fig4"]
    for col, loss in ((1, "euclidean"), (2, "cosine")):
        courses = halvagal2023.fig4.flows(loss, 31, 2)
        for i, course in enumerate(courses, start=1):
            for trace, values in zip(lines(figure, f"start {i}", col), course.s.T, strict=True):
                np.testing.assert_array_equal(trace.y, values)
                assert trace.y[-1] == pytest.approx(1.0 if col == 1 else course.s[0].mean(), rel=0.05)
    means = [trace.y[0] for trace in lines(figure, "mean at the start", 2)]
    assert means == [course.s[0].mean() for course in courses]


def test_halvagal_fig5_draws_every_eigenvalue(drawn):
    figure = drawn["halvagal2023-fig5"]
    assert len(figure.data) == 80
    for col, (loss, variant) in enumerate(halvagal2023.fig5.PANELS.values(), start=1):
        course = halvagal2023.fig5.descend(loss, variant, steps=300, batch=60, seed=2)
        names = ("smallest", "between", "largest")
        traces = chain.from_iterable(lines(figure, name, col) for name in names)
        np.testing.assert_array_equal(np.stack([trace.y for trace in traces], axis=1), course.s)


def test_halvagal_fig5_panels():
    descend, panels = halvagal2023.fig5.descend, halvagal2023.fig5.PANELS.values()
    courses = {
        (loss, variant): descend(loss, variant, steps=300, batch=60, seed=2) for loss, variant in panels
    }
    start = courses["euclidean", "plain"].s[0]
    end = {panel: course.s[-1] for panel, course in courses.items()}
    assert np.abs(end["euclidean", "isoloss"] - 1).mean() < 0.6 * np.abs(start - 1).mean()
    assert end["euclidean", "no-stop-gradient"].sum() < 0.7 * start.sum()
    assert end["euclidean", "no-predictor"] == pytest.approx(start, rel=0.05)
    assert end["cosine", "isoloss"].sum() > 1.05 * start.sum()
    for variant in ("plain", "no-stop-gradient", "no-predictor"):
        assert end["cosine", variant].sum() == pytest.approx(start.sum(), rel=0.01)


# The places of a figure


def test_every_place_shows_what_the_claims_file_draws(monkeypatch):
    """Fig. 7 is written once: the explorer, `make_figure` and the ledger's page follow its file."""
    monkeypatch.setattr(fig7, "target_cosines", lambda t, *_: np.full((2, len(t) - 1), 0.125))
    monkeypatch.setattr(html, "_sketch", html._sketch.__wrapped__)  # nothing of before
    name = "tian2021-fig7"
    by_name = json.loads(make_figure(name).to_json(engine="json"))["data"]
    on_page = html.draw(Row(EXPERIMENTS[name], None, frozenset(), {}))
    view = replace(VIEWS["mode"], figures=(name,))
    (explored,) = drawn_by_explorer(view, {})["pictures"]
    assert set(make_figure(name).data[1].y) == {0.125}
    assert by_name == explored["data"] == on_page.content()["data"]


# Bad input


@pytest.mark.parametrize(
    ("name", "parameters", "message"),
    [
        (
            "tian2021-fig33",
            {},
            r"^figure: unknown 'tian2021-fig33', did you mean 'tian2021-fig3'\? Known: ",
        ),
        (
            "basin-map",
            {"etas": 1},
            r"^basin-map: unknown parameter 'etas', did you mean 'eta'\? Known: alpha_p,",
        ),
        ("basin-map", {"eta": -1}, r"^eta: -1 is outside its domain \[0, inf\)$"),
        ("basin-map", {"points": 2.5}, r"^points: 2.5 is no whole number >= 2$"),
        (
            "basin-map",
            {"p_range": [1, 0]},
            r"^p_range: \[1.0, 0.0\] must be two numbers, the lower one first$",
        ),
        ("basin-map", {"beta": [1, 2]}, r"^beta: one number is needed, this has shape \(2,\)$"),
        ("tian2021-fig3", {"etas": [1] * 7}, r"^etas: 7 values, at most 6 fit into the picture$"),
        ("tian2021-fig3", {"etas": []}, r"^etas: empty"),
        ("tian2021-fig3", {"s_max": "much"}, r"^s_max: 'much' is not a number"),
        ("tian2021-fig4", {"tau": 0}, r"^tau: 0 is outside its domain \(0, inf\)$"),
        ("tian2021-fig5", {"t_end": 0}, r"^t_end: 0 is outside"),
        ("tian2021-fig7", {"gammas": [0.5, 1]}, r"^gammas: 1 is outside its domain \[0, 1\)$"),
        ("tian2021-fig7", {"runs": 0}, r"^runs: 0 is no whole number >= 1$"),
        ("tian2021-fig9", {"n": 1}, r"^n: 1 is no whole number >= 2$"),
        ("tian2021-fig10", {"l_d": 2}, r"^l_d: must not exceed l_s"),
        ("halvagal2023-fig5", {"seed": -1}, r"^seed: -1 is no whole number >= 0$"),
        ("phase-diagram", {"x": "etta=0:1:3"}, r"^grid: unknown 'etta', did you mean 'eta'\?"),
        ("phase-diagram", {"x": "beta=0:1:3"}, r"^y: beta is the x axis already$"),
        ("phase-diagram", {"colour": "k"}, r"^colour: unknown 'k'"),
    ],
)
def test_bad_input_is_named(name, parameters, message):
    with pytest.raises(UsageError, match=message) as error:
        make_figure(name, **parameters)
    assert "\n" not in str(error.value)


@pytest.mark.parametrize("name", SMALL)
@pytest.mark.parametrize("value", ["much", float("nan")])
def test_no_number_of_a_figure_goes_unchecked(name, value):
    for key, default in FIGURES[name].parameters.items():
        if not isinstance(default, str | bool):
            with pytest.raises(UsageError, match=f"^{key}: "):
                make_figure(name, **{key: value})
