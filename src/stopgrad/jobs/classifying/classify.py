"""`stopgrad classify`: a class, or a measurement, for every image."""

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from torch import nn

from stopgrad._utils.progress import display, phase
from stopgrad._utils.shell import quote
from stopgrad.classifiers.trust import is_untested, untested_note
from stopgrad.data.sources.settings import NONE
from stopgrad.data.sources.storage import Place, check_writable, place_of, resolved
from stopgrad.errors import UsageError, local_input, local_output, require
from stopgrad.jobs.classifying import _earlier as earlier
from stopgrad.jobs.classifying._batches import check_batches, compare_batches
from stopgrad.jobs.classifying._geo_files import check_layers, write_layers
from stopgrad.jobs.classifying._own_tables import CLASSES, OwnTables, labels_name
from stopgrad.jobs.classifying._shift import (
    Comparison,
    NewImages,
    compare,
    next_commands,
    report_shift,
    report_unchecked,
)
from stopgrad.jobs.classifying._side_by_side import examples_of
from stopgrad.jobs.classifying.cascade import Cascading, is_large, may_cascade
from stopgrad.jobs.classifying.class_maps import draw_scenes
from stopgrad.jobs.classifying.classified import Classified
from stopgrad.jobs.classifying.counts import count_columns
from stopgrad.jobs.classifying.fitting import (
    CHEAP,
    DECIDED_BY,
    DOUBTFUL,
    FIGURES,
    FULL,
    LABEL,
    UNFAMILIAR,
    Answers,
    applied,
    figure_notes,
    fitted,
)
from stopgrad.jobs.classifying.map_folder import LAYERS, TABLES, MapFolder
from stopgrad.jobs.classifying.model_files import FILE, Saved, export_onnx, save_model
from stopgrad.jobs.classifying.purpose import Purpose
from stopgrad.jobs.images import Collection, Source
from stopgrad.jobs.inputs import Data, Inputs, data_changes, job
from stopgrad.jobs.tables import check_result, write_result
from stopgrad.labels.in_memory import LabelsLike, is_in_memory
from stopgrad.labels.known import Known
from stopgrad.stored.run import RunFolder

OUT, COUNTS = "--out", "--counts"
UNSURE = "the cheap encoder is unsure of nearly all these images, so all passed the full one"
Outputs = dict[str, Place]
"""The tables to write, by their flags."""


@dataclass
class Outcome:
    """The answers for a collection, and the ``file`` of their model. A new model has ``known`` labels."""

    collection: Collection
    answers: Answers
    purpose: Purpose
    file: Path
    notes: list[str]
    known: Known | None = None
    labels_name: str = ""
    replaced: Path | None = None
    is_lowered: bool = False
    """Whether a shift has cost the table confidence, or its intervals."""


