"""Apply a saved classifier or regression to other images."""

from pathlib import Path

from stopgrad.classifiers.trust import is_untested, untested_note
from stopgrad.jobs.cascade import UNSURE, Cascading
from stopgrad.jobs.classifying._batches import check_batches
from stopgrad.jobs.classifying._outcome import Outcome
from stopgrad.jobs.classifying._outputs import Outputs
from stopgrad.jobs.classifying._shift import Comparison, NewImages, compare, next_commands, report_shift
from stopgrad.jobs.fitting import Answers, applied
from stopgrad.jobs.images import Collection, Source
from stopgrad.jobs.inputs import Inputs
from stopgrad.jobs.model_files import FILE, Saved


def from_saved(
    file: Path, inputs: Inputs, outputs: Outputs, source: Source | None = None, align: bool = False
) -> Outcome:
    """Apply a model to images that are read as its own were. A ``source`` is used if it is cut like these."""
    file, notes = file / FILE if file.is_dir() else file, list[str]()
    saved = Saved.read(file)
    purpose, data = saved.purpose, saved.purpose.cut(inputs.data, notes)
    if source is None or any(
        getattr(source.settings, key) != value for key, value in purpose.cutting.items()
    ):
        source = Source.unlabelled(inputs.with_data(data))
    saved.check_encoder(file, source.loaded)
    check_batches(source, data)
    if bands := purpose.bands(source, "bands" in data, notes):
        source = Source.unlabelled(inputs.with_data({**data, "bands": bands}))
    if not saved.model.classes and purpose.question:
        notes.append(f"the column 'value' predicts '{purpose.question}'")
    if is_untested(saved.model):
        notes.append(untested_note(saved.model))
    outputs.check_maps(source)
    wants_gate = not saved.exact and bool(saved.model.classes) and source.may_be_cheap
    images = NewImages(source, in_cascade=not inputs.exact and (saved.gate is not None or wants_gate))
    found = compare(saved, file, images, align)
    collection, answers = _applied(found, images, notes)
    before = dict(answers.columns)
    report_shift(found, collection, answers, next_commands(found, source, data, outputs.out))
    return Outcome(
        collection, answers, found.saved.purpose, found.file, notes, is_lowered=answers.columns != before
    )


def _applied(found: Comparison, images: NewImages, notes: list[str]) -> tuple[Collection, Answers]:
    model = found.saved.model
    gate = None if found.shift.shifted else found.saved.gate  # its limits hold only for the old images
    if images.in_cascade and (gate is not None or images.source.may_be_cheap):
        if (cascaded := Cascading(images.source).applied(model, gate)) is not None:
            return cascaded
        notes.append(UNSURE)
    return images.collection, applied(model, images.collection)
