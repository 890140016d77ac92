"""Fit a classifier or a regression to labels, and save it in the run."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import numpy as np

from stopgrad._utils.shell import quote
from stopgrad.data.decoding.decode import UnreadableImage
from stopgrad.data.files.identity import image_stamp
from stopgrad.data.settings import NONE
from stopgrad.data.usual_names import some
from stopgrad.errors import UsageError
from stopgrad.jobs import earlier
from stopgrad.jobs.classifying._batches import check_batches
from stopgrad.jobs.classifying._classification import Classification
from stopgrad.jobs.classifying._from_saved import from_saved
from stopgrad.jobs.classifying._outputs import OutputFiles
from stopgrad.jobs.classifying._own_tables import labels_name
from stopgrad.jobs.classifying._read_only import unless_read_only
from stopgrad.jobs.classifying._shift import report_unchecked
from stopgrad.jobs.classifying._side_by_side import examples_of
from stopgrad.jobs.images import ImageSource
from stopgrad.jobs.inference import inference_for
from stopgrad.jobs.inputs import Inputs
from stopgrad.jobs.model_files import FILE, SavedModel, encoder_digest
from stopgrad.jobs.model_metadata import ModelMetadata, table_digest
from stopgrad.labels.objects.arrays import is_in_memory
from stopgrad.labels.record.known import KnownLabels


def from_labels(inputs: Inputs, outputs: OutputFiles, classifier: str | Path | None) -> Classification:
    """Fit a new model. Images without any label get the run's saved one."""
    source, record = ImageSource.labelled(inputs)
    run, data, labels = inputs.run, source.inputs.data, source.inputs.labels
    added_to = earlier.resume(source, record, classifier)
    known, file = record.read(), source.loaded.folder.path / FILE
    notes, stamps = list(known.notes), _stamps_of_labelled(source, known)
    if not known.labels.classes:
        if classifier or is_in_memory(labels) or labels not in (None, NONE) or not file.exists():
            raise _no_labels(source, notes)
        result = from_saved(file, source.inputs, outputs, source)
        result.notes += notes
        return result
    for table in record.tables:
        outputs.spare(table)
    check_batches(source, data, known)
    metadata = ModelMetadata.of(source, known)
    outputs.check_for(source)
    inference = inference_for(source)
    embedded, predictions = inference.fit(replace(known, audit=record.audit()))
    notes += inference.notes
    if changed := [
        name for name, now in _stamps_of_labelled(source, known).items() if now != stamps.get(name)
    ]:
        raise UsageError(
            f"classify: labelled images were changed while it ran ({some(changed)}), and may no longer fit "
            "their labels; nothing was written, so run it again"
        )
    if labels is not None and classifier in (None, NONE):
        record.remember_given()
        metadata = replace(metadata, run_table=table_digest(source))
    if added_to is not None:
        report_unchecked(added_to, inference, embedded, predictions)
    if classifier is not None or earlier.began_with_one(source, record):  # the run's classifier stays
        file = file.with_stem(file.stem + source.suffix)
    elif labels is None and not source.own and file.exists():  # its subfolders may be plates or days
        notes.append(
            f"this folder has its own labels; to apply the run's, add --classifier {quote(str(run))}"
        )
        file = file.with_stem(file.stem + source.suffix)
    return Classification(
        embedded, predictions, metadata, file, notes, known.take(embedded.rows), labels_name(record)
    )


def _stamps_of_labelled(source: ImageSource, known: KnownLabels) -> dict[str, bytes]:
    """Return the stamp of each labelled image, which changes with its file."""
    part, stamps = source.images.part, {}
    for row in np.flatnonzero(known.labels.known).tolist() if part.images is None else ():
        with suppress(UnreadableImage):
            stamps[part.name(row)] = image_stamp(part, row)
    return stamps


def _no_labels(source: ImageSource, notes: list[str]) -> UsageError:
    why = f" ({'; '.join(notes)})" if notes else ""
    return UsageError(
        f"classify: no image of {source.settings.name} has a label{why}; sort some into subfolders of two or "
        f"more classes, add --labels FILE, or run: stopgrad label {quote(str(source.run))}"
    )


def keep(result: Classification) -> None:
    """Save the new model. A note names the copy of the earlier one, unless that only had fewer labels."""
    model, metadata = result.predictions.model, result.metadata
    source, labels = result.embedded.source, result.predictions.columns["label"]
    examples = examples_of(source.images.part, result.embedded.rows, labels if model.classes else None)
    encoder, gate = encoder_digest(source.loaded), result.predictions.gate
    file, result.file = result.file, None
    assert file is not None
    with unless_read_only("the classifier", result.notes):
        result.replaced = SavedModel(model, metadata, encoder, gate, source.inputs.exact, examples).write(
            file
        )
        result.file = file
    if result.replaced is None:
        return
    about = ""
    with suppress(UsageError):
        old = SavedModel.read(result.replaced)
        if set(old.model.classes) <= set(model.classes) and metadata.extends(old.metadata):
            return
        about = f" for '{old.metadata.question}'" if old.metadata.question else ""
    result.notes.append(
        f"the earlier classifier{about} is kept as --classifier {quote(str(result.replaced))}"
    )
