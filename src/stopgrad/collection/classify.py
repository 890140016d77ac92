"""`stopgrad classify`: a class, or a measurement, for every image."""

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from stopgrad.answers import trust
from stopgrad.answers.classifier import fit_classes
from stopgrad.answers.labels import GIVEN, Labels
from stopgrad.answers.model import Model
from stopgrad.answers.regression import fit_values
from stopgrad.collection.class_maps import draw_scenes
from stopgrad.collection.images import Collection, Source
from stopgrad.collection.label_file import columns_of, record_of
from stopgrad.collection.labelling import Labelling
from stopgrad.collection.map_folder import MapFolder
from stopgrad.collection.model_files import FILE, export_onnx, load_model, save_model
from stopgrad.collection.tables import check_result, write_result
from stopgrad.data.sources.labels.usual_names import counted
from stopgrad.data.sources.storage import Place, check_writable, local_copy, place_of, resolved
from stopgrad.errors import UsageError, local_input, local_output, names_checked, require
from stopgrad.jobs import Data
from stopgrad.progress import display, phase
from stopgrad.runs.loading import LoadedRun
from stopgrad.shell import quote

UNFAMILIAR, DOUBTFUL = "unfamiliar", "doubtful label"
"""The values of the column ``flag``."""


class Answers(NamedTuple):
    """A model, the table that it gives, and the entries of the result. ``is_new``: it was fitted just now."""

    model: Model
    columns: dict[str, list[Any]]
    figures: dict[str, Any]
    is_new: bool = True


@names_checked()
def classify(
    run: str | Path, out: str | Path, data: Data = None, *, labels: str | Path | None = None,
    classifier: str | Path | None = None, onnx: str | Path | None = None, device: str = "auto",
    quiet: bool = False, tile: int | None = None,
) -> dict[str, Any]:  # fmt: skip
    """Write a table with a class for every image, from however few labels. Measurements get a regression.

    The classifier is saved in the run, and is applied to later folders that have no labels.

    Args:
        run: a run folder.
        out: the table to write, .csv or .parquet. It may be in a bucket.
        data: a folder; by default the run's images.
        labels: a table of labels. By default they come from subfolders, and from `stopgrad label`.
        classifier: a saved classifier to apply, or the run that holds it. Subfolders are then no labels.
        onnx: a file for the encoder and the classifier together.
        device: "auto", "cpu", "cuda" or "mps".
        quiet: whether to hide the progress.
        tile: cut the images into tiles of this size, or not at all with 0; by default as the run did.

    Returns:
        The ``classes`` with their shares, the ``accuracy`` on the random sample (None with too few labels),
        a ``verdict`` in words, and the numbers of ``unfamiliar`` images and ``doubtful`` labels. With
        tiles, ``maps`` is the folder that has a picture of each scene's classes.

    Raises:
        UsageError: for bad input, such as labels of one class only, or the classifier of another encoder.
    """
    _check(path := place_of(out), labels, classifier, onnx)
    table = _own_table(labels, data)
    changes = {"labels": labels}
    if table is not None and record_of(table).exists():  # the page names classes, even if it calls one 0.5
        changes = {}
    with display(not quiet):
        source = Source.find(run, data, device, tile=tile, **changes)
        map_folder = MapFolder(path)
        if source.settings.tile:
            map_folder.check()
        saved = Path(classifier or source.loaded.folder.path)
        saved, notes = saved / FILE if saved.is_dir() else saved, list[str]()
        if classifier is not None or not (labels not in (None, "none") or _has_labels(source)):
            if classifier is None and not saved.exists():
                raise _no_labels(source)
            model = load_model(saved, source.loaded)
            answers = _applied(model, collection := source.embedded())
        else:
            collection = source.embedded()
            if changes and collection.measurements is not None:
                answers = _values(collection, collection.measurements)
            else:
                answers = _classes(collection, _labels(collection, table, labels is None, notes))
        notes += write_result(path, {"id": collection.ids, **collection.positions, **answers.columns})
        if answers.is_new:
            if labels is None and not source.own and saved.exists():  # its subfolders may be plates or days
                notes.append(
                    f"this folder has its own labels; to apply the run's, add --classifier {quote(str(run))}"
                )
                saved = saved.with_stem(saved.stem + source.suffix)
            notes += _set_aside(saved, answers.model, source.loaded)
            save_model(answers.model, saved, source.loaded)
        classes = answers.model.classes
        pictures = draw_scenes(collection, answers.columns["class" if classes else "value"], classes)
        maps = map_folder.replace(pictures)
        notes += [*map_folder.notes, *_group_notes(collection, answers, has_scenes=bool(maps))]
        if onnx is not None:
            with phase("Exporting"):
                export_onnx(answers.model, collection, Path(onnx))
    about, flags = collection.described(), Counter(answers.columns["flag"])
    return {
        **about,
        "out": str(path),
        "classifier": str(saved),
        "onnx": onnx and str(onnx),
        "maps": maps,
        "fitted": answers.is_new,
        "labels": sum(label is not None for label in answers.columns["label"]),
        **dict.fromkeys(("classes", "accuracy", "cross_validated", "error")),
        **answers.figures,
        "unfamiliar": flags[UNFAMILIAR],
        "doubtful": flags[DOUBTFUL],
        "notes": list(dict.fromkeys([*about["notes"], *notes])),
    }


