"""Can a verdict of the ledger have changed, since its trainings were run with an earlier commit?

    python benchmarks/ledger_verdicts.py --since COMMIT --write

Repeating all these trainings takes many hours. `ledger_changes.py` compares a short training of every arm.
This script makes two more checks, for each experiment whose rule reads trainings of that commit:

1. It trains one arm in full length with both versions, and compares the weights of the two encoders. This
   finds changes that only matter late in a run. It takes the last arm that the rule reads, unless another
   experiment has taken the same training.
2. The linear probe may choose another regularisation today. So it adds random errors to the stored accuracies
   of this probe, and counts how often the rule then gives another verdict. If that happens, the experiment
   has to be run again to be sure.

Finished trainings are kept in runs/ledger-verdicts: after an interruption, the same command continues. Delete
that folder after a change of the code.
"""

import argparse
import os
import random
import subprocess
import sys
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import torch
import yaml
from safetensors.torch import load_file

from byol_epoch.table import header
from ledger_changes import ROOT, source_at, this_commit
from speedrun import markdown
from stopgrad.files import write_text
from stopgrad.lab.ledger.rows import Row, read_row
from stopgrad.lab.ledger.schema import Trial
from stopgrad.lab.ledger.store import DEFAULT, Record, TrialStore
from stopgrad.lab.papers import EXPERIMENTS
from stopgrad.run import Run

PAGE = ROOT / "benchmarks/results/ledger_verdicts.md"
RUNS = ROOT / "runs/ledger-verdicts"
PROBE = "linear_probe"
ERROR = 0.003
"""Standard deviation of the random errors: the root mean square that `ledger_changes.py` has measured."""
DRAWS = 100


def is_from(record: Record, commit: str) -> bool:
    return (record.commit or "").startswith(commit)


def chosen_arms(rows: Mapping[str, Row], since: str) -> dict[str, tuple[str, Trial]]:
    """Return experiment -> an arm and its training with seed 1. No training is chosen twice."""
    chosen: dict[str, tuple[str, Trial]] = {}
    for name, row in rows.items():
        taken, read = {trial.identity for _, trial in chosen.values()}, row.experiment.rule.arms()
        for arm, trials in row.experiment.trials().items():
            if arm in read and is_from(row.records[arm][1], since) and trials[1].identity not in taken:
                chosen[name] = arm, trials[1]
    return chosen


def train(source: Path, trial: Trial, out: Path) -> Path:
    """Run a trial's training on one core, with the package in the folder ``source``."""
    if not (out / "report.html").is_file():
        write_text(config := out.with_suffix(".yaml"), yaml.safe_dump(trial.arguments))
        command = [sys.executable, "-m", "stopgrad", "pretrain", f"--config={config}", f"--out={out}"]
        variables = {**os.environ, "PYTHONPATH": str(source), "OMP_NUM_THREADS": "1"}
        subprocess.run(
            [*command, "--resume", "--quiet"], env=variables, check=True, stdout=subprocess.DEVNULL
        )
    return out


def same_weights(before: Path, today: Path) -> bool:
    """Whether the exported encoders of two runs are equal to the last bit."""
    old, new = (load_file(next(run.glob("exported/*.safetensors"))) for run in (before, today))
    return old.keys() == new.keys() and all(torch.equal(old[name], new[name]) for name in old)


def other_verdicts(row: Row, since: str, error: float) -> int:
    """Return in how many of `DRAWS` the verdict changes, if the probes of that commit get random errors."""
    rule, draw = row.experiment.rule, random.Random(0)
    if PROBE not in {measure for _, measure in rule.reads()}:
        return 0

    def changed(record: Record) -> dict[str, float]:
        numbers = record.result.numbers
        if not is_from(record, since) or PROBE not in numbers:
            return numbers
        return {**numbers, PROBE: numbers[PROBE] + draw.gauss(0, error)}

    def outcome() -> str:
        arms = {arm: {seed: changed(one) for seed, one in own.items()} for arm, own in row.records.items()}
        return rule.judge(arms).outcome

    assert row.verdict is not None
    return sum(outcome() != row.verdict.outcome for _ in range(DRAWS))


def table(rows: Mapping[str, Row], earlier: Path, since: str) -> Iterator[list[str]]:
    """Yield the lines of a table with both checks."""
    errors = (ERROR, 2 * ERROR)
    yield [
        "experiment", "arm", "equal weights", "linear probe, then and today",
        *(f"other verdicts with errors of {100 * error:g} points" for error in errors),
    ]  # fmt: skip
    chosen, versions = chosen_arms(rows, since), {since: earlier, "today": ROOT / "src"}
    with ExitStack() as stack:
        pool = ThreadPoolExecutor(os.cpu_count())
        stack.callback(pool.shutdown, cancel_futures=True)  # an error does not wait for the other trainings
        runs = {
            name: [pool.submit(train, source, trial, RUNS / own / name) for own, source in versions.items()]
            for name, (_, trial) in chosen.items()
        }
        for name, (arm, _) in chosen.items():
            both = [run.result() for run in runs[name]]
            equal = "yes" if same_weights(*both) else "no"
            probes = ", ".join(f"{100 * Run(run).summary[PROBE]:.1f} %" for run in both)
            others = [f"{other_verdicts(rows[name], since, error)} of {DRAWS}" for error in errors]
            print(name, arm, equal, probes, *others, sep="; ", file=sys.stderr)
            yield [name, arm, equal, probes, *others]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--since", required=True, help="the earlier commit, as the ledger's page names it")
    parser.add_argument("--write", action="store_true", help=f"write {PAGE.relative_to(ROOT)}")
    given = parser.parse_args()
    store = TrialStore(ROOT / DEFAULT)
    trained = {name: one for name, one in EXPERIMENTS.items() if one.kind == "training"}
    rows = {name: read_row(one, store, any_source=True) for name, one in trained.items()}
    with source_at(given.since, parser) as earlier:
        lines = list(table(rows, earlier, given.since))
    text = f"""# The ledger's verdicts at two commits

Written by `python benchmarks/ledger_verdicts.py --since {given.since} --write` at commit {this_commit()}.

{header()}

For each experiment, one arm was trained in full length with both versions, with seed 1. Equal means equal to
the last bit. The last two columns say how often the rule gives another verdict, if normally distributed
errors are added to the stored accuracies of the linear probe.

{markdown(lines)}"""
    print(text)
    if given.write:
        write_text(PAGE, text)


if __name__ == "__main__":
    main()
