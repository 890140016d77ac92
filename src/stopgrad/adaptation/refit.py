"""A whole `stopgrad refit`: improve the head of an adapted run with labels, and write it as a new run.

Shapes: N images, K width of the vectors.
"""

import glob
import logging
import math
import os
import shutil
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from stopgrad._utils.files import to_json, whole_folder, write_text
from stopgrad._utils.progress import phase
from stopgrad._utils.shell import quote
from stopgrad.adaptation.guesses import in_words
from stopgrad.adaptation.labels import NONE, LabelMap, Stretch, fit_labels, save_label_map
from stopgrad.adaptation.late_labels import LateLabels
from stopgrad.adaptation.readapt import adapt_without, wrong_guesses
from stopgrad.classifiers.labels import RANDOM
from stopgrad.data.finding.data_names import folder_of
from stopgrad.data.sources import Dataset, DataSettings, Part, Skipped, load_dataset
from stopgrad.data.sources.in_memory import names_in_memory
from stopgrad.data.usual_names import counted
from stopgrad.diagnostics.doctor import FEWEST_IMAGES
from stopgrad.embedding.cheap import CheapHead
from stopgrad.embedding.on_demand import CheapVectors, FullVectors
from stopgrad.embedding.run_cache import keep_vectors
from stopgrad.errors import UsageError
from stopgrad.evaluation.measures import materialise, measure
from stopgrad.evaluation.probes import ACCURACIES, NOT_FEW, Probed, figures_of
from stopgrad.evaluation.published import Prepared
from stopgrad.evaluation.vector_files import rows_at_once
from stopgrad.labels.in_memory.arrays import LabelsLike
from stopgrad.labels.record.record import Record
from stopgrad.networks.adapted import Adapted
from stopgrad.runs.folder import run_logger
from stopgrad.runs.images import log_read, store_splits
from stopgrad.runs.loading import LoadedRun, load_run
from stopgrad.runs.results import THUMBNAIL, save_embedding, save_export, write_summary
from stopgrad.runs.seen_labels import inherited, keep_inherited, recognised
from stopgrad.runs.whereabouts import links_for_home, write_settings
from stopgrad.stored.checkpoint import load_checkpoint, save_checkpoint
from stopgrad.stored.formats import METRICS
from stopgrad.stored.run import Run, RunFolder
from stopgrad.stored.summary import Figures, Outcome, learned

log = logging.getLogger(__name__)

SHOWN = 300
"""Largest number of images in the report."""
NOT_MEASURED: dict[str, Any] = {
    "tried": [],
    "correlations": [],
    "fast": [],
    "batches": None,
    "published_share": None,
    "forward_seconds": None,
}
"""What replaces the old head's figures in the summary's entry ``adapted``. Its choices are kept."""


def check(folder: RunFolder, out: Path) -> None:
    """Raise a `UsageError` unless ``folder`` holds a finished run of `adapt`, and ``out`` is free."""
    old = Run(folder.path)
    if not old.adapted:
        raise UsageError(
            f"{folder.path}: refit needs a run of stopgrad adapt; give this one to its --weights"
        )
    if not old.summary:
        resume = f"stopgrad adapt --resume --out {quote(str(folder.path))}"
        raise UsageError(f"{folder.path}: the run has not ended; continue it with {resume}")
    if os.path.lexists(out) and (not out.is_dir() or any(out.iterdir())):
        raise UsageError(f"--out {out}: exists already; choose a new folder")