def _check(out: Place, labels: str | Path | None, classifier: object, onnx: str | Path | None) -> None:
    local_input(classifier)
    local_output(onnx, "--onnx")
    check_result(out)
    if labels is not None and classifier is not None:
        raise UsageError("--labels makes a new classifier, and --classifier applies an old one; remove one")
    if labels is not None and resolved(out) == resolved(place_of(labels)):
        raise UsageError(f"--out {out}: this is your table of labels; choose another name")
    if onnx is not None:
        require("onnx", "onnx")
        if Path(onnx).suffix.lower() != ".onnx" or Path(onnx).is_dir():
            raise UsageError(f"--onnx {onnx}: choose the name of a file that ends in .onnx")
        check_writable(Path(onnx))


def _own_table(labels: str | Path | None, data: Data) -> Path | None:
    """Return the table of labels, if it says how they were asked for."""
    if labels is None or (isinstance(data, Mapping) and data.get("label", "label") != "label"):
        return None
    table = local_copy(place_of(labels))
    return table if "asked" in columns_of(table) else None


def _has_labels(source: Source) -> bool:
    partition = source.images.partition
    measured = partition is not None and partition.measurements is not None
    return bool(source.images.classes) or measured or source.page_table is not None


def _no_labels(source: Source) -> UsageError:
    return UsageError(
        f"classify: no image of {source.settings.name} has a label; sort some into subfolders of two or more "
        f"classes, add --labels FILE, or run: stopgrad label {quote(str(source.run))}"
    )


def _labels(collection: Collection, table: Path | None, by_default: bool, notes: list[str]) -> Labels:
    """Return the labels to learn from, and add to ``notes``."""
    source = collection.source
    page = source.page_table
    if table is None and page is not None and (by_default or _extends(collection, page)):
        table = page
        notes.append(f"with the labels of the page, in {page}")
    elif page is not None and not (table and table.samefile(page)):
        notes.append(f"the labels of the page, in {page}, were not used")
    if table is None:
        return Labels.of(collection.given, len(collection.ids))
    work = Labelling(
        collection, table, collection.given if table is page and page == source.default_table else {}
    )
    notes += work.notes(labels := work.labels())
    if lost := len(work.file.lost()):
        notes.append(
            f"{work.file.path} lacks {counted(lost, 'label')} of the page; stopgrad label restores them"
        )
    return labels


def _extends(collection: Collection, page: Path) -> bool:
    """Whether the page's table began as a copy of the labels that are given now."""
    entries = Labelling(collection, page, {}).file.read().entries
    copied = {row: entry for row, entry in entries.items() if entry.label and entry.asked == GIVEN}
    return bool(copied) and copied.items() <= collection.given.items()


