"""Does today's code give the ledger's experiments the same numbers as the code of an earlier commit?

    python benchmarks/ledger_changes.py --since COMMIT --write
    python benchmarks/ledger_changes.py --since COMMIT tian2021-tbl3 zhang2022-tbl4

Both versions run `stopgrad reproduce --quick --seeds 1` on this machine, on one core each. Then all measures
that both have are compared, arm by arm. Without names, all experiments that train networks are compared.

The stored trials cannot be used for this. Another processor rounds differently, and during a training these
differences grow. On one machine, the same computation gives the same bits.

The trainings are short, so a change that only matters late in a run is not found. Finished trials are kept in
runs/ledger-changes: after an interruption, the same command continues.
"""

import argparse
import io
import json
import os
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

from byol_epoch.table import header
from speedrun import markdown
from stopgrad.files import write_text
from stopgrad.lab.papers import EXPERIMENTS
from stopgrad.training.probes import LINEAR, TOP5

ROOT = Path(__file__).parents[1]
PAGE = ROOT / "benchmarks/results/ledger_changes.md"
STORES = ROOT / "runs/ledger-changes"

Numbers = Mapping[tuple[str, str, str], float]
"""(experiment, arm, measure) -> value."""


class Change(NamedTuple):
    """By how much a measure of an arm is higher today."""

    experiment: str
    arm: str
    measure: str
    by: float


@contextmanager
def source_at(commit: str, parser: argparse.ArgumentParser) -> Iterator[Path]:
    """Yield a temporary folder with the package of a commit. Exit with status 2 if it does not exist."""
    command = ["git", "archive", "--format=zip", commit, "src"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        parser.exit(2, f"--since: no commit '{commit}'; `git log --oneline` lists them\n")
    with tempfile.TemporaryDirectory() as place:
        zipfile.ZipFile(io.BytesIO(archive.stdout)).extractall(place)
        yield Path(place) / "src"


def this_commit() -> str:
    return subprocess.check_output(["git", "describe", "--always"], cwd=ROOT, text=True).strip()


def reproduce(source: Path, *arguments: str) -> list[dict[str, Any]]:
    """Run `stopgrad reproduce` with the package in the folder ``source``, and return its experiments."""
    command = [sys.executable, "-m", "stopgrad", "reproduce", *arguments, "--json"]
    printed = subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(source)})
    return list(json.loads(printed)["experiments"])


def numbers(source: Path, names: Sequence[str], store: Path, *flags: str) -> Numbers:
    """Return the measures of a quick run of these experiments."""
    return {
        (row["id"], arm, measure): summary["mean"]
        for row in reproduce(source, *names, "--quick", "--seeds=1", f"--store={store}", *flags)
        for arm, measures in row["numbers"].items()
        for measure, summary in measures.items()
    }


def changes(before: Numbers, today: Numbers) -> list[Change]:
    """Return the differences of all measures that both versions have, also those that are 0."""
    return [Change(*key, value - before[key]) for key, value in today.items() if key in before]


def by_experiment(found: Sequence[Change], today: Numbers) -> Iterator[list[str]]:
    """Yield the lines of a table that says how many arms and numbers are exactly equal."""
    yield ["experiment", "equal arms", "equal numbers", "arms that differ", "new or renamed arms"]
    for name in dict.fromkeys(experiment for experiment, _, _ in today):
        own = [change for change in found if change.experiment == name]
        arms, other = {change.arm for change in own}, {change.arm for change in own if change.by}
        equal = f"{sum(not change.by for change in own)} of {len(own)}"
        new = {arm for experiment, arm, _ in today if experiment == name} - arms
        named = "; ".join(sorted(other)) or "-"
        yield [name, f"{len(arms - other)} of {len(arms)}", equal, named, str(len(new))]


def by_measure(found: Sequence[Change]) -> Iterator[list[str]]:
    """Yield the lines of a table with the size of the differences, for each measure that has any."""
    yield ["measure", "arms that differ", "mean", "root mean square", "largest"]
    for name in sorted({change.measure for change in found if change.by}):
        own = [change.by for change in found if change.measure == name]
        sizes = fmean(own), fmean(by**2 for by in own) ** 0.5, max(own, key=abs)
        yield [f"`{name}`", f"{sum(map(bool, own))} of {len(own)}", *(f"{size:.2g}" for size in sizes)]


def page(before: Numbers, today: Numbers, since: str) -> str:
    """Return both tables as Markdown."""
    found = changes(before, today)
    commit = this_commit()
    training = [change for change in found if change.measure not in (*LINEAR, TOP5)]
    return f"""# The ledger's numbers at two commits

Written by `python benchmarks/ledger_changes.py --since {since} --write` at commit {commit}, for the
experiments below. Each arm had one short training with each version, with the same seed, on the same machine.
An arm that belongs to several experiments counts in each of them.

{header()}

## Is the training the same?

This table has all measures except the linear probes, which are fitted after the training. Equal means equal
to the last bit. New or renamed arms are not compared.

{markdown(list(by_experiment(training, today)))}
## Which measures differ?

The value at {commit} minus that at {since}. Accuracies are between 0 and 1, so 0.01 is one point.

{markdown(list(by_measure(found)))}"""


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", help="experiments, see `stopgrad reproduce list`")
    parser.add_argument("--since", required=True, help="the earlier commit")
    parser.add_argument("--write", action="store_true", help=f"write {PAGE.relative_to(ROOT)}")
    given = parser.parse_args()
    with source_at(given.since, parser) as earlier, ThreadPoolExecutor(1) as pool:
        shared = [row["id"] for row in reproduce(earlier, "list") if row["id"] in EXPERIMENTS]
        if missing := set(given.names) - set(shared):
            parser.exit(2, f"{min(missing)}: not an experiment of both versions; leave it out\n")
        names = given.names or [name for name in shared if EXPERIMENTS[name].trains]
        before = pool.submit(numbers, earlier, names, STORES / "before", "--quiet")
        today = numbers(ROOT / "src", names, STORES / "today")
        text = page(before.result(), today, given.since)
    print(text)
    if given.write:
        write_text(PAGE, text)


if __name__ == "__main__":
    main()