def run(
    loaded: LoadedRun, data: DataSettings, changed: Collection[str], labels: LabelsLike, out: Path
) -> dict[str, Any]:
    """Write the new run, whole or not at all, and return its summary. ``loaded.encoder`` gets its head.

    ``changed`` are those of the settings ``data`` that the user has named.
    """
    began = time.time()
    with phase("Reading the labels", kept=False):
        late = LateLabels.read(loaded, _record(loaded, data, changed, labels))
    # the vectors that only this command computes outlast a stop, since they may take long
    unfinished = out.resolve().with_name(f".{out.resolve().name}-vectors")
    parent, dropped = loaded.folder.path, wrong_guesses(loaded, [late.examples()])
    if dropped:
        adapt_without(dropped, loaded, data, again := RunFolder(unfinished / "readapted"))
        loaded = load_run(again.path, loaded.embedder.device.type, "auto")
    prefix = f".{out.resolve().name}-refit-"
    for killed in out.resolve().parent.glob(glob.escape(prefix) + "[0-9a-f]" * 12):
        shutil.rmtree(killed, ignore_errors=True)
    with whole_folder(out.resolve(), prefix) as place:
        run_logger(folder := RunFolder(place))
        stored = late.pass_on(folder)
        dataset = load_dataset(stored.but(opened=data.opened), in_memory=False)
        vectors = FullVectors(loaded, late.found.images, into=[unfinished])
        vectors.recognise(None)
        vectors.complete(torch.nonzero(late.labels >= 0)[:, 0].numpy())
        with phase("Solving the head"):
            refit = Refit.solve(loaded, late, vectors, parent, dropped)
        dataset = refit.annotated(dataset)
        log_read(dataset, show=False)
        settings = loaded.settings.but(data=stored.but(labels=str(RunFolder(out.resolve()).label_table)))
        new = replace(loaded, folder=folder, settings=settings)
        with phase("Saving the encoder"):
            _save(refit, new, dataset)
            keep_vectors(folder, refit.batches(), began)
            _keep_cheap_vectors(loaded, new, refit)
        with phase("Measuring the encoder"):
            summary = _summarise(refit, new, dataset, began) | {"run": str(out)}
            write_text(folder.summary, to_json(summary, indent=2) + "\n")
        links_for_home(folder, out)
    shutil.rmtree(unfinished, ignore_errors=True)
    return summary


def _record(loaded: LoadedRun, data: DataSettings, changed: Collection[str], labels: LabelsLike) -> Record:
    """Open the labels of all images of a folder or an object, which are read whole."""
    is_folder = (place := folder_of(data)) is not None and place.is_dir()
    if not is_folder and not names_in_memory(data):
        raise UsageError(f"refit: {data.name} is not a folder; name the images with --data FOLDER")
    whole = DataSettings(
        **data.model_dump(exclude={"fit", "image_size", "limit", "rules"}), opened=data.opened
    )
    return Record.of_run(loaded, whole.following(None), labels, changed=changed)


