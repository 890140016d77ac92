"""Write the tables of docs/measurements/adapt.md, and test the rule leave-one-set-out."""

import re
from collections.abc import Iterable, Sequence
from itertools import product
from typing import Any

import numpy as np

from benchmarks.adapt.tasks import SHARES
from benchmarks.harness import ROOT, markdown
from stopgrad._utils.files import write_text
from stopgrad.adaptation.share import Evidence

PAGE = ROOT / "docs/measurements/adapt.md"
SETS = {
    "cells": "blood cells", "eurosat": "EuroSAT", "signs": "traffic signs", "omniglot": "Omniglot",
    "imagenette": "Imagenette", "cifar": "CIFAR-10", "birds": "birds", "coffee": "coffee leaves",
    "plankton": "plankton", "galaxies": "radio galaxies", "nuclei": "colon nuclei",
    "brains": "brain scans", "symptoms": "leaf lesions",
}  # fmt: skip
CHARTED, PRETRAINED = list(SETS)[:11], list(SETS)[:6]
UNSEEN = ("imagenette", "omniglot", "nuclei", "brains", "symptoms")
"""The sets on which the constants of `share` and `joining` were not tuned."""
HEADS = {
    "download": "frozen network", "adapt": "**`adapt`**", "solved": "without the frozen vector",
    "layers": "joined layers, no head", "fast": "`--fast`", "patches": "offline",
}  # fmt: skip
LOSS = 2.0
"""Points below the frozen network from which a task counts as lost."""
RECIPES = {
    "pretrain": ("**the default**", []),
    "unsolved": ("without closed forms", ["--recipe=photographs"]),
}
"""The sides that run ``pretrain --time 3m``: title and flags."""
RIVALS = {
    "dino": "frozen DINOv2-small",
    "resnet": "frozen ResNet-18",
    "lightly": "lightly's BYOL from ResNet-18, 5 minutes",
}
NOT_CACHED = {("galaxies", "fast"), ("galaxies", "patches")}
"""These runs would have no focus, but the cached features have one."""
Results = dict[str, Any]


def table(head: Iterable[str], rows: Iterable[Sequence[object]]) -> str:
    return markdown([["", *head], *rows])


def cell(found: Results | None) -> str:
    return "–" if "knn" not in (found or {}) else "{knn:.1f} / {five:.1f}".format(**found)


def with_labels(heads: Results) -> str:
    def row(one: Results) -> list[float]:
        return [*(one[head]["linear"] for head in ("download", "layers", "adapt")), one["labels"]["knn"]]

    rows = {SETS[name]: row(one) for name, one in heads.items()}
    rows["mean"] = np.mean(list(rows.values()), axis=0)
    head = ("probe on the frozen network", "on the joined layers", "on `adapt`", "kNN, `adapt` with labels")
    return table(head, ([name, *(f"{x:.1f}" for x in scores)] for name, scores in rows.items()))


def costs(results: Results) -> str:
    rows = []
    for side, flag in (("run", ""), ("run-fast", ", `--fast`")):
        for name, run in results.get(side, {}).items():
            ours, frozen = (run["published"][one]["images_per_second"] for one in ("result", "frozen"))
            spent = run["seconds"], run["peak_gb"], run["embed_seconds"], f"{ours / frozen:.1f}"
            rows.append([SETS[name] + flag, cell(run), run["images"], *spent])
    return table(
        ("accuracy", "images fitted", "seconds", "peak GB", "`embed`, seconds", "relative speed"), rows
    )


def gains(task: Results, ramp: Sequence[float]) -> np.ndarray:
    """Interpolate a task's two gains for other values of `share.SHARES`."""
    share = Evidence(*task["evidence"]).share(shares=tuple(ramp))
    return (
        np.array([np.interp(share, SHARES, one) for one in np.transpose(task["shares"])]) - task["download"]
    )


