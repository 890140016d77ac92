"""`stopgrad classify`: a class, or a measurement, for every image."""

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from stopgrad.collection.class_maps import draw_scenes
from stopgrad.collection.fitting import DOUBTFUL, UNFAMILIAR, Answers, applied, fitted, group_notes
from stopgrad.collection.images import Collection, Source, data_changes
from stopgrad.collection.map_folder import MapFolder
from stopgrad.collection.model_files import FILE, Saved, export_onnx, save_model
from stopgrad.collection.purpose import Purpose
from stopgrad.collection.tables import check_result, write_result
from stopgrad.data.sources.settings import NONE
from stopgrad.data.sources.storage import Place, check_writable, place_of, resolved
from stopgrad.errors import UsageError, local_input, local_output, require
from stopgrad.jobs import Data
from stopgrad.jobs.arguments import job
from stopgrad.progress import display, phase
from stopgrad.record.in_memory import LabelsLike, is_in_memory
from stopgrad.record.known import Known
from stopgrad.shell import quote


@dataclass
class Outcome:
    """The answers for a collection, and the ``file`` of their model. A new model has ``known`` labels."""

    collection: Collection
    answers: Answers
    purpose: Purpose
    file: Path
    notes: list[str]
    known: Known | None = None
    replaced: Path | None = None


@job()
def classify(
    run: str | Path, out: str | Path, data: Data = None, *, labels: LabelsLike = None,
    classifier: str | Path | None = None, onnx: str | Path | None = None, device: str = "auto",
    quiet: bool = False, tile: int | None = None,
) -> dict[str, Any]:  # fmt: skip
    """Write a table with a class for every image, from however few labels. Measurements get a regression.

    The classifier is saved in the run, and is applied to later folders that have no labels.

    Args:
        run: a run folder.
        out: the table to write, .csv or .parquet. It may be in a bucket.
        data: a folder; by default the run's images.
        labels: a table's path, a DataFrame, a mapping from ids to labels, or an array with a label or None
            for each image. By default they come from subfolders, and from `stopgrad label`.
        classifier: a saved classifier to apply, or the run that holds it. Subfolders are then no labels.
        onnx: a file for the encoder and the classifier together.
        device: "auto", "cpu", "cuda" or "mps".
        quiet: whether to hide the progress.
        tile: cut the images into tiles of this size, or not at all with 0; by default as for the saved
            classifier, or as the run did.

    Returns:
        The ``classes`` with their shares, the ``accuracy`` on the random sample (None with too few labels),
        a ``verdict`` in words, and the numbers of ``unfamiliar`` images and ``doubtful`` labels. With
        tiles, ``maps`` is the folder that has a picture of each scene's classes. ``question`` is the heading
        of the labels, and ``replaced`` the copy of an earlier classifier.

    Raises:
        UsageError: for bad input, such as labels of one class only, or the classifier of another encoder.
    """
    _check(path := place_of(out), labels, classifier, onnx)
    changes = data_changes(data, tile=tile)
    with display(not quiet):
        if classifier is None:
            outcome = _from_labels(run, changes, changes.pop("labels", labels), device, path)
        else:
            outcome = _from_saved(Path(classifier), run, changes, device, path)
        collection, answers = outcome.collection, outcome.answers
        if answers.is_new:
            _keep(outcome)
        outcome.notes += write_result(path, {"id": collection.ids, **collection.positions, **answers.columns})
        maps = _draw_maps(outcome, MapFolder(path))
        if onnx is not None:
            with phase("Exporting"):
                export_onnx(answers.model, collection, Path(onnx))
    about, flags = collection.described(), Counter(answers.columns["flag"])
    return {
        **about,
        "out": str(path),
        "classifier": str(outcome.file),
        "question": outcome.purpose.question or None,
        "replaced": outcome.replaced and str(outcome.replaced),
        "onnx": onnx and str(onnx),
        "maps": maps,
        "fitted": answers.is_new,
        "labels": sum(label is not None for label in answers.columns["label"]),
        **dict.fromkeys(("classes", "accuracy", "cross_validated", "error")),
        **answers.figures,
        "unfamiliar": flags[UNFAMILIAR],
        "doubtful": flags[DOUBTFUL],
        "notes": list(dict.fromkeys([*about["notes"], *outcome.notes])),
    }


