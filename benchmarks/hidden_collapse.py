"""SimSiam without parts of its gradient on photographs, for docs/findings/hidden-collapse.md.

    python benchmarks/hidden_collapse.py --write

It trains nothing, but reads the trials of `zhang2022-tbl4` in results/ledger. It prints the table. `--write`
also draws docs/img/hidden-collapse.svg.
"""

import argparse
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from speedrun import markdown
from stopgrad.lab.figures import write_figure
from stopgrad.lab.ledger.rows import Row, read_row
from stopgrad.lab.ledger.scale import SCALES
from stopgrad.lab.ledger.statistics import estimate, summarise
from stopgrad.lab.ledger.store import DEFAULT, TrialStore
from stopgrad.lab.page import traces
from stopgrad.lab.page.measures import label, spread
from stopgrad.lab.papers.zhang2022.common import PROBE
from stopgrad.lab.papers.zhang2022.tbl4 import KEPT, TBL4
from stopgrad.theory.figures import style

ROOT = Path(__file__).parents[1]
SHOWN = ("z.std", "z.effective_rank", "p.std")


def table(row: Row, shown: Sequence[str]) -> str:
    lines = [["variant", *map(label, (*shown, PROBE)), "gain over untrained, points (95 % interval)"]]
    untrained = {seed: record.result.numbers[PROBE] for seed, record in row.control.items()}
    for arm, numbers in row.numbers.items():
        if numbers.keys() == untrained.keys():
            gain = estimate([100 * (numbers[seed][PROBE] - probe) for seed, probe in untrained.items()])
            cells = [spread(name, summarise(row.values(arm, name))) for name in (*shown, PROBE)]
            lines.append([arm, *cells, f"{gain.mean:+.1f} ({gain.low:+.1f} to {gain.high:+.1f})"])
    return markdown(lines)


def draw(row: Row, shown: Sequence[str], arms: Sequence[str], title: str) -> style.Sketch:
    axes = {name: label(name) for name in shown} | {"knn": "kNN accuracy (validation)"}
    figure = style.sketch(title, traces.SEE, panels=list(axes.values()), gap=0.06)
    for col, name in enumerate(axes, start=1):
        traces.draw_arms(figure, row, name, traces.colours(arms), since=traces.TRAINED, col=col)
        style.axes(figure, "epoch", "", col=col)
    figure.update_yaxes(rangemode="tozero")
    figure.update_yaxes(tickformat=".0%", col=len(axes))
    return figure


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--write", action="store_true", help="write the picture")
    given, store = parser.parse_args(), TrialStore(ROOT / DEFAULT)
    row = read_row(TBL4.at(replace(SCALES["photographs"], images=store.images)), store, any_source=True)
    print(table(row, SHOWN))
    if given.write:
        figure = draw(row, SHOWN, ["both", *KEPT], "SimSiam with parts of its extra gradient, on CIFAR-10")
        write_figure(figure.figure(), ROOT / "docs/img/hidden-collapse.svg")


if __name__ == "__main__":
    main()