def _classes(collection: Collection, labels: Labels) -> Answers:
    if not labels.classes:
        raise _no_labels(collection.source)
    with phase("Classifying", kept=False):
        fit = fit_classes(collection.space, labels, collection.unseen, collection.part.groups)
        columns = _columns(fit.model, collection)
    for row in np.flatnonzero(labels.known):
        columns["class"][row] = columns["label"][row] = labels.classes[labels.index[row]]
        columns["confidence"][row] = round(1 - float(fit.against[row]), 4)
        columns["doubt"][row] = round(float(fit.doubt[row]), 4)
        doubtful = fit.doubtful[row]
        columns["flag"][row] = DOUBTFUL if doubtful else None
        columns["instead"][row] = labels.classes[fit.left_out[row]] if doubtful else None
    figures = trust.assess(labels, fit.left_out, collection.unseen, fit.by_groups)
    sizes = Counter(columns["class"])
    figures["classes"] = [{**one, "images": sizes[one["name"]]} for one in figures["classes"]]
    return Answers(fit.model, columns, figures)


def _values(collection: Collection, values: NDArray[np.float64]) -> Answers:
    model, error = fit_values(collection.space, values, collection.part.groups)
    columns = _columns(model, collection)
    columns["label"] = [None if np.isnan(value) else value for value in values.tolist()]
    verdict = "There are too few labels to tell the error."
    if error is not None:
        verdict = (
            f"Each measured image, predicted from the others, is off by {error['mean_absolute']:.3g} on "
            f"average (R2 {error['r2']:.2f}). This holds for the rest only if they were picked at random."
        )
    return Answers(model, columns, {"error": error, "verdict": verdict})


def _group_notes(collection: Collection, answers: Answers, has_scenes: bool) -> list[str]:
    """Say what groups and scenes mean for the figures."""
    figures, groups, notes = answers.figures, collection.part.groups, []
    crossed = figures.get("cross_validated") or figures.get("error")
    if crossed and groups is not None:
        labelled = [label is not None for label in answers.columns["label"]]
        if (count := len(np.unique(groups.numpy()[labelled]))) > 1:
            notes.append(f"cross-validation holds out whole groups, of which {count:,} have labels")
        else:
            notes.append("all labels are in one group, so the figures say nothing about other groups")
    if has_scenes and (crossed or figures.get("accuracy")):
        notes.append("tiles of one scene are alike, so scenes without any label may fare worse")
    return notes


def _applied(model: Model, collection: Collection) -> Answers:
    columns = _columns(model, collection)
    sizes = Counter(columns.get("class", ()))
    classes = [{"name": name, "labels": 0, "share": None, "images": sizes[name]} for name in model.classes]
    verdict = "Not measured on these images, since no labels of theirs were used."
    return Answers(model, columns, {"classes": classes or None, "verdict": verdict}, is_new=False)


def _columns(model: Model, collection: Collection) -> dict[str, list[Any]]:
    """Return the table as if no image had a label."""
    columns = {name: own.tolist() for name, own in model.predict(collection.vectors).items()}
    flags = [UNFAMILIAR if strange else None for strange in columns.pop("unfamiliar")]
    if model.classes:
        columns["class"] = [model.classes[number] for number in columns["class"]]
        columns["confidence"] = [round(value, 4) for value in columns["confidence"]]
    else:
        columns = {
            name: [float(f"{value:.7g}") if np.isfinite(value) else None for value in own]
            for name, own in columns.items()
        }
    empty = ("label", "doubt", "instead") if model.classes else ("label",)
    return {**columns, "flag": flags, **{name: [None] * len(flags) for name in empty}}


def _set_aside(path: Path, new: Model, loaded: LoadedRun) -> list[str]:
    """Keep a saved classifier of more or other labels, and return a note about it."""
    if not path.exists():
        return []
    with suppress(UsageError):
        old = load_model(path, loaded)
        alike = bool(old.classes) == bool(new.classes) and set(old.classes) <= set(new.classes)
        if alike and len(old.support) <= len(new.support):
            return []
    number = 1
    while (kept := path.with_stem(f"{path.stem}-{number}")).exists():
        number += 1
    path.rename(kept)
    return [f"the earlier classifier had more or other labels; it is --classifier {quote(str(kept))}"]