def _check(out: Place, labels: LabelsLike, classifier: object, onnx: str | Path | None) -> None:
    local_input(classifier)
    local_output(onnx, "--onnx")
    check_result(out)
    if labels is not None and classifier is not None:
        raise UsageError("--labels makes a new classifier, and --classifier applies an old one; remove one")
    if isinstance(labels, str | Path) and resolved(out) == resolved(place_of(labels)):
        raise UsageError(f"--out {out}: this is your table of labels; choose another name")
    if onnx is not None:
        require("onnx", "onnx")
        if Path(onnx).suffix.lower() != ".onnx" or Path(onnx).is_dir():
            raise UsageError(f"--onnx {onnx}: choose the name of a file that ends in .onnx")
        check_writable(Path(onnx))


def _from_labels(
    run: str | Path, data: dict[str, Any], labels: LabelsLike, device: str, out: Place
) -> Outcome:
    """Fit a new model. Images without any label get the run's saved one."""
    source, record = Source.labelled(run, data, labels, device)
    known, file = record.read(), source.loaded.folder.path / FILE
    notes = list(known.notes)
    if not known.labels.classes:
        if is_in_memory(labels) or labels not in (None, NONE) or not file.exists():
            raise _no_labels(source, notes)
        outcome = _from_saved(file, run, data, device, out, source)
        outcome.notes += notes
        return outcome
    if any(resolved(out) == resolved(table) for table in record.tables):
        raise UsageError(f"--out {out}: this is your table of labels; choose another name")
    purpose = Purpose.of(source, known)
    collection = _embedded(source, out)
    known = known.take(collection.rows)
    if labels is None and not source.own and file.exists():  # its subfolders may be plates or days
        notes.append(
            f"this folder has its own labels; to apply the run's, add --classifier {quote(str(run))}"
        )
        file = file.with_stem(file.stem + source.suffix)
    return Outcome(collection, fitted(collection, known), purpose, file, notes, known)


def _from_saved(
    file: Path, run: str | Path, data: dict[str, Any], device: str, out: Place,
    source: Source | None = None,
) -> Outcome:  # fmt: skip
    """Apply a model to images that are read as its own were. A ``source`` is used if it is cut like these."""
    file, notes = file / FILE if file.is_dir() else file, list[str]()
    saved = Saved.read(file)
    purpose, data = saved.purpose, saved.purpose.cut(data, notes)
    if source is None or any(
        getattr(source.settings, key) != value for key, value in purpose.cutting.items()
    ):
        source = Source.unlabelled(run, data, device)
    saved.check_encoder(file, source.loaded)
    if bands := purpose.bands(source, "bands" in data, notes):
        source = Source.unlabelled(run, {**data, "bands": bands}, device)
    if not saved.model.classes and purpose.question:
        notes.append(f"the column 'value' predicts '{purpose.question}'")
    collection = _embedded(source, out)
    return Outcome(collection, applied(saved.model, collection), purpose, file, notes)


def _embedded(source: Source, out: Place) -> Collection:
    if source.settings.tile:
        MapFolder(out).check()
    return source.embedded()


def _no_labels(source: Source, notes: list[str]) -> UsageError:
    why = f" ({'; '.join(notes)})" if notes else ""
    return UsageError(
        f"classify: no image of {source.settings.name} has a label{why}; sort some into subfolders of two or "
        f"more classes, add --labels FILE, or run: stopgrad label {quote(str(source.run))}"
    )


def _keep(outcome: Outcome) -> None:
    """Save the new model. A note names the copy of the earlier one, unless that only had fewer labels."""
    model, purpose = outcome.answers.model, outcome.purpose
    outcome.replaced = save_model(model, purpose, outcome.file, outcome.collection.source.loaded)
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


def _draw_maps(outcome: Outcome, map_folder: MapFolder) -> str | None:
    """Draw the classes of each scene, and return the folder of these pictures."""
    answers = outcome.answers
    classes = answers.model.classes
    pictures = draw_scenes(outcome.collection, answers.columns["class" if classes else "value"], classes)
    maps = map_folder.replace(pictures)
    outcome.notes += map_folder.notes
    if outcome.known is not None:
        outcome.notes += group_notes(outcome.known, answers, has_scenes=bool(maps))
    return maps
