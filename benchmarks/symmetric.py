"""Linear predictors without EMA on photographs, seed by seed, for docs/findings/symmetric.md.

    python benchmarks/symmetric.py --write

It trains nothing, but reads the trials of `tian2021-tbl3` and `tian2021-fig6` in results/ledger. It prints
the table. `--write` also draws docs/img/symmetric.svg.
"""

from collections.abc import Mapping

from findings import options, show, stored
from speedrun import markdown
from stopgrad.lab.ledger.statistics import estimate, summarise
from stopgrad.lab.ledger.store import Record
from stopgrad.lab.page.measures import spread
from stopgrad.lab.papers.tian2021.arms import PROBE
from stopgrad.lab.papers.tian2021.fig6 import FIG6
from stopgrad.lab.papers.tian2021.tbl3 import TBL3
from stopgrad.theory.figures import style

ARMS = {
    "free": (TBL3, "no EMA, no bias"),
    "symmetric": (FIG6, "alpha_p 1"),
    "symmetric, rate x 5": (FIG6, "alpha_p 5"),
    "symmetric, rate and decay x 5": (FIG6, "alpha_p 5, decay of a group"),
}
AXES = {"z.effective_rank": "effective rank of z", "z.std": "std of z", "knn": "kNN accuracy (validation)"}

Runs = Mapping[str, Mapping[int | None, Record]]
"""Predictor -> seed -> finished trial."""


def table(runs: Runs) -> str:
    lines = []
    for name, of_seed in runs.items():
        probes = {seed: record.result.numbers[PROBE] for seed, record in of_seed.items()}
        collapsed = summarise([record.result.numbers["z.collapsed"] for record in of_seed.values()])
        gain = estimate([100 * (probes[s] - runs["symmetric"][s].result.numbers[PROBE]) for s in probes])
        lines.append([
            name,
            ", ".join(f"{100 * probe:.1f}" for probe in probes.values()),
            spread(PROBE, summarise(list(probes.values()))),
            spread("z.collapsed", collapsed),
            "" if name == "symmetric" else f"{gain.mean:+.1f} ({gain.low:+.1f} to {gain.high:+.1f})",
        ])  # fmt: skip
    head = ["predictor", "accuracy by seed, %", "mean ± std", "collapsed", "gain over symmetric, points"]
    return markdown([head, *lines])


def draw(runs: Runs) -> style.Sketch:
    figure = style.sketch(
        "Linear predictors without EMA, on CIFAR-10",
        "Each line is one training. A rank near 1 is a collapse: the vectors z differ in only one direction.",
        panels=[*runs, *[""] * len(runs) * (len(AXES) - 1)],
        rows=len(AXES),
        height=200,
        gap=0.03,
        row_gap=0.07,
        share_y=True,
    )
    for row, (measure, title) in enumerate(AXES.items(), start=1):
        for col, of_seed in enumerate(runs.values(), start=1):
            for (seed, record), colour in zip(of_seed.items(), style.SERIES, strict=False):
                epochs, values = (record.result.series[name][1:] for name in ("epoch", measure))
                style.line(figure, epochs, values, f"seed {seed}", colour, row=row, col=col)
            style.axes(
                figure, "epoch" if row == len(AXES) else "", title if col == 1 else "", row=row, col=col
            )
    figure.update_yaxes(rangemode="tozero")
    figure.update_yaxes(tickformat=".0%", row=len(AXES))
    return figure


def main() -> None:
    runs = {name: stored(claim).records[arm] for name, (claim, arm) in ARMS.items()}
    show(options(__doc__), table(runs), {"symmetric": draw(runs)})


if __name__ == "__main__":
    main()
