"""Build the objects of a run from its settings: data, networks, starting weights and teacher."""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor, nn
from torch.optim.swa_utils import update_bn

from stopgrad.data.batches import Batches
from stopgrad.data.sources import Dataset, load_dataset
from stopgrad.data.sources.parts import Part, fixed_permutation
from stopgrad.data.views import Views
from stopgrad.diagnostics.diagnosis import Diagnosis
from stopgrad.diagnostics.monitor import Monitor
from stopgrad.diagnostics.preflight import preflight
from stopgrad.diagnostics.unlabelled import colour_share
from stopgrad.errors import UsageError
from stopgrad.evaluation.knn import knn_accuracy
from stopgrad.evaluation.measures import Embedder, materialise, measure_learner, same_in_both_modes
from stopgrad.files import write_text
from stopgrad.method import Learner, Method, SiameseLearner
from stopgrad.networks.depthwise import speed_up_depthwise
from stopgrad.networks.patches import PatchEncoder
from stopgrad.networks.whitening import whiten_first_layer
from stopgrad.parts.target import Memory
from stopgrad.parts.target_modules import EmaTarget, TeacherTarget
from stopgrad.progress import display, phase
from stopgrad.run import Run, RunFolder
from stopgrad.training.build import (
    DataFacts,
    build_embedder,
    build_learner,
    follow_online,
    uses_channels_last,
)
from stopgrad.training.checkpoint import load_checkpoint
from stopgrad.training.compiled import Compiled
from stopgrad.training.distributed import join_batch_norm, settle_buckets
from stopgrad.training.fabric import Fabric
from stopgrad.training.folder import MetricsLog, run_logger
from stopgrad.training.optimizer import build_optimizer
from stopgrad.training.plan import CALIBRATED, Pace
from stopgrad.training.progress import Progress
from stopgrad.training.rescue import (
    MOST,
    Rescue,
    apply_changes,
    first_fix,
    read_rescues,
    transplant,
    write_rescues,
)
from stopgrad.training.results import Candidate, evaluate_run
from stopgrad.training.settings import RunSettings, facts_of
from stopgrad.training.side_by_side import SideBySide, TwoThreads, runs_side_by_side
from stopgrad.training.start import Start, save_start, saved_start
from stopgrad.training.state import OnlineProbe, TrainState
from stopgrad.training.teacher import TeacherEncoder, fill_teacher, fit_projector
from stopgrad.training.trainer import Trainer

log = logging.getLogger(__name__)

LOOKED_AT = 2000
"""Number of images used to compute a teacher, a first layer, or the mean of the teacher's features."""
FEWEST_FOR_COLOURS = 128
"""Number of validation images that `colour_share` needs. With fewer, it varies too much by chance."""


