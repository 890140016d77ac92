"""A sweep: variants of a training, each with several seeds. The runner runs their trials like all others."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import Any

from stopgrad.lab.ledger.runner import Job
from stopgrad.lab.ledger.scores import Scoring
from stopgrad.lab.ledger.store import Record, TrialStore


@dataclass(frozen=True)
class Variant:
    """A method, the ``values`` of the settings that vary by their paths, and the job of each seed.

    ``passes`` through the encoders are the cost of one image in a step, if that is known.
    """

    method: str
    values: Mapping[str, Any]
    jobs: Mapping[int, Job]
    passes: float | None = None


@dataclass(frozen=True)
class Line:
    """A variant in a table: its finished trials by their seeds, and how many are ``missing``."""

    name: str
    values: Mapping[str, Any]
    records: Mapping[int, Record]
    missing: int
    passes: float | None = field(default=None, kw_only=True)

    @property
    def has_diverged(self) -> bool:
        """Whether any seed has."""
        return any(record.result.numbers.get("diverged") for record in self.records.values())

    def numbers(self, *names: str) -> list[float]:
        """Return the first of these measures that all seeds have. The mean of only some would flatter."""
        seeds = [record.result.numbers for record in self.records.values()]
        shared = next((name for name in names if all(name in own for own in seeds)), None)
        return [] if shared is None else [own[shared] for own in seeds]


@dataclass(frozen=True)
class Sweep:
    """The variants, in the order of their table, and how their encoders are scored."""

    variants: Sequence[Variant]
    scores: Scoring = field(default_factory=Scoring)

    @classmethod
    def grid(
        cls,
        methods: Iterable[str],
        axes: Mapping[str, Sequence[Any]],
        variant: Callable[[str, Mapping[str, Any]], Variant],
    ) -> "Sweep":
        """Return the sweep of each method with all combinations of the values of ``axes``.

        ``variant`` leaves out the values that do not apply to a method. Equal variants are kept once.
        """
        cells = [dict(zip(axes, values, strict=True)) for values in product(*axes.values())]
        variants = (variant(method, values) for method in methods for values in cells)
        return cls(list({repr((own.method, own.values)): own for own in variants}.values()))

    def jobs(self) -> dict[str, Job]:
        """Return the jobs by `Trial.identity`, seed by seed. So a stopped sweep has pairs to compare."""
        seeded = [pair for variant in self.variants for pair in variant.jobs.items()]
        return {job.trial.identity: job for _, job in sorted(seeded, key=lambda pair: pair[0])}

    def scoring(self, store: TrialStore) -> dict[str, Job]:
        """Return the jobs that score the encoders of the finished trials, by `Trial.identity`."""
        finished = ((job, record) for job in self.jobs().values() if (record := store.get(job.trial)))
        jobs = [own for job, record in finished for own in self.scores.jobs_of(job, record, store).values()]
        return {job.trial.identity: job for job in jobs}

    def lines(self, store: TrialStore) -> list[Line]:
        """Return a line for each variant, from the trials that are finished, with their scores."""
        lines = []
        for own in self.variants:
            records = {
                seed: self.scores.added_to(job, record, store)
                for seed, job in own.jobs.items()
                if (record := store.get(job.trial))
            }
            lines.append(
                Line(own.method, own.values, records, len(own.jobs) - len(records), passes=own.passes)
            )
        return lines
