"""Scores of the encoders that the trials of a sweep have trained.

A run may solve its last layer after the last step, and then measures only that encoder. A table that compares
methods needs the one before. A trial of its own scores it from the kept run, so no training is repeated.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal

from stopgrad.config.resolve import resolve
from stopgrad.lab.ledger.runner import Job
from stopgrad.lab.ledger.schema import Result, Trial, canonical
from stopgrad.lab.ledger.store import Record, TrialStore
from stopgrad.stored.run import RunFolder

UNTRAINED, START = BASELINES = "untrained", "start"
"""The lines of a table that show the encoder before training, with random and with pretrained weights."""
SOLVED = "solved."
"""Prefix of the numbers of an encoder whose last layer is solved."""
BEFORE_TRAINING = ("data", "encoder", "evaluation", "view_size", "views", "view_scale")
"""The settings on which the measures of an untrained encoder depend."""
OF_ENCODER = (
    "knn", "linear_probe", "quality", "std", "effective_rank", "alignment", "uniformity", "h.", "z.", "p.",
    "z_train.", "p_train.",
)  # fmt: skip
"""How the names of the numbers begin that a run measures on its final encoder."""
MINUTES, SCORING = 0.2, "Scoring the encoders"
"""Expected time of a job, and the title of their progress bar."""


def settings_of(trial: Trial) -> dict[str, Any]:
    """Return the complete settings of a training trial, or of a function that trains with ``changes``."""
    own: dict[str, Any] | None = trial.spec.get("settings")
    return own or resolve(trial.arguments["changes"]).model_dump(mode="json")


def before_training(spec: Mapping[str, Any]) -> str:
    """Return a text that is the same for training trials which start from the same encoder, seeds apart."""
    seen = {name: spec["settings"][name] for name in BEFORE_TRAINING}
    return canonical([spec.get("images"), seen | {"evaluation": {**seen["evaluation"], "every": None}}])


def jobs_of(job: Job, record: Record, store: TrialStore) -> dict[str, Job]:
    """Return the jobs that a finished training needs for a table, by the prefix of their numbers."""
    run, own = store.run_of(record), settings_of(job.trial)
    if run is None or not RunFolder(run).summary.is_file() or own["encoder"]["last_layer"] != "solved":
        return {}

    def scoring(encoder: str, of: str) -> Job:
        settings = job.trial.arguments.get("changes", job.trial.arguments)
        arguments = {"run": str(run.absolute()), "settings": settings, "encoder": encoder}
        trial = Trial("exact", arguments, score, files={"run": of, "settings": of}, code=job.trial.code)
        return Job(trial, f"{job.name}, scores of the {encoder} encoder", MINUTES)

    jobs = {} if record.result.numbers.get("diverged") else {"": scoring("trained", record.name)}
    if f"{UNTRAINED}.quality" in record.result.numbers and own["evaluation"]["calibrated"]:
        shared = f"{own['seed']} {before_training(record.spec)}"  # all methods of a seed start alike
        jobs[f"{UNTRAINED}."] = scoring(UNTRAINED, hashlib.sha256(shared.encode()).hexdigest())
    return jobs


def with_scores(job: Job, record: Record, store: TrialStore) -> Record:
    """Return a finished training whose numbers all describe the encoder after the last step.

    The numbers with a solved last layer begin with `SOLVED`, and those before the training with one of the
    `BASELINES`. The others are missing until the `jobs_of` the training have run.
    """
    own, numbers = settings_of(job.trial), record.result.numbers
    # a run exports its starting weights if they are better, and then has their accuracies at the top
    trained = {name.removeprefix("trained."): x for name, x in numbers.items() if name.startswith("trained.")}
    numbers = {name: x for name, x in numbers.items() if not name.startswith("trained.")} | trained
    is_calibrated = own["evaluation"]["calibrated"]
    if own["encoder"]["last_layer"] == "solved":
        numbers = {_as_solved(name, is_calibrated): value for name, value in numbers.items()}
    first, *_, last = 2 * (record.result.series.get("knn") or [None])
    before = START if own["encoder"]["weights"] else UNTRAINED
    if last is not None:
        numbers["validation_knn"] = last
    is_first_step = before == START or is_calibrated or own["encoder"]["first_layer"] == "random"
    if first is not None and is_first_step and any(name.startswith(f"{before}.") for name in numbers):
        numbers[f"{before}.validation_knn"] = first
    for prefix, scoring in jobs_of(job, record, store).items():
        if scored := store.get(scoring.trial):
            numbers |= {prefix + name: value for name, value in scored.result.numbers.items()}
    return replace(record, result=replace(record.result, numbers=numbers))


def _as_solved(name: str, is_calibrated: bool) -> str:
    """Return the name of a number of a run that has solved its last layer. A collapse is the training's."""
    if name.startswith(f"{UNTRAINED}.") and is_calibrated:
        return name.replace(".", f".{SOLVED}", 1)
    is_solved = name.startswith(OF_ENCODER) and not name.endswith((".collapsed", ".healthy"))
    return SOLVED + name if is_solved else name


def score(run: str, settings: Mapping[str, Any], encoder: Literal["trained", "untrained"]) -> Result:
    """Measure the encoder of a kept run after its last step, or before its first, as the run itself does."""
    from stopgrad.diagnostics import effective_rank
    from stopgrad.evaluation.measures import materialise, view_quality
    from stopgrad.evaluation.probes import NOT_FEW, Probed, figures_of
    from stopgrad.lab.ledger.trials import as_begun
    from stopgrad.runs.as_trained import as_trained
    from stopgrad.runs.images import as_it_began
    from stopgrad.runs.processes import launch
    from stopgrad.runs.seen_labels import to_inherit
    from stopgrad.starting_weights import saved_start
    from stopgrad.stored.checkpoint import load_checkpoint, restore_weights
    from stopgrad.training.pretrain import complete
    from stopgrad.training.session import Session

    folder = RunFolder(Path(run))
    own = complete(as_begun(resolve(settings), folder.path))
    own = own.but(data=as_it_began(folder, own.data))
    start = saved_start(folder.start) if own.has_start else None
    session = Session.open(own, launch(own), start, to_inherit(folder, {}))
    dataset, embedder = session.dataset, session.embedder
    if encoder == UNTRAINED:
        network = session.calibrate(session.learner).encoder
    else:
        weights = load_checkpoint(folder.checkpoint)["learner"].items()
        last = {name.removeprefix("encoder."): w for name, w in weights if name.startswith("encoder.")}
        restore_weights(session.learner.encoder, last, folder.checkpoint)
        if (unsolved := as_trained(session.learner.encoder, folder)) is None:
            return Result({})
        network = unsolved.to(embedder.device)
    shown = materialise(dataset.without_labels(dataset.test), own.evaluation.images, embedder.size)
    numbers: dict[str, float | None] = {
        "quality": float(view_quality(network, embedder, shown, session.views).mean()),
        "h.effective_rank": float(effective_rank(embedder.outputs(network, shown))),
    }
    if dataset.probe.labels is not None and dataset.test.labels is not None:
        vectors = [embedder.outputs(network, part) for part in (dataset.probe, dataset.val, dataset.test)]
        probed = Probed.of(vectors, dataset, own.evaluation, embedder.device)
        numbers |= figures_of([probed], dataset, own.evaluation, embedder.device)[0]
        numbers |= NOT_FEW if session.seen_labels else {}
    return Result({name: value for name, value in numbers.items() if value is not None})