@dataclass
class Session:
    """The objects of a run: data, views, learner, embedder and starting weights."""

    settings: RunSettings
    fabric: Fabric
    dataset: Dataset
    facts: DataFacts
    views: Views
    learner: Learner
    embedder: Embedder
    start: Start | None = None

    @classmethod
    def open(cls, settings: RunSettings, fabric: Fabric, start: Start | None = None) -> "Session":
        """Load the data and build everything that the settings name; see `build_learner` for the weights."""
        with fabric.rank_zero_first():  # it may have to download, or to index a folder
            dataset = load_dataset(settings.data)
        return cls.of(settings, fabric, dataset, start)

    @classmethod
    def of(
        cls, settings: RunSettings, fabric: Fabric, dataset: Dataset, start: Start | None = None
    ) -> "Session":
        """Do the same as `open` with data that are already loaded."""
        facts, dataset = DataFacts.of(dataset), dataset.with_labelled(settings.evaluation.labelled)
        learner = build_learner(settings, facts, start)
        embedder = build_embedder(settings, facts, fabric, learner)
        if settings.encoder.first_layer == "whitened" and start is None:
            few = materialise(dataset.train, LOOKED_AT, settings.view_size)
            whiten_first_layer(learner.encoder, embedder.pixels(few))
            follow_online(learner)
        return cls(settings, fabric, dataset, facts, settings.make_views(), learner, embedder, start)

    def pace(self) -> tuple[Pace, int]:
        """Measure the speed of this machine with some real steps; also count the encoder's weights."""
        weights = sum(w.numel() for w in self.learner.encoder.parameters())
        step = self.trainer(None, None, only_speed=True).pace()
        began, part = time.perf_counter(), self.dataset.val
        self.embedder.embed_evaluating(self._evaluated(), part)
        embedded = time.perf_counter()
        times = [embedded - began, 0.0]
        if self._teacher is not None:
            self._taught(self._teacher, part)
            times[1] = time.perf_counter() - embedded
        image, teacher = (seconds / len(part) for seconds in times)
        two = materialise(part, 2, self.settings.view_size)
        modes = 1 if same_in_both_modes(self._evaluated(), self.embedder, two) else 2
        return Pace(*self.fabric.broadcast((step, image, teacher, modes))), weights

    def trainer(
        self, folder: RunFolder | None, checkpoint: dict[str, Any] | None, *, only_speed: bool = False
    ) -> Trainer:
        """Create the training loop at the step of the checkpoint, and set up the run folder, if there is one.

        With ``only_speed``, a teacher keeps its random weights: its steps take as long, but teach nothing.
        """
        settings, fabric = self.settings, self.fabric
        begins = folder is not None and checkpoint is None
        if begins and settings.evaluation.calibrated and not settings.has_start:
            self._calibrate(self.learner)  # for the evaluation before the first step
        threads = TwoThreads() if runs_side_by_side(settings, fabric) else None
        each = map if threads is None else threads.map
        batches, state = self._batches(each), self._state(each)
        facts = facts_of(settings)
        monitor = Monitor(every=1, facts={**facts, "settings": settings.model_dump(mode="json")})
        if checkpoint is not None:
            state.load_state_dict(checkpoint)
            monitor.load_state_dict(checkpoint["monitor"])
            assert folder is not None
            read = Run(folder.path).monitored
            monitor.readings = [reading for reading in read if (reading.step or 0) <= state.step]
        taught = self._ask_teacher(fresh=checkpoint is None and not only_speed)
        side_by_side = None if threads is None else SideBySide(self.learner, fabric, threads)
        metrics = None
        if fabric.is_global_zero and folder is not None:
            folder.path.mkdir(parents=True, exist_ok=True)
            if self.start is not None and checkpoint is None:
                save_start(self.learner, folder.start)  # the original file is not needed any more
            write_text(folder.config, settings.to_yaml())
            run_logger(folder)
            if taught:
                log.info("%s", taught)
                with display() as shown:
                    if shown.visible:
                        shown.note(taught)
            metrics = MetricsLog(folder, state.step if checkpoint is not None else -1)
            metrics.start(state.step, state.step / len(batches), facts)
        progress = Progress(state.length.last or settings.epochs * len(batches), done=state.step)
        compiled = None
        if settings.compile != "none":
            compiled = Compiled(self.learner, settings.compile, fabric, progress)
        return Trainer(
            settings, self.facts, fabric, folder, state, batches, self.embedder.normalise,
            self._evaluator(state), metrics, progress, monitor, side_by_side, compiled,
            saved_step=state.step,
            rescuable=(lambda found: False) if folder is None else self._rescuable(folder),
        )  # fmt: skip

    @property
    def _teacher(self) -> TeacherEncoder | None:
        """The teacher network of the learner, or None."""
        return next((m for m in self.learner.modules() if isinstance(m, TeacherEncoder)), None)

    @property
    def _teacher_target(self) -> TeacherTarget | None:
        """The module that holds the teacher and its stored features, or None."""
        return next((m for m in self.learner.modules() if isinstance(m, TeacherTarget)), None)

    def _ask_teacher(self, fresh: bool) -> str:
        """Prepare the teacher, if there is one, with its features of the training images.

        Args:
            fresh: whether the teacher still needs its weights. A checkpoint restores them.

        Returns:
            One line about the teacher's weights, or an empty text.
        """
        images, teacher, settings = self.dataset.train, self._teacher, self.settings.any_teacher
        if teacher is None or settings is None or (target := self._teacher_target) is None:
            return ""
        says = fill_teacher(teacher, self.settings, self.facts.mean, self.facts.std) if fresh else ""
        if fresh and isinstance(teacher.body, PatchEncoder):
            with phase("Finding small patterns in the images"):
                few = materialise(images, LOOKED_AT, teacher.image_size)
                teacher.body.fit(self.embedder.for_encoder(teacher).pixels(few))
        if settings.sees == "views":
            if not fresh:
                return says
            images = materialise(images, LOOKED_AT, teacher.image_size)
        with phase("Computing the teacher's vectors", len(images)):
            features = self._taught(teacher, images)
        if fresh:
            target.standardise(features)
            if self.start is not None:
                rows = fixed_permutation(len(self.dataset.train))[:LOOKED_AT]
                own = self.embedder.outputs(self.learner.encoder, self.dataset.train.take(rows))
                seen = features if settings.sees == "views" else features[rows]
                extra = getattr(self.learner, "teacher", None)
                projector = self.learner.projector if extra is None else extra.projector
                fit_projector(projector, own, target.standardised(seen))
        if settings.sees == "image":
            target.remember(features)
        return says

    def _taught(self, teacher: TeacherEncoder, images: Part) -> Tensor:
        """Return the teacher's features (N, D) of images without augmentation."""
        return self.embedder.for_encoder(teacher).outputs(teacher, images)

    def rescued(
        self, folder: RunFolder, found: Diagnosis, step: int
    ) -> tuple["Session", dict[str, Any] | None]:
        """Go back to the last healthy checkpoint and apply the first remedy.

        With new views it starts again, because the quality before training was measured on the old ones.

        The failed checkpoint is deleted first. If the process is then killed, the run has to start again, but
        it never mixes old weights with new settings.

        Returns:
            The new objects of the run, and the healthy checkpoint, or None to start again.
        """
        fix = first_fix(found, self.settings)
        assert fix is not None
        checkpoint = None if "views" in fix[1] else _last_healthy(folder, found)
        settings = apply_changes(self.settings, fix[1])
        session = Session.open(settings, self.fabric, self.start)
        if checkpoint is not None:
            checkpoint = transplant(checkpoint, session.learner)
        if self.fabric.is_global_zero:
            folder.checkpoint.unlink(missing_ok=True)
            if checkpoint is None:
                folder.healthy.unlink(missing_ok=True)  # it belongs to the training that is given up
            back_to = 0 if checkpoint is None else int(checkpoint["step"])
            rescue = Rescue(found.verdict, step, found.first_bad_step, back_to, fix[0].change, fix[1])
            before, first = read_rescues(folder)
            write_rescues(folder, [*before, rescue], first or self.settings.model_dump(mode="json"))
            log.warning("rescue: training continues from step %d with this change: %s", back_to, rescue.fix)
        self.fabric.barrier()
        return session, checkpoint

    def _rescuable(self, folder: RunFolder) -> Callable[[Diagnosis], bool]:
        """Return a function that decides whether the run can be rescued from a failure."""
        done = self.fabric.broadcast(len(read_rescues(folder)[0]))
        asked = self.settings.on_collapse == "rescue" and done < MOST
        return lambda found: asked and first_fix(found, self.settings) is not None

    def introduce(self, step: int) -> None:
        """Log the method, the data, the device and the skipped files."""
        weights = sum(w.numel() for w in self.learner.parameters() if w.requires_grad)
        log.info(
            "%s on %s, seed %d, from step %d: %d training images, %s trained weights, %s, %s, "
            "%d process(es), torch %s",
            self.settings.method, self.settings.data.name, self.settings.seed, step, len(self.dataset.train),
            f"{weights:,}", self.fabric.device, self.settings.precision, self.fabric.world_size,
            torch.__version__,
        )  # fmt: skip
        if self.start is not None:
            log.info("%s", self.start.says)
        for skipped in self.dataset.skipped:
            log.warning("skipped %s: %s", skipped.path, skipped.reason)

    def _batches(self, each: Callable[..., Any] = map) -> Batches:
        """Create the batches of training images for this rank."""
        settings, fabric, method = self.settings, self.fabric, self.settings.full_method
        return Batches(
            self.dataset.train, self.views, settings.batch_size, seed=settings.seed, rank=fabric.global_rank,
            world=fabric.world_size, device=fabric.device, workers=settings.data.workers, map_views=each,
            count=method.views if isinstance(method, Method) else 2,
        )  # fmt: skip

    def check_first_batch(self) -> list[str]:
        """Return the warnings of `stopgrad.diagnostics.preflight`, one line each; none if it cannot run.

        Raises:
            UsageError: if it finds a fault; the message names the first.
        """
        learner = self.learner
        if not isinstance(learner, SiameseLearner) or isinstance(learner.method.target, Memory):
            return []
        batches = self._batches()
        views = tuple(self.embedder.normalise(view).cpu() for view in next(batches.epoch(0)).views)
        batches.close()
        update = _follow if learner.target.follows else None
        optimizer = build_optimizer(self.settings.optimizer, learner)
        findings = preflight(learner, views, optimizer, update=update)
        lines = [f"{finding.check}: {finding.says}; {finding.fix}" for finding in findings]
        if findings and findings[0].level == "fault":
            raise UsageError(f"preflight: {lines[0]}")
        return lines

    def finish(self, folder: RunFolder, **training: Any) -> dict[str, Any]:
        """Evaluate on all parts and write summary, embedding and exported encoder.

        Only the first process returns the summary. The others return an empty dictionary without waiting.
        """
        others: dict[Candidate, Learner] = {}
        if self.settings.has_start:
            run = Run(folder.path)
            if run.best_epoch is not None and run.best_epoch["epoch"] < run.epochs[-1]["epoch"]:
                others["best"] = self._as_before(saved_start(folder.best))
            others["start"] = self._as_before(self.start)
        if self.settings.has_control:
            others["untrained"] = self.untrained()
        with phase("Evaluating and exporting the encoder", kept=False):  # shown between the inner phases
            teacher = None if self.settings.is_own_teacher else self._teacher_target
            return evaluate_run(
                {"trained": self._evaluated(), **others}, teacher, self.embedder, self.dataset,
                self.views, self.settings, folder, **training,
            )  # fmt: skip

    def untrained(self) -> Learner:
        """Build the learner that shows what training has added, see `EvaluationSettings.calibrated`."""
        if not self.settings.evaluation.calibrated:
            return self._as_before(None)
        return self._calibrate(Session.of(self.settings, self.fabric, self.dataset).learner)

    def _calibrate(self, learner: Learner) -> Learner:
        """Set the statistics of the encoder's batch normalisation from images. Training does not use them."""
        few = materialise(self.dataset.train, CALIBRATED, self.settings.view_size)
        update_bn([self.embedder.pixels(few)], learner.to(self.fabric.device).encoder)
        return learner

    def _as_before(self, start: Start | None) -> Learner:
        """Build a learner with these weights, or with the run's initial random weights."""
        return build_learner(self.settings, self.facts, start).to(self.fabric.device)

    def _evaluated(self) -> Learner:
        """Return the learner for evaluation. Its batch normalisation uses only the batch of this process."""
        if self.fabric.world_size == 1:
            return self.learner
        twin = build_learner(self.settings, self.facts).to(self.fabric.device)
        twin.load_state_dict(self.learner.state_dict())
        return twin

    def _state(self, each: Callable[..., Any] = map) -> TrainState:
        fabric, settings = self.fabric, self.settings
        if uses_channels_last(self.learner, fabric.device):
            self.learner.to(memory_format=torch.channels_last)
        if fabric.device.type == "cpu":
            speed_up_depthwise(self.learner.encoder)
        join_batch_norm(self.learner, fabric)
        fabric.to_device(self.learner)
        learner, optimizer = fabric.setup(
            self.learner, build_optimizer(settings.optimizer, self.learner, each)
        )
        probe = probe_optimizer = None
        if self.facts.classes is not None:
            bare = OnlineProbe(self.learner.encoder.width, len(self.facts.classes))
            join_batch_norm(bare, fabric)
            fabric.to_device(bare)
            fused = fabric.device.type in ("cpu", "cuda")
            adam = torch.optim.AdamW(bare.parameters(), lr=1e-3, weight_decay=0, fused=fused)
            probe, probe_optimizer = fabric.setup(bare, adam)
        for module in (learner, probe):
            settle_buckets(module)
        return TrainState(learner, optimizer, probe, probe_optimizer, fabric.device)

    def _evaluator(self, state: TrainState) -> Callable[[], dict[str, Any]]:
        """Return a function that computes the measures of an epoch row.

        It uses fixed subsets of the validation and the labelled part. All processes must call it together.
        Each may draw other random numbers, so the state of the generator is restored afterwards: it must be
        the same in all processes, because a checkpoint stores it only once.
        """
        own, size = self.settings.evaluation, self.settings.view_size
        val = materialise(self.dataset.val, own.images, size)
        labelled = None not in (val.labels, self.dataset.probe.labels, self.dataset.classes)
        bank = materialise(self.dataset.probe, own.images, size) if labelled else None
        classes = len(self.dataset.classes or ())

        def evaluate() -> dict[str, Any]:
            if self.fabric.world_size == 1:
                return measures(self.learner)
            cuda = [self.fabric.device] if self.fabric.device.type == "cuda" else []
            with torch.random.fork_rng(cuda):
                return measures(self._evaluated())

        def measures(learner: Learner) -> dict[str, Any]:
            plain, nodes, modes, quality = measure_learner(learner, self.embedder, val, self.views)
            row: dict[str, Any] = {**nodes, "quality": quality, **({"modes": modes} if modes else {})}
            if val.images.shape[1] == 3 and len(val) >= FEWEST_FOR_COLOURS:
                row["colour_share"] = colour_share(plain.h, val.images)
            if bank is None or val.labels is None or not torch.isfinite(plain.h).all():
                return row
            bank_h = self.embedder.embed_evaluating(learner, bank).h
            k = min(own.knn_k, len(bank))
            row["knn"] = knn_accuracy(
                plain.h, val.labels, bank_h, bank.labels, classes, k, own.knn_temperature,
                shares=self.embedder.shares,
            )  # fmt: skip
            if (probe := state.bare_probe) is not None:
                row["online_probe"] = probe.accuracy(plain.h, val.labels)
            return row

        return evaluate


def _follow(learner: nn.Module) -> None:
    """Update the EMA target of a learner, as the trainer does after a step."""
    assert isinstance(learner, SiameseLearner)
    assert isinstance(learner.target, EmaTarget)
    learner.target.update(learner.online)


def _last_healthy(folder: RunFolder, found: Diagnosis) -> dict[str, Any] | None:
    """Return the last checkpoint from before the failure began, or None if there is none."""
    if not folder.healthy.is_file():
        return None
    content = load_checkpoint(folder.healthy)
    since = found.first_bad_step
    return content if since is None or content["step"] < since else None
