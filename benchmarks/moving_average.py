"""Targets that replace SimSiam's predictor, on photographs, for docs/findings/moving-average.md.

    python benchmarks/moving_average.py --write

It trains nothing, but reads the trials of `zhang2022-tbl1` in results/ledger. Those of our earlier moving
average are in benchmarks/results/empty_memory. `--write` also draws docs/img/moving-average.svg.
"""

import argparse
from dataclasses import replace

from hidden_collapse import ROOT, draw, table
from stopgrad.lab.figures import write_figure
from stopgrad.lab.ledger.rows import Row, read_row
from stopgrad.lab.ledger.scale import SCALES
from stopgrad.lab.ledger.statistics import estimate
from stopgrad.lab.ledger.store import DEFAULT, TrialStore
from stopgrad.lab.papers.zhang2022.common import PROBE
from stopgrad.lab.papers.zhang2022.tbl1 import AVERAGE, MEAN_10, TBL1
from stopgrad.lab.papers.zhang2022.tbl4 import TBL4

SHOWN = ("z.std", "z.effective_rank")
EMPTY, SIMSIAM = f"{AVERAGE}, empty at the start", "SimSiam"


def read() -> Row:
    """Return the row of Table 1 with two more arms: SimSiam, and the earlier moving average."""
    store, earlier = TrialStore(ROOT / DEFAULT), TrialStore(ROOT / "benchmarks/results/empty_memory")
    scale = replace(SCALES["photographs"], images=store.images)
    row = read_row(TBL1.at(scale), store, any_source=True)
    more = {
        SIMSIAM: read_row(TBL4.at(scale), store, any_source=True).records["both"],
        EMPTY: read_row(TBL1.at(scale), earlier, any_source=True).records[AVERAGE],
    }
    return replace(row, records=more | row.records)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--write", action="store_true", help="write the picture")
    given, row, others = parser.parse_args(), read(), (SIMSIAM, EMPTY, MEAN_10)
    print(table(row, SHOWN))
    for other in others:
        pairs = zip(row.values(AVERAGE, PROBE), row.values(other, PROBE), strict=True)
        gain = estimate([100 * (first - second) for first, second in pairs])
        print(f"{AVERAGE} minus {other}: {gain.mean:+.1f} points ({gain.low:+.1f} to {gain.high:+.1f})")
    if given.write:
        figure = draw(row, SHOWN, [AVERAGE, *others], "Targets in place of a predictor, on CIFAR-10")
        write_figure(figure.figure(), ROOT / "docs/img/moving-average.svg")


if __name__ == "__main__":
    main()