@dataclass(frozen=True, eq=False)
class Refit:
    """A solved head.

    Attributes:
        change: the matrix (K, K) from the old run's vectors to the new ones.
        taught: the rows of the images that it was solved on.
        seen: bool (N,), the images whose labels have shaped the new encoder.
        parent, dropped: the run that the user has named, and its wrong guesses. ``old`` is without these.
    """

    old: Run
    late: LateLabels
    vectors: FullVectors
    solved: LabelMap
    change: Tensor
    taught: Tensor
    seen: Tensor
    parent: Path
    dropped: frozenset[str]

    @classmethod
    def solve(
        cls, loaded: LoadedRun, late: LateLabels, vectors: FullVectors, parent: Path, dropped: frozenset[str]
    ) -> "Refit":
        """Undo the old run's labels, and fit the new ones."""
        old, rows = Run(loaded.folder.path), late.taught(torch.from_numpy(vectors.known))
        undo = torch.eye(loaded.encoder.width, dtype=torch.float64)
        if old.label_matrix is not None:
            undo = torch.from_numpy(old.label_matrix).double().inverse()
        plain = (vectors.of(rows.numpy()).double() @ undo).float()
        solved = fit_labels(plain, late.labels[rows], None if late.groups is None else late.groups[rows])
        # a choice of layers by labels cannot be undone
        earlier = old.labelled_ids if _chose_by_labels(old) else ()
        seen = recognised(earlier, loaded, late.record.settings, vectors.part)
        if solved.about["labels_used"]:
            seen[rows] = True
        return cls(old, late, vectors, solved, undo @ solved.matrix.double(), rows, seen, parent, dropped)

    @property
    def is_flattered(self) -> bool:
        """Whether the vectors know some of the labels even without the label matrix."""
        return bool(self.late.known.inherited[self.taught.numpy()].any())

    @property
    def known(self) -> Tensor:
        """Which images have an old vector, bool (N,)."""
        return torch.from_numpy(self.vectors.known)

    def rows_of(self, part: Part) -> Tensor:
        """Return the rows of a selection of the images."""
        row_of = {name: row for row, name in enumerate(self.vectors.part.ids)}
        return torch.tensor([row_of[name] for name in part.ids], dtype=torch.int64)

    def vectors_of(self, part: Part) -> Tensor:
        """Return the new vectors of images that have an old one."""
        return self.vectors.of(self.rows_of(part).numpy()) @ self.change.float()

    def batches(self) -> Iterator[tuple[Part, Tensor]]:
        """Yield all images that have an old vector with their new one, some megabytes at a time."""
        for rows in torch.nonzero(self.known)[:, 0].split(rows_at_once(len(self.change))):
            yield self.vectors.part.take(rows), self.vectors.of(rows.numpy()) @ self.change.float()

    def annotated(self, dataset: Dataset) -> Dataset:
        """Add what reading has found. Every run has a test part; say if the head has learned from it."""
        assert dataset.partition is not None
        notes = list(
            dict.fromkeys(
                [*self.late.found.partition.reading_notes, *self.late.known.notes, *dataset.partition.notes]
            )
        )
        if count := int(self.seen[self.rows_of(dataset.test)].sum()):
            notes.append(f"the head has seen the labels of {counted(count)} of the test part")
        lost = self.late.record.rows_without_file()
        partition = replace(dataset.partition, notes=tuple(notes), rows_without_file=lost)
        name = self.vectors.part.name
        damaged = [Skipped(name(row), f"damaged: {why}") for row, why in self.vectors.unreadable.items()]
        return replace(dataset, partition=partition, left_out=(*dataset.left_out, *damaged))

    def to_test(self, dataset: Dataset) -> Dataset | None:
        """Return the readable images for the probes; None if no labelled image was held out."""
        known = self.known

        def only(allowed: Tensor, part: Part) -> Part:
            return part.take(torch.nonzero(allowed[self.rows_of(part)])[:, 0])

        probe, val = only(known, dataset.probe), only(known, dataset.val)
        unseen = ~self.seen & ~torch.from_numpy(self.late.known.inherited)
        test = only(known & self.late.held & unseen, dataset.test)
        if dataset.classes is None or not all(map(len, (probe, val, test))):
            return None
        return replace(dataset, probe=probe, val=val, test=test)

    def about(self) -> dict[str, Any]:
        """Return the entry ``refit`` of the summary's ``adapted``."""
        found = self.solved.about
        scores = {Stretch(one["share"], one["ridge"]): one["score"] for one in found["stretches"]}
        if self.is_flattered:
            scores = {}
        return {
            "from": str(self.parent),
            "dropped": sorted(self.dropped),
            "labels": len(self.taught),
            "held_out": int((self.late.held & (self.late.labels >= 0)).sum()),
            "random": int(self.late.sample.sum()),
            "embedded": int(self.vectors.computed.sum()),
            "with_labels": scores.get(Stretch(**found["stretch"])),
            "without_labels": scores.get(NONE),
        }

    def sentences(self) -> Iterator[str]:
        """Say what the labels have gained."""
        about = self.about()
        held = f"; those of {counted(about['held_out'], 'test image')} were held out" * bool(
            about["held_out"]
        )
        yield f"The head was solved again with {counted(about['labels'], 'label')}{held}."
        if self.dropped:
            yield f"{in_words(self.dropped).capitalize()}."
        if about["random"]:
            yield f"It has not seen {counted(about['random'], 'random image')}, on which classify tests it."
        elif self.late.known.labels.labelled_as(RANDOM)[self.taught.numpy()].any():
            yield "It has needed the random images too, so classify needs new ones for an accuracy."
        if self.is_flattered:
            yield "An earlier run has learned some of these labels, so nothing could be cross-validated."
            return
        if about["with_labels"] is None:
            yield "All labelled images are in one group, so nothing could be cross-validated."
            return
        by_group = "" if self.late.groups is None else ", with each group in one fold"
        yield (
            f"Cross-validated kNN accuracy{by_group}: {100 * about['with_labels']:.1f} % with the labels, "
            f"{100 * about['without_labels']:.1f} % without."
        )
        if _chose_by_labels(self.old):
            yield "Labels have also chosen the layers, so both may be a little too high."
        if not self.solved.about["labels_used"]:
            yield "The head is no better with the labels, so it does not use them."


def _chose_by_labels(old: Run) -> bool:
    return bool(old.summary["adapted"]["chosen_by"] != "rule")


def _save(refit: Refit, new: LoadedRun, dataset: Dataset) -> None:
    """Fold the matrix into the head, and write all files that hold no figure."""
    old, folder, settings = refit.old.folder, new.folder, new.settings
    network = next(module for module in new.encoder.cpu().modules() if isinstance(module, Adapted))
    with torch.no_grad():
        for weights in network.head.parameters():
            weights.copy_(refit.change.T @ weights.double())
    content = load_checkpoint(old.checkpoint)
    content["settings"]["data"] = settings.data.model_dump(mode="json")
    content["data"] = list(new.facts._replace(classes=dataset.classes))
    content["learner"] = new.encoder.state_dict(prefix="encoder.")
    store_splits(folder, dataset, settings.data)
    write_settings(folder, settings)
    keep_inherited(folder, inherited(refit.old))
    save_checkpoint(folder.checkpoint, content)
    if (cheap := CheapHead.read(old)) is not None:
        cheap.then(refit.change.float()).save(folder)
    save_label_map(folder, refit.solved.matrix, refit.vectors.part.take(torch.nonzero(refit.seen)[:, 0]).ids)
    save_export(folder, Prepared(new.encoder, new.facts.mean, new.facts.std), settings, dataset.train)
    if old.sheet.is_file():
        shutil.copyfile(old.sheet, folder.sheet)