@job()
def classify(
    run: str | Path, out: str | Path | None = None, data: Data = None, *, labels: LabelsLike = None,
    classifier: str | Path | None = None, onnx: str | Path | None = None, device: str = "auto",
    quiet: bool = False, tile: int | None = None, counts: str | Path | None = None,
    model: nn.Module | None = None, exact: bool = False, batch: str | int | None = None, align: bool = False,
) -> Classified:  # fmt: skip
    """Give every image a class, from however few labels. Measurements get a regression.

    The classifier is saved in the run, and is applied to later folders that have no labels.

    Args:
        run: a run folder.
        out: a file for the table, .csv or .parquet. Tiles can also be written as a map, .tif or
            .geojson. It may be in a bucket.
        data: a folder, or images in Python; by default the run's images.
        labels: a table's path, a DataFrame, a mapping from ids to labels, or an array with a label or None
            for each image. By default they come from subfolders, and from `stopgrad label`.
        classifier: a saved classifier to apply, or the run that holds it. Subfolders are then no labels.
            With ``labels``, these add to it; with "none" they stand alone, however their table began.
        onnx: a file for the encoder and the classifier together.
        device: "auto", "cpu", "cuda" or "mps".
        quiet: whether to hide the progress.
        model: the module of a run that has trained your own, see `load_encoder`.
        tile: cut the images into tiles of this size, or not at all with 0; by default as for the saved
            classifier, or as the run did.
        counts: a .csv or .parquet file for the size of each class in each subfolder, scene and group.
        exact: pass every image through the full encoder. By default, a cheap one decides the clear cases of
            a large folder.
        batch: the column, or the level of subfolders from 1 on, that names labs or plates to compare.
        align: adjust the saved classifier to shifted images, and save the result beside it. This assumes that
            all classes occur, in roughly the old shares. No labels are read.

    Returns:
        The figures, such as ``accuracy`` and ``classes``, and the ``table`` with a row for each image.

    Raises:
        UsageError: for bad input, such as labels of one class only, or the classifier of another encoder.

    Examples:
        >>> result = sg.classify("runs/first", labels="labels.csv")  # doctest: +SKIP
        >>> result.table.sort_values("confidence").head()  # doctest: +SKIP
    """
    outputs = {flag: place_of(file) for flag, file in ((OUT, out), (COUNTS, counts)) if file is not None}
    with display(not quiet):
        changes = data_changes(data, tile=tile, batch=batch)
        inputs = Inputs.open(run, changes, labels, device, model=model, exact=exact)
    if align and inputs.with_labels_apart().labels is not None:
        raise UsageError("--align adjusts a saved classifier, and --labels makes a new one; remove one")
    if align and str(classifier) == NONE:
        raise UsageError("--align adjusts a saved classifier, and --classifier none uses none; remove one")
    if align and classifier is None:
        classifier = RunFolder.existing(Path(run)).path
    _check(outputs, labels, classifier, onnx)
    with display(not quiet):
        if classifier is None or labels is not None or str(classifier) == NONE:
            outcome = _from_labels(inputs, outputs, classifier)
        else:
            outcome = _from_saved(Path(classifier), inputs, outputs, align=align)
        collection, answers = outcome.collection, outcome.answers
        compare_batches(collection, answers, outcome.known, outcome.notes)
        if answers.is_new:
            _keep(outcome)
        table = {"id": collection.ids, **collection.positions, **answers.columns}
        if outcome.known is not None and any(groups := outcome.known.group_column()):
            table["group"] = [name or None for name in groups]  # in case the table is given back as labels
        maps = _write(outcome, table, outputs)
        if outcome.known is not None:
            outcome.notes += figure_notes(
                outcome.known, answers, has_scenes=bool(collection.source.settings.tile)
            )
        if onnx is not None:
            with phase("Exporting"):
                export_onnx(answers.model, collection, Path(onnx))
            if outcome.is_lowered:
                outcome.notes.append("the ONNX file sees no shift, so it is more confident than the table")
            if DECIDED_BY in table:
                outcome.notes.append(
                    "the ONNX file always uses the full encoder, so a few classes may differ"
                )
    about, flags = collection.described(), Counter(answers.columns["flag"])
    entries = {
        **about,
        "out": str(outputs[OUT]) if OUT in outputs else None,
        "classifier": str(outcome.file),
        "question": outcome.purpose.question or None,
        "replaced": outcome.replaced and str(outcome.replaced),
        "onnx": onnx and str(onnx),
        "maps": maps,
        "fitted": answers.is_new,
        "labels": sum(label is not None for label in answers.columns["label"]),
        **dict.fromkeys(FIGURES),
        "shifted": None,
        "shift": None,
        "aligned": False,
        "confusions": [],
        "counts": {},
        **answers.figures,
        DECIDED_BY: _deciders(table),
        "unfamiliar": flags[UNFAMILIAR],
        "doubtful": flags[DOUBTFUL],
        "notes": list(dict.fromkeys([*about["notes"], *outcome.notes])),
    }
    return Classified(entries, table)


def _deciders(table: dict[str, list[Any]]) -> dict[str, int] | None:
    if DECIDED_BY not in table:
        return None
    return {decider: table[DECIDED_BY].count(decider) for decider in (CHEAP, FULL, LABEL)}


def _check(outputs: Outputs, labels: LabelsLike, classifier: object, onnx: str | Path | None) -> None:
    local_input(classifier)
    local_output(onnx, "--onnx")
    for flag, place in outputs.items():
        check_result(place, (*TABLES, *LAYERS) if flag == OUT else TABLES, flag=flag)
    if len({resolved(place) for place in outputs.values()}) < len(outputs):
        raise UsageError("--counts and --out name the same file; choose another name")
    if isinstance(labels, str | Path):
        _spare(place_of(labels), outputs)
    if onnx is not None:
        require("onnx", "onnx")
        if Path(onnx).suffix.lower() != ".onnx" or Path(onnx).is_dir():
            raise UsageError(f"--onnx {onnx}: choose the name of a file that ends in .onnx")
        check_writable(Path(onnx))


