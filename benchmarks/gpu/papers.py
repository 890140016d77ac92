"""Stages 4 and 6: the papers' trainings. They are trials of the ledger, and go into its store."""

from functools import partial
from typing import Any

from benchmarks.gpu.bench import Bench, Measurement
from benchmarks.harness import ROOT
from stopgrad.lab.ledger import runner
from stopgrad.lab.ledger.scale import named
from stopgrad.lab.ledger.store import DEFAULT, TrialStore
from stopgrad.lab.papers import EXPERIMENTS

TABLE_8 = {"directpred": "freq 1, 100*", "learned": "learned, 100*"}
RAFT = {"raft": "RAFT, MLP", "byol-prime": "BYOL', MLP", "byol": "BYOL, MLP"}
ON_PHOTOGRAPHS = (
    "zhang2022-infonce", "zhang2022-tbl3", "zhang2022-fig6", "zhang2022-fig8", "zhang2022-bn",
    "tian2021-tbl7", "tian2021-tbl1", "tian2021-tbl8",
)  # fmt: skip
"""Claims without a verdict on photographs, the cheapest first."""
UNDECIDED = {"raft2021-lpi": 117, "tian2021-partitions": 156, "tian2021-fig6": 312, "tian2021-tbl3": 312}
"""Claims that photographs leave undecided, with the thousands of steps of one seed at the paper's scale."""
BRIEF = {
    "encoder": {"name": "convnet-s"}, "batch_size": 40, "precision": "fp32", "data": {"limit": 40},
    "evaluation": {"raw": False, "every": 100, "images": 8, "scored": 8},
}  # fmt: skip


def trials(claim: str, scale_name: str, arm: str, seed: int | None, bench: Bench) -> dict[str, Any]:
    """Run the trials of some arms, with one seed or with all. Return their accuracies and seconds."""
    scale = named(scale_name, bench.images)
    brief = BRIEF | ({"linear": {"epochs": 1}} if scale.protocols else {})
    scale = scale.changed({"compile": "auto"} | (brief if bench.rehearse else {}))
    jobs = runner.plan([EXPERIMENTS[claim].at(scale.found())], seed, arms=[arm])
    jobs = {key: job for key, job in jobs.items() if seed in (None, job.seed)}
    if bench.rehearse:
        jobs = dict(list(jobs.items())[:1])
    store = TrialStore(bench.work / "ledger" if bench.rehearse else ROOT / DEFAULT)
    done = runner.run(jobs, store, at_once=min(len(jobs), 8))
    records = {job.name: record for job in jobs.values() if (record := store.get(job.trial))}
    shown = {
        name: {"seconds": one.seconds} | {key: one.result.numbers.get(key) for key in ("linear_probe", "knn")}
        for name, one in records.items()
    }
    return {"passed": len(records) == len(jobs), "trials": shown, "failed": dict(done.failed)}


def table_8(seed: int) -> list[Measurement]:
    return [
        Measurement(
            f"table8-{name}-{seed}",
            330,
            partial(trials, "tian2021-tbl8", "cifar10", arm, seed),
            rehearsed=(name, seed) == ("directpred", 1),
        )
        for name, arm in TABLE_8.items()
    ]


FIRST = [table_8(1)]
FURTHER = [
    [
        *(one for seed in range(2, 6) for one in table_8(seed)),
        Measurement("raft-untrained", 90, partial(trials, "raft2021-tbl1", "cifar10", "untrained", 1)),
        *(
            Measurement(f"raft-{name}", 900, partial(trials, "raft2021-tbl1", "cifar10", arm, 1), False)
            for name, arm in RAFT.items()
        ),
        *(
            Measurement(
                f"photographs-{claim}", 90, partial(trials, claim, "photographs", "*", None), not place
            )
            for place, claim in enumerate(ON_PHOTOGRAPHS)
        ),
        *(
            Measurement(f"undecided-{claim}", 7 * steps, partial(trials, claim, "cifar10", "*", 1), False)
            for claim, steps in UNDECIDED.items()
        ),
    ]
]