def _keep_cheap_vectors(old: LoadedRun, new: LoadedRun, refit: Refit) -> None:
    """Spare the new run a cheap pass over the whole folder."""
    head, part, change = CheapHead.read(old.folder), refit.vectors.part, refit.change.float()
    if head is None or not old.folder.cheap_vectors.is_dir():
        return
    # in this order, a file that changes in between gets no vector
    after, before = CheapVectors(new, part, head.then(change)), CheapVectors(old, part, head, into=())
    before.recognise()
    after.take_over(before, change)


def _save_pictures(refit: Refit, folder: RunFolder, dataset: Dataset) -> tuple[Tensor, list[str]]:
    """Save images for the report, if possible unseen ones. Return their vectors, and a note if not."""
    rows, notes = torch.nonzero(refit.known & ~refit.seen)[:, 0], []
    if len(rows) < FEWEST_IMAGES and refit.seen.any():
        rows = torch.nonzero(refit.known)[:, 0]
        notes.append("The report shows images that the head has learned from; new ones will look less tidy.")
    pictures = materialise(refit.vectors.part.take(rows), SHOWN, THUMBNAIL)
    h = refit.vectors_of(pictures)
    save_embedding(folder, pictures, THUMBNAIL, replace(dataset, classes=refit.late.found.classes), h)
    return h, notes


def _score(refit: Refit, new: LoadedRun, tested: Dataset | None) -> tuple[Figures, dict[str, int] | None]:
    """Return the accuracies on the held-out images, and the copies among them."""
    if tested is None:
        return dict.fromkeys(ACCURACIES), None
    settings = new.settings.evaluation
    vectors = [refit.vectors_of(part) for part in (tested.probe, tested.val, tested.test)]
    probed = Probed.of(vectors, tested, settings)
    probed = probed and replace(probed, label_matrix=refit.solved.matrix)
    (figures,) = figures_of([probed], tested, settings, new.embedder.device)
    if refit.is_flattered:
        figures |= NOT_FEW
    return figures, None if probed is None else probed.copies(tested)


def _summarise(refit: Refit, new: LoadedRun, dataset: Dataset, began: float) -> dict[str, Any]:
    """Write the figures. Those that need views, a stopwatch or the frozen network stay empty."""
    folder, tested = new.folder, refit.to_test(dataset.with_labelled(new.settings.evaluation.labelled))
    figures, copies = _score(refit, new, tested)
    h, notes = _save_pictures(refit, folder, dataset)
    nodes = dict.fromkeys(("h", "z", "z_train"), measure(h, h, h) | {"alignment": math.nan})
    rows = [row for row in refit.old.rows if row["kind"] == "start"]  # facts about the images
    rows.append({"kind": "epoch", "step": 0, "epoch": 0, "knn": figures["knn"], **nodes})
    write_text(folder.metrics, "".join(to_json(METRICS.stamped(row)) + "\n" for row in rows))
    about = {
        **refit.old.summary["adapted"],
        **NOT_MEASURED,
        **refit.solved.about,
        "labelled_images": 0 if tested is None else len(tested.probe),
        "test_images": 0 if tested is None else len(tested.test),
        "refit": refit.about(),
        "notes": [*refit.old.fallback_notes, *refit.sentences(), *notes],
    }
    for line in about["notes"]:
        log.info("%s", line)
    for file in dataset.skipped:
        log.warning("skipped %s: %s", file.path, file.reason)
    outcome = Outcome(
        images_per_second=math.nan,
        learned=learned((time.time() - began) / 60),
        published=None,
        start=None,
        exported="adapted",
        adapted=about,
        copies=copies,
    )
    written = Run(folder.path)
    diagnosis = written.examined(written.readings_with(nodes))
    return write_summary(
        folder, new.settings, dataset,
        figures=figures | {"quality": None}, nodes=nodes, diagnosis=diagnosis, outcome=outcome,
    )  # fmt: skip
