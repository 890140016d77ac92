"""A folder that is being labelled: its images, its labels, and the vectors so far."""

from dataclasses import replace
from pathlib import Path

from stopgrad._utils.progress import phase
from stopgrad.classifiers import trust
from stopgrad.classifiers.sample import RandomSample
from stopgrad.data.sources import listed_once
from stopgrad.errors import UsageError
from stopgrad.jobs import earlier
from stopgrad.jobs.images import EmbeddedImages, ImageSource
from stopgrad.jobs.inputs import Inputs
from stopgrad.jobs.labelling import _preview as preview
from stopgrad.jobs.labelling._cascade import preview_of
from stopgrad.jobs.labelling._first_look import MOST, FirstLook
from stopgrad.jobs.labelling._improvement import replace_run
from stopgrad.jobs.labelling._new_run import NewRun
from stopgrad.jobs.labelling._pool import FIRST, Pool, Supply, Task
from stopgrad.labels.objects.arrays import LabelsLike
from stopgrad.labels.record.known import KnownLabels
from stopgrad.labels.record.record import Record


class Labelling:
    """The images of a folder as they were found, with their labels. Rows are those of the folder.

    Attributes:
        record: reads and writes the labels.
        encoder: the run with the images, or the `NewRun` that is still being adapted.
        supply: computes the vectors.
        pool: the vectors so far. It is replaced as more are computed.
    """

    def __init__(self, inputs: Inputs, record: Record, encoder: ImageSource | NewRun) -> None:
        self.inputs, self.record, self.encoder = inputs, record, encoder
        record.read()  # a wrong table is reported before any long work
        if isinstance(encoder, ImageSource):
            self.supply = Supply.of(encoder)
        else:
            first = FirstLook(record.images.part, encoder.settings.sources, encoder.settings.device)
            self.supply = Supply(first, most=MOST)
        self.supply.fill(FIRST)
        self.pool = self.supply.pool()
        self._preview: preview.Preview | None = None

    @classmethod
    def open(cls, inputs: Inputs, classifier: str | Path | None = None) -> "Labelling":
        """Begin with a run. A table in a bucket or in another form is only read; the run's is written."""
        source, record = ImageSource.labelled(inputs, writing=True)
        earlier.begin(source, record, classifier)
        return cls(source.inputs, record, source)

    @classmethod
    def of_new_run(cls, new: NewRun, labels: LabelsLike) -> "Labelling":
        """Begin with the images of a run, whether or not it is finished."""
        inputs = Inputs.open(new.out, None, labels, new.settings.device)
        if new.is_finished:
            new.begin()
            return cls.open(inputs)
        with phase("Finding the images", kept=False), listed_once():
            record = Record(new.settings.data, new.out, labels=labels, writing=True)
        work = cls(inputs, record, new)
        new.begin()
        return work

    def reopened(self) -> "Labelling":
        """Find the images again, and use the run if it has been finished meanwhile."""
        if isinstance(self.encoder, NewRun):
            return self.of_new_run(self.encoder, self.table)
        return self.open(replace(self.inputs.with_run(self.inputs.run), labels=self.table))

    def with_run(self, run: Path) -> "Labelling":
        """Go on with the same images and table, and the encoder of a run that was made from this one."""
        source = replace(self.source, inputs=self.inputs.with_run(run))
        work = Labelling(source.inputs, self.record.with_run(source.loaded), source)
        replace_run(self.folder, run)
        return work

    @property
    def source(self) -> ImageSource:
        """The run with the images; `UsageError` if it is not finished."""
        if not isinstance(self.encoder, ImageSource):
            raise UsageError("This needs the encoder, which is still being adapted.")
        return self.encoder

    @property
    def folder(self) -> Path:
        """The folder of the run."""
        return self.encoder.loaded.folder.path if isinstance(self.encoder, ImageSource) else self.encoder.out

    @property
    def is_complete(self) -> bool:
        """Whether the run is finished, and all images are in the pool."""
        return isinstance(self.encoder, ImageSource) and self.pool.is_complete

    @property
    def table(self) -> LabelsLike:
        """The argument ``labels`` with which another command gets the same labels."""
        return self.record.path if self.record.path.exists() else self.inputs.labels

    def collection(self, pool: Pool) -> EmbeddedImages:
        """Return the images of a complete pool with one kind of vectors, so that copies have equal ones."""
        ids = [self.record.ids[row] for row in pool.rows]
        vectors = pool.vectors if pool.cheap is None else pool.cheap.vectors
        return EmbeddedImages(self.source, ids, vectors, pool.rows, {})

    def next_task(self, known: KnownLabels) -> Task | None:
        """Return what to compute first. Last come the full vectors that the accuracy depends on."""
        task, pool = self.supply.next_task(known), self.pool
        if task is None and self._can_score(known, pool):
            return self.supply.in_full(self._preview_for(known, pool).uncertain)
        return task

    def scored(self, known: KnownLabels, pool: Pool) -> preview.Scored:
        """Return the class that each labelled image gets from the other labels, if there are enough."""
        return self._preview_for(known, pool).scored if self._can_score(known, pool) else preview.Scored()

    def _can_score(self, known: KnownLabels, pool: Pool) -> bool:
        has_sample = RandomSample.of(known.labels, known.lots, known.later).size >= trust.FEWEST
        return isinstance(self.encoder, ImageSource) and has_sample and preview.can_fit(pool.rows, known)

    def _preview_for(self, known: KnownLabels, pool: Pool) -> preview.Preview:
        last = self._preview  # another thread may replace it
        if last is None or last.known is not known or last.pool is not pool:
            last = self._preview = preview_of(pool, known)
        return last
