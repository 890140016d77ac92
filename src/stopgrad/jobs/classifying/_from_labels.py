"""Fit a classifier or a regression to labels, and save it in the run."""

from contextlib import suppress
from pathlib import Path

from stopgrad._utils.shell import quote
from stopgrad.data.settings import NONE
from stopgrad.errors import UsageError
from stopgrad.jobs import earlier
from stopgrad.jobs.cascade import UNSURE, Cascading, may_cascade
from stopgrad.jobs.classifying._batches import check_batches
from stopgrad.jobs.classifying._from_saved import from_saved
from stopgrad.jobs.classifying._outcome import Outcome
from stopgrad.jobs.classifying._outputs import Outputs
from stopgrad.jobs.classifying._own_tables import labels_name
from stopgrad.jobs.classifying._shift import report_unchecked
from stopgrad.jobs.classifying._side_by_side import examples_of
from stopgrad.jobs.fitting import Answers, fitted
from stopgrad.jobs.images import Collection, Source
from stopgrad.jobs.inputs import Inputs
from stopgrad.jobs.model_files import FILE, Saved, save_model
from stopgrad.jobs.purpose import Purpose
from stopgrad.labels.objects.arrays import is_in_memory
from stopgrad.labels.record.known import Known


def from_labels(inputs: Inputs, outputs: Outputs, classifier: str | Path | None) -> Outcome:
    """Fit a new model. Images without any label get the run's saved one."""
    source, record = Source.labelled(inputs)
    run, data, labels = inputs.run, source.inputs.data, source.inputs.labels
    added_to = earlier.resume(source, record, classifier)
    known, file = record.read(), source.loaded.folder.path / FILE
    notes = list(known.notes)
    if not known.labels.classes:
        if classifier or is_in_memory(labels) or labels not in (None, NONE) or not file.exists():
            raise _no_labels(source, notes)
        outcome = from_saved(file, source.inputs, outputs, source)
        outcome.notes += notes
        return outcome
    for table in record.tables:
        outputs.spare(table)
    check_batches(source, data, known)
    purpose = Purpose.of(source, known)
    outputs.check_maps(source)
    collection, answers = _fitted(source, known, notes)
    if added_to is not None:
        report_unchecked(added_to, collection, answers)
    if classifier is not None or earlier.began_with_one(source, record):  # the run's classifier stays
        file = file.with_stem(file.stem + source.suffix)
    elif labels is None and not source.own and file.exists():  # its subfolders may be plates or days
        notes.append(
            f"this folder has its own labels; to apply the run's, add --classifier {quote(str(run))}"
        )
        file = file.with_stem(file.stem + source.suffix)
    return Outcome(
        collection, answers, purpose, file, notes, known.take(collection.rows), labels_name(record)
    )


def _fitted(source: Source, known: Known, notes: list[str]) -> tuple[Collection, Answers]:
    if may_cascade(source, known):
        if (cascaded := Cascading(source).fitted(known)) is not None:
            return cascaded
        notes.append(UNSURE)
    collection = source.embedded()
    return collection, fitted(collection, known.take(collection.rows))


def _no_labels(source: Source, notes: list[str]) -> UsageError:
    why = f" ({'; '.join(notes)})" if notes else ""
    return UsageError(
        f"classify: no image of {source.settings.name} has a label{why}; sort some into subfolders of two or "
        f"more classes, add --labels FILE, or run: stopgrad label {quote(str(source.run))}"
    )


def keep(outcome: Outcome) -> None:
    """Save the new model. A note names the copy of the earlier one, unless that only had fewer labels."""
    model, purpose = outcome.answers.model, outcome.purpose
    source, labels = outcome.collection.source, outcome.answers.columns["label"]
    examples = examples_of(source.images.part, outcome.collection.rows, labels if model.classes else None)
    outcome.replaced = save_model(
        model, purpose, outcome.file, source.loaded, outcome.answers.gate, source.inputs.exact, examples
    )
    if outcome.replaced is None:
        return
    about = ""
    with suppress(UsageError):
        old = Saved.read(outcome.replaced)
        if set(old.model.classes) <= set(model.classes) and purpose.extends(old.purpose):
            return
        about = f" for '{old.purpose.question}'" if old.purpose.question else ""
    outcome.notes.append(
        f"the earlier classifier{about} is kept as --classifier {quote(str(outcome.replaced))}"
    )
