"""Write the tables of docs/measurements/adapt.md, and test the rule leave-one-set-out."""

import re
from collections.abc import Iterable, Sequence
from itertools import pairwise, product
from statistics import mean
from typing import Any

from benchmarks.harness import ROOT, markdown
from stopgrad.adaptation.rule import MIXTURES, Traits
from stopgrad.files import write_text

PAGE = ROOT / "docs/measurements/adapt.md"
SETS = {
    "cells": "blood cells", "eurosat": "EuroSAT", "signs": "traffic signs", "omniglot": "Omniglot",
    "imagenette": "Imagenette", "cifar": "CIFAR-10",
}  # fmt: skip
ROWS = {
    "**`adapt --time 5m`, labels hidden**": ("adapt", "hidden"),
    "the same, seed 1": ("seed-1", "hidden"),
    "the same, seed 2": ("seed-2", "hidden"),
    "`adapt --time 5m`, with labels": ("adapt", "labels"),
    "`adapt --time 20m`, labels hidden": ("longer", "hidden"),
    "frozen DINOv2-small, as published": ("dino", None),
    "frozen ResNet-18, as published": ("resnet", None),
    "frozen DINOv2-small at `adapt`'s size": ("adapt", "first"),
    "`adapt`'s layers, whitened without views": ("adapt", "whitened"),
    "lightly's BYOL from ResNet-18, 5 minutes": ("lightly", None),
    "`adapt --weights patches`": ("patches", "hidden"),
}
RECIPES = {
    "pretrain": ("**the default**", []),
    "unsolved": ("without closed forms", ["--recipe=photographs"]),
}
"""The sides that run ``pretrain --time 3m``: title and flags."""
Results = dict[str, Any]


def table(head: Iterable[str], rows: Iterable[Sequence[object]]) -> str:
    return markdown([["", *head], *rows])


def accuracy(results: Results, rows: dict[str, tuple[str, str | None]], sets: Sequence[str]) -> str:
    def cell(side: str, head: str | None, name: str) -> str:
        found = results[side].get(name)
        return "–" if found is None else "{knn:.1f} / {five:.1f}".format(**found.get(head, found))

    known = {title: row for title, row in rows.items() if results.get(row[0], {}).keys() & sets}
    return table(
        (SETS.get(name, name) for name in sets),
        ([title, *(cell(*row, name) for name in sets)] for title, row in known.items()),
    )


def costs(results: Results) -> str:
    rows = []
    for side, name in product(("adapt", "longer"), SETS):
        if run := results.get(side, {}).get(name, {}).get("run"):
            speeds = " / ".join(
                f"{run['published'][one]['images_per_second']:.0f}" for one in ("result", "frozen")
            )
            outside = f"{100 * (1 - run['forward_seconds'] / run['seconds']):.0f} %"
            plan = run["chosen"]["layers"], run["sizes"][0], f"{run['images']:,} x {run['views']}"
            rows.append([SETS[name], *plan, run["seconds"], outside, speeds])
    head = ("layers", "DINOv2's pixels", "images x views", "seconds", "outside the networks")
    return table((*head, "images / s, result / frozen"), rows)


def left_out(results: Results) -> str:
    """Fit the rule's two thresholds and its three answers on five sets, and apply it to the sixth."""
    runs = {name: results["adapt"][name] for name in SETS}
    traits = {name: Traits(**run["run"]["traits"]) for name, run in runs.items()}
    # the first candidates are the mixtures, each with its usual weighting
    tried = {name: run["labels"]["tried"] for name, run in runs.items()}
    score = {
        name: {one["layers"]: 100 * one["score"] for one in tried[name][: len(MIXTURES)]} for name in runs
    }

    def answer(name: str, others: list[str]) -> str:
        def cuts(trait: str) -> list[float]:  # of equally good thresholds, that in the widest gap is taken
            gaps = pairwise(sorted(getattr(traits[one], trait) for one in others))
            return [mean(gap) for gap in sorted(gaps, key=lambda gap: gap[0] - gap[1])]

        def applied(rule: tuple[Any, ...], one: str) -> str:
            varied, aligned, *layers = rule
            return layers[0 if traits[one].variety > varied else 1 if traits[one].alignment > aligned else 2]

        rules = product(cuts("variety"), cuts("alignment"), *[list(MIXTURES)] * 3)
        return applied(
            max(rules, key=lambda rule: sum(score[one][applied(rule, one)] for one in others)), name
        )

    columns = []
    for name, own in traits.items():
        blind, best = answer(name, [one for one in runs if one != name]), max(score[name].values())
        figures = [
            *(score[name][layers] for layers in MIXTURES),
            *(best - score[name][x] for x in (own.layers, blind)),
        ]
        columns.append([f"{own.variety:.0f}", f"{own.alignment:.2f}", *(f"{x:.1f}" for x in figures)])
    names = ["variety", "alignment", *(f"score of `{layers}`" for layers in MIXTURES)]
    names += ["points lost by the rule", "**points lost with this set left out**"]
    return table(SETS.values(), zip(names, *columns, strict=True))


def draw(results: Results) -> None:
    """Draw the README's chart of the kNN accuracies; this needs Chromium."""
    from plotly import graph_objects

    from stopgrad.lab.figures import write_figure

    figure = graph_objects.Figure()
    for title, side, colour in (
        ("frozen ResNet-18", "resnet", "#c3c9d1"),
        ("frozen DINOv2-small", "dino", "#6b7583"),
        ("stopgrad adapt, 5 minutes, no labels", "adapt", "#2b83d6"),
    ):
        found = [results[side][name].get("hidden", results[side][name])["knn"] for name in SETS]
        figure.add_bar(
            name=title, x=list(SETS.values()), y=found, marker_color=colour, texttemplate="%{y:.0f}"
        )
    figure.update_layout(
        template="simple_white", height=300, font_size=15, yaxis_title="kNN accuracy (%)",
        legend={"orientation": "h", "y": 1.18}, margin={"t": 40, "b": 30, "l": 60, "r": 10},
    )  # fmt: skip
    write_figure(figure, PAGE.parents[1] / "img/adapt.svg")


def write(results: Results) -> None:
    """Replace what stands between ``<!-- NAME -->`` and ``<!-- end -->`` in the pages."""
    variants, adapted = results.get("variants", {}), results.get("adapt", {})
    titles = {title: ("variants", title) for one in variants.values() for title in one}
    memory = [(int(count), one) for runs in results.get("memory", {}).values() for count, one in runs.items()]
    made = {
        "accuracy": accuracy(results, ROWS, list(SETS)),
        "recipes": accuracy(
            results, {title: (side, None) for side, (title, _) in RECIPES.items()}, list(SETS)
        ),
        "costs": costs(results),
        "rule": left_out(results) if SETS.keys() <= adapted.keys() else "",
        "variants": accuracy(results, titles, list(variants)),
        "memory": table(
            ["peak memory"], ([f"{count:,} images", f"{one['peak_gb']} GB"] for count, one in memory)
        ),
    }
    marked = re.compile(r"<!-- (\w+) -->\n.*?<!-- end -->", re.DOTALL)
    for path in (PAGE, PAGE.with_name("accuracy.md")):
        page = path.read_text(encoding="utf-8")
        write_text(
            path, marked.sub(lambda found: f"<!-- {found[1]} -->\n\n{made[found[1]]}\n<!-- end -->", page)
        )