def left_out(tasks: Results) -> list[np.ndarray]:
    """Return the gains of each set's tasks, with a ramp that is fitted on the other sets."""
    ramps = list(product((0.0, 0.2, 0.4, 0.6), (0.0, 0.2, 0.4, 0.6), (0.6, 0.8, 0.95)))
    found = {
        name: np.array([[gains(task, ramp) for ramp in ramps] for task in own.values()])
        for name, own in tasks.items()
    }
    blind = []
    for name, own in found.items():
        others = np.concatenate([one for other, one in found.items() if other != name])
        worth = np.where(others < 0, 5 * others, others).sum((0, 2))  # a loss counts five times
        blind += list(own[:, worth.argmax()])
    return blind


def derived(tasks: Results) -> str:
    def row(title: str, found: Sequence[np.ndarray]) -> list[object]:
        both = np.round(found, 1)
        figures = ("{:+.1f} / {:+.1f}".format(*one) for one in (both.mean(0), both.min(0)))
        return [title, len(both), *figures, "{} / {}".format(*(both < -LOSS).sum(0))]

    every = [(name, kind, task) for name, own in tasks.items() for kind, task in own.items()]
    ruled = [(name, kind, np.subtract(task["rule"], task["download"])) for name, kind, task in every]
    rows = [
        row("**`adapt`**", [gain for *_, gain in ruled]),
        row("only the five sets not tuned on", [gain for name, _, gain in ruled if name in UNSEEN]),
        row("only one class at 90 %", [gain for _, kind, gain in ruled if "90" in kind]),
        row("share fitted on the other sets", left_out(tasks)),
        row("without the frozen vector", [np.subtract(t["shares"][0], t["download"]) for *_, t in every]),
    ]
    return table(("tasks", "mean gain", "worst", "more than 2 points behind"), rows)


def draw(results: Results) -> None:
    """Draw the README's chart of the kNN accuracies; this needs Chromium."""
    from plotly import graph_objects

    from stopgrad.lab.figures import write_figure

    figure = graph_objects.Figure()
    for title, side, colour in (
        ("frozen DINOv2-small", "download", "#6b7583"),
        ("stopgrad adapt, no labels", "adapt", "#2b83d6"),
    ):
        found = [results["heads"][name][side]["knn"] for name in CHARTED]
        names = [SETS[name].replace(" ", "<br>") for name in CHARTED]
        figure.add_bar(
            name=title, x=names, y=found, marker_color=colour, texttemplate="%{y:.0f}", textangle=0
        )
    figure.update_layout(
        template="simple_white", height=300, font_size=12, xaxis_tickangle=0, yaxis_title="kNN accuracy (%)",
        legend={"orientation": "h", "y": 1.18}, margin={"t": 40, "b": 30, "l": 60, "r": 10},
    )  # fmt: skip
    write_figure(figure, PAGE.parents[1] / "img/adapt.svg")


def write(results: Results) -> None:
    """Replace what stands between ``<!-- NAME -->`` and ``<!-- end -->`` in the pages."""
    heads = {name: results["heads"][name] for name in SETS if name in results["heads"]}
    scores = (
        [SETS[name], *(cell(None if (name, head) in NOT_CACHED else one[head]) for head in HEADS)]
        for name, one in heads.items()
    )
    recipes = (
        [title, *(cell(results[side].get(name)) for name in PRETRAINED)]
        for side, title in ({side: title for side, (title, _) in RECIPES.items()} | RIVALS).items()
    )
    made = {
        "accuracy": table(HEADS.values(), scores),
        "labels": with_labels(heads),
        "tasks": derived(results["tasks"]) if results.get("tasks", {}).keys() >= SETS.keys() else "",
        "recipes": table(map(SETS.get, PRETRAINED), recipes),
        "costs": costs(results),
        "faster": table(
            ("accuracy", "relative speed"),
            (
                [title, cell(one), one["speed"]]
                for own in results.get("faster", {}).values()
                for title, one in own.items()
            ),
        ),
    }
    marked = re.compile(r"<!-- (\w+) -->\n.*?<!-- end -->", re.DOTALL)
    for path in (PAGE, PAGE.with_name("accuracy.md")):
        page = path.read_text(encoding="utf-8")
        write_text(
            path, marked.sub(lambda found: f"<!-- {found[1]} -->\n\n{made[found[1]]}\n<!-- end -->", page)
        )