def _spare(labels: Place, outputs: Outputs) -> None:
    for flag, place in outputs.items():
        if resolved(labels) in (resolved(place), resolved(MapFolder(place).place)):
            raise UsageError(f"{flag} {place}: this is your table of labels; choose another name")


def _from_labels(inputs: Inputs, outputs: Outputs, classifier: str | Path | None) -> Outcome:
    """Fit a new model. Images without any label get the run's saved one."""
    source, record = Source.labelled(inputs)
    run, data, labels = inputs.run, source.inputs.data, source.inputs.labels
    added_to = earlier.resume(source, record, classifier)
    known, file = record.read(), source.loaded.folder.path / FILE
    notes = list(known.notes)
    if not known.labels.classes:
        if classifier or is_in_memory(labels) or labels not in (None, NONE) or not file.exists():
            raise _no_labels(source, notes)
        outcome = _from_saved(file, source.inputs, outputs, source)
        outcome.notes += notes
        return outcome
    for table in record.tables:
        _spare(table, outputs)
    check_batches(source, data, known)
    purpose = Purpose.of(source, known)
    _check_maps(source, outputs)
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


def _from_saved(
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
    _check_maps(source, outputs)
    wants_gate = not saved.exact and bool(saved.model.classes) and is_large(source)
    images = NewImages(source, in_cascade=not inputs.exact and (saved.gate is not None or wants_gate))
    found = compare(saved, file, images, align)
    collection, answers = _applied(found, images, notes)
    before = dict(answers.columns)
    report_shift(found, collection, answers, next_commands(found, source, data, outputs.get(OUT)))
    return Outcome(
        collection, answers, found.saved.purpose, found.file, notes, is_lowered=answers.columns != before
    )


def _applied(found: Comparison, images: NewImages, notes: list[str]) -> tuple[Collection, Answers]:
    model = found.saved.model
    gate = None if found.shift.shifted else found.saved.gate  # its limits hold only for the old images
    if images.in_cascade and (gate is not None or is_large(images.source)):
        if (cascaded := Cascading(images.source).applied(model, gate)) is not None:
            return cascaded
        notes.append(UNSURE)
    return images.collection, applied(model, images.collection)


def _check_maps(source: Source, outputs: Outputs) -> None:
    if OUT in outputs and outputs[OUT].suffix.lower() in LAYERS:
        check_layers(outputs[OUT], source.images.part)
    if source.settings.tile and OUT in outputs:
        MapFolder(outputs[OUT]).check()


def _no_labels(source: Source, notes: list[str]) -> UsageError:
    why = f" ({'; '.join(notes)})" if notes else ""
    return UsageError(
        f"classify: no image of {source.settings.name} has a label{why}; sort some into subfolders of two or "
        f"more classes, add --labels FILE, or run: stopgrad label {quote(str(source.run))}"
    )


def _keep(outcome: Outcome) -> None:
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


def _write(outcome: Outcome, table: dict[str, list[Any]], outputs: Outputs) -> str | None:
    """Write the files that were asked for, and return the folder of the maps.

    If each scene gets a file of its own, their folder takes the place of ``outputs[OUT]``.
    """
    if COUNTS in outputs and "class" in table:
        columns = count_columns(outcome.answers.figures["counts"], table["class"])
        outcome.notes += write_result(outputs[COUNTS], columns)
    elif COUNTS in outputs:
        outcome.notes.append(f"{outputs[COUNTS]} was not written: measurements have no classes to count")
    if OUT not in outputs:
        return None
    if (out := outputs[OUT]).suffix.lower() in LAYERS:
        with phase("Writing the map", kept=False):
            outputs[OUT], notes = write_layers(
                out, outcome.collection.part, table, outcome.answers.model.classes
            )
    else:
        notes = write_result(out, table)
        if isinstance(out, Path) and out.match(f"{CLASSES.stem}*{CLASSES.suffix}"):
            OwnTables.of(outcome.collection.source, outcome.labels_name).remember(out)
    outcome.notes += notes
    return _draw_maps(outcome, MapFolder(out))


def _draw_maps(outcome: Outcome, map_folder: MapFolder) -> str | None:
    """Draw the classes of each scene, and return the folder of these pictures."""
    answers = outcome.answers
    classes = answers.model.classes
    pictures = draw_scenes(outcome.collection, answers.columns["class" if classes else "value"], classes)
    maps = map_folder.replace(pictures)
    outcome.notes += map_folder.notes
    return maps
