"""The training loop: plain, on Lightning Fabric, resumable at any step."""

import logging
import math
import shutil
import signal
import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import count, pairwise
from typing import Any

import torch
from torch import Tensor, nn

from stopgrad._utils.files import whole_file
from stopgrad._utils.progress import phase
from stopgrad._utils.ranks import all_gather_with_grad
from stopgrad.config.schema import RunSettings
from stopgrad.data.batches import Batch, Order
from stopgrad.diagnostics.attached import EVALUATED
from stopgrad.diagnostics.diagnosis import COLLAPSES, Diagnosis, Reading
from stopgrad.diagnostics.monitor import Monitor
from stopgrad.diagnostics.submodules import mode
from stopgrad.methods.method import Nodes, SiameseLearner
from stopgrad.methods.precision import threads_of_an_operation
from stopgrad.runs.build import DataFacts
from stopgrad.runs.fabric import Fabric
from stopgrad.runs.memory import trim_heap
from stopgrad.runs.signals import noted_signals
from stopgrad.starting_weights import save_start
from stopgrad.stored.checkpoint import save_checkpoint
from stopgrad.stored.run import COMPARED, Run, RunFolder, changes_since
from stopgrad.training.chores import Chore
from stopgrad.training.metrics_log import MetricsLog
from stopgrad.training.plan import TimeLimit
from stopgrad.training.progress import Progress
from stopgrad.training.recorded import WARM_UP
from stopgrad.training.state import TrainState
from stopgrad.training.step import Step

log = logging.getLogger(__name__)

LOG_EVERY = 20
"""Optimiser steps between two step rows of the log. A GPU leaves most of them out, see `Chore`."""
TRIED, FEW_TRIED = 16, 3
"""Maximum number of steps for measuring the speed, and the number after which `TRIED_SECONDS` applies."""
TRIED_SECONDS, SLOW_SECONDS = 1.5, 12.0
"""Time limits of this measurement in seconds: after `FEW_TRIED` steps, and before."""
SETTLING = 3.0
"""Seconds for which a GPU trains before a time limit changes the length of its run."""


class Diverged(RuntimeError):
    """The loss stopped being a finite number.

    ``step`` is the first bad step, counted from 1. ``kept`` is the step of the last good checkpoint, or 0.
    """

    def __init__(self, step: int, kept: int):
        saved = f"the checkpoint of step {kept} is kept" if kept else "no checkpoint had been written yet"
        super().__init__(f"the loss is not finite at step {step}; {saved}")
        self.step = step


class Collapsed(RuntimeError):
    """The readings show a failure, and the settings ask to stop or to rescue the run. It has been saved."""

    def __init__(self, diagnosis: Diagnosis, step: int):
        super().__init__(f"stopped after step {step}: {diagnosis.advice()}")
        self.diagnosis = diagnosis


class Interrupted(RuntimeError):
    """A signal asked the run to stop. The run is saved and can be resumed."""

    def __init__(self, signal_number: int, step: int):
        super().__init__(f"stopped by {signal.Signals(signal_number).name} after step {step}; saved")
        self.signal_number = signal_number


@dataclass(kw_only=True)
class Trainer:
    """The training loop of one run.

    ``evaluate`` returns the measures of an epoch row; all ranks must call it together. Its ``quality`` is
    that of each image (N,), the row has the mean. ``metrics`` is None except on rank 0. ``conclude`` changes
    the learner after the last step, before the last checkpoint, unless it has collapsed.
    """

    settings: RunSettings
    facts: DataFacts
    fabric: Fabric
    folder: RunFolder | None
    state: TrainState
    batches: Order
    step: Step
    evaluate: Callable[[], dict[str, Any]]
    conclude: Callable[[], object] = lambda: None
    metrics: MetricsLog | None = None
    progress: Progress
    monitor: Monitor
    reading: Chore = field(default_factory=Chore)
    saving: Chore = field(default_factory=Chore)
    evaluating: Chore = field(default_factory=Chore)
    saved_step: int = 0
    rescuable: Callable[[Diagnosis], bool] = lambda found: False
    limit: TimeLimit | None = None
    longest: int | None = None
    """The steps that a resumed run had. The time limit adds none beyond them."""
    _began: tuple[float, int] = field(init=False, default=(0.0, 0))
    """When `fit` began, and the number of steps that were finished then."""

    @property
    def total(self) -> int:
        """Optimiser steps of the whole run: those of all epochs, unless their number has changed since."""
        return self.state.length.last or self._planned_steps

    @property
    def epoch(self) -> float:
        """Number of finished epochs, with a fraction while an epoch is under way."""
        return self.state.step / len(self.batches)

    @property
    def epoch_ended(self) -> bool:
        """Whether an epoch has just ended. The last one can be shorter."""
        return self.epoch.is_integer() or self.state.step == self.total

    def fit(self) -> float:
        """Train from the state's step to the end, and evaluate and save at the end of each epoch.

        Returns:
            The mean loss of the last epoch.

        Raises:
            Diverged: if the loss is not finite; the last good checkpoint is kept.
            Interrupted: after SIGINT or SIGTERM, once a checkpoint is written.
            Collapsed: after a failure, if the settings ask to stop or to rescue the run, once a checkpoint is
                written.
        """
        started = time.perf_counter()
        if self.state.step == 0:
            self._write_epoch_row(loss=None)
        self._began = time.monotonic(), self.state.step
        self.progress.skip_time()
        with self.progress.shown(), noted_signals() as asked, self.step.replaying():
            first = self.state.step
            saved_at = time.perf_counter()
            for _ in self.steps():
                if self.state.step == first + WARM_UP + 1 and self.fabric.device.type == "cuda":
                    self._began = time.monotonic(), self.state.step  # compiling and recording are over
                # with several processes every check costs a message, so they check every `LOG_EVERY` steps
                checks = self.fabric.world_size == 1 or self.state.step % LOG_EVERY == 0
                due = time.perf_counter() - saved_at > 60 * self.settings.checkpoint_minutes
                ended = self.epoch_ended
                if not ended and self.state.step % LOG_EVERY == 0:
                    self._adapt_within_epoch()
                if ended:
                    self.end_epoch()
                if (ended or checks) and self.saved_step < self.state.step and self._anybody(asked or due):
                    self.save()
                if self.saved_step < self.state.step:
                    continue
                saved_at = time.perf_counter()
                if self._anybody(asked):
                    raise Interrupted(asked[0] if asked else signal.SIGTERM, self.state.step)
                if ended:
                    self.judge()
        log.info(
            "of %.1f s in the training loop, readings took %.1f s, checkpoints %.1f s and evaluations %.1f s",
            time.perf_counter() - started, self.reading.seconds, self.saving.seconds, self.evaluating.seconds,
        )  # fmt: skip
        return self.state.epoch_loss

    def steps(self, most: int | None = None) -> Iterator[Nodes]:
        """Train from the state's step on; yield the nodes of every optimiser step, without their graph.

        There are at most ``most`` steps, by default all that the run still has. The monitor reads the steps
        and the log gets its rows as in `fit`. Evaluations and checkpoints are left to the caller:

            for nodes in trainer.steps():
                if trainer.epoch_ended:
                    trainer.end_epoch()

        Raises:
            Diverged: if the loss is not finite. It is checked whenever the log gets a row.
        """
        asked = math.inf if most is None else self.state.step + most
        while self.state.step < min(asked, self.total):
            epoch, done = divmod(self.state.step, len(self.batches))
            self.state.learner.train()
            with threads_of_an_operation(self.settings.threads):
                for batch in self.batches.epoch(epoch, done):
                    nodes, lr = self._step(batch)
                    ended = self.epoch_ended
                    if self._is_read():
                        with self.reading.done():
                            self._write_step_row(nodes, self._read(nodes, batch, lr), lr)
                    if self.state.step == min(asked, self.total):
                        break
                    if not ended:
                        yield nodes
            yield nodes  # what follows an epoch or the last step has the caller's number of threads

    def end_epoch(self) -> None:
        """Evaluate, write the row of the epoch that has just ended, and save if it is due."""
        self._check_finite()
        steps = (self.state.step - 1) % len(self.batches) + 1
        self.state.epoch_loss = float(self._all(self.state.loss_sum).mean()) / steps
        self.state.loss_sum.zero_()
        before = time.monotonic()
        self._write_epoch_row(self.state.epoch_loss)
        if self.longest is not None:  # it may follow a resume at once, and must not count as the steps' time
            self._began = self._began[0] + time.monotonic() - before, self._began[1]
        self._adapt_length()
        if self.state.step == self.total and self.monitor.verdict().verdict not in COLLAPSES:
            self.conclude()
        # a verdict that stops or rescues the run needs the checkpoint, and so do the best weights so far
        is_needed = self.settings.on_collapse != "warn" or (self.settings.has_start and self._is_evaluated())
        if is_needed or self.state.step == self.total or self._is_due(self.saving):
            with self.saving.done():
                self.save()

    def pace(self) -> float:
        """Measure the seconds per training step with real steps. Weights change, but no file is written."""
        self.state.learner.train()
        if self.fabric.device.type == "cuda":
            return self._pace_on_gpu()
        ended: list[float] = []
        with threads_of_an_operation(self.settings.threads):
            for batch in (batch for epoch in count() for batch in self.batches.epoch(epoch)):
                nodes, lr = self._step(batch)
                if not ended:  # one-time work, before the timing starts
                    self._read(nodes, batch, lr)
                float(nodes.loss)  # waits for an accelerator
                ended.append(time.perf_counter())
                passed = ended[-1] - ended[0]
                enough = passed > (TRIED_SECONDS if len(ended) > FEW_TRIED else SLOW_SECONDS)
                if self._anybody(len(ended) > TRIED or (len(ended) > 2 and enough)):
                    break
        self.batches.close()
        return statistics.median(after - before for before, after in pairwise(ended))

    def _pace_on_gpu(self) -> float:
        """Repeat one batch, and wait only at the end: a training makes its views for many steps at once."""
        batch = next(self.batches.epoch(0))
        self.batches.close()
        with self.step.replaying():
            for steps in (WARM_UP + 1, TRIED):
                began = time.perf_counter()
                for _ in range(steps):
                    nodes, lr = self._step(batch)
                float(nodes.loss)  # waits
            each = (time.perf_counter() - began) / TRIED
            self._read(nodes, batch, lr)  # it loads libraries, which would slow the first epoch
        return each

    def checkpoint(self) -> dict[str, Any]:
        """Return the entries of a `Checkpoint` at this step."""
        return {
            "settings": self.settings.model_dump(mode="json"),
            "data": list(self.facts),
            **self.state.state_dict(),
            "monitor": self.monitor.state_dict(readings=False),  # they are in the log
        }

    def save(self) -> None:
        """Write the checkpoint, but only if all losses and weights are finite."""
        self._check_finite()
        self._check_weights()
        content = self.checkpoint()
        if self.fabric.is_global_zero and self.folder is not None:
            save_checkpoint(self.folder.checkpoint, content)
        self.saved_step = self.state.step
        self.fabric.barrier()

    @property
    def _planned_steps(self) -> int:
        return self.settings.epochs * len(self.batches)

    def _is_due(self, chore: Chore) -> bool:
        return chore.wait is None or self._anybody(chore.due)

    def _is_evaluated(self) -> bool:
        """Whether an epoch has just ended that is evaluated."""
        is_last, every = self.state.step == self.total, self.settings.evaluation.every
        return is_last or self.state.step % (every * len(self.batches)) == 0

    def _is_read(self) -> bool:
        """Whether the monitor reads the step just done. An evaluation adds its figures to that reading."""
        if self._is_evaluated() or (self.epoch_ended and not self.monitor.readings):
            return True
        return (self.epoch_ended or self.state.step % LOG_EVERY == 0) and self._is_due(self.reading)

    def _planned_step(self) -> float:
        """The step of the planned run whose schedules belong to the current one."""
        return self.state.length.planned_step(self.state.step, self._planned_steps)

    def _rate_factor(self) -> float:
        """The current learning rate, as a share of its peak."""
        return self.settings.schedule.factor(self._planned_step(), self._planned_steps, len(self.batches))

    def _adapt_length(self) -> None:
        """Change the number of steps if the quality has stopped rising, or to keep to the time limit."""
        plateau = self.state.plateau
        if self.state.step == self.total or plateau.ending:
            return
        if self.settings.stop_when_flat and self.fabric.broadcast(plateau.is_flat):
            epochs = plateau.end(round(self.epoch), decays=self.settings.schedule.name != "constant")
            self.end_at(min(self.total, epochs * len(self.batches)), "the quality has stopped rising")
        else:
            self.end_at(self._last_step_in_time(), "to keep to the time limit")

    def _adapt_within_epoch(self) -> None:
        """Keep to the time limit, if this epoch is the last one or there is no time for another."""
        if self.state.plateau.ending:
            return
        last = self._last_step_in_time()
        if min(last, self.total) <= math.ceil(self.epoch) * len(self.batches):
            self.end_at(last, "to keep to the time limit")

    def _last_step_in_time(self) -> int:
        """Return the length of the run in steps that fits the time limit. It is the same on all ranks."""
        now, step = time.monotonic(), self.state.step
        timed, left = step - self._began[1], self.total - step
        # the first steps after a resume are slow
        if self.limit is None or not timed or (self.longest is not None and timed < LOG_EVERY):
            return self.total
        if self.fabric.device.type == "cuda":  # its first epochs are too short to show its speed
            is_early = now - self._began[0] < SETTLING < self.limit.latest - now and left > 2 * timed
            if self.fabric.broadcast(is_early):
                return self.total
        fitting = self.limit.steps(now, left, (now - self._began[0]) / timed)
        if self.longest is not None:
            fitting = min(fitting, self.longest - step)
        # even if there is no time left, the learning rate needs some steps to fall, unless it is low already
        decays = self.settings.schedule.name != "constant"
        falling = 10 + decays * round(self._rate_factor() * (step // 10))
        return step + self.fabric.broadcast(max(fitting, min(left, falling)))

    def end_at(self, last: int, why: str) -> None:
        """Change the number of steps of the whole run. The rest of its schedules is stretched to fit."""
        if last != self.total:
            self.state.length.change(self.state.step, self._planned_steps, last)
            log.info("%s: the training ends after %.3g epochs", why, last / len(self.batches))
            self.progress.end_at(last)

    def _step(self, batch: Batch) -> tuple[Nodes, float]:
        """Take one optimiser step at the current place in the schedules."""
        after = self.state.length.planned_step(self.state.step + 1, self._planned_steps)
        taken = self.step(batch, self._rate_factor(), after / self._planned_steps)
        self.progress.advance(self.settings.batch_size)
        return taken

    def _read(self, nodes: Nodes, batch: Batch, lr: float) -> Reading:
        """Return the monitor's reading of the step just done. It is the same on all ranks."""
        learner = self.state.bare_learner
        seen = nn.Sequential(learner.encoder, learner.projector)
        with mode(seen, training=False), torch.no_grad(), self.fabric.autocast():
            images = self.step.normalise(batch.views[0][:EVALUATED])
            parts = images.split(max(1, len(batch.index) // self.step.parts))
            z_eval = torch.cat([seen(part) for part in parts])
        online: nn.Module = seen
        target = None
        if isinstance(learner, SiameseLearner) and learner.target.follows:
            online, target = learner.online, learner.target
        reading = self.monitor.step(
            *nodes.z[:2], *nodes.p[:2], loss=nodes.loss, z_eval=z_eval, online=online, target=target,
            views=batch.views, lr=lr, at=self.state.step,
        )  # fmt: skip
        assert reading is not None
        return reading

    def judge(self) -> None:
        """Log a warning if the readings show a failure, or stop if the settings ask for it.

        Raises:
            Collapsed: if the settings ask to stop or to rescue the run.
        """
        found, policy = self.monitor.verdict(), self.settings.on_collapse
        if found.verdict == "healthy":
            if policy == "rescue" and self.fabric.is_global_zero and self.folder is not None:
                with whole_file(self.folder.healthy) as copy:
                    shutil.copyfile(self.folder.checkpoint, copy)
            return
        stops = policy == "stop" and found.verdict in COLLAPSES
        if stops or (policy == "rescue" and self.rescuable(found)):
            raise Collapsed(found, self.state.step)
        log.warning("%s", found.advice())

    def _write_step_row(self, nodes: Nodes, reading: Reading, lr: float) -> None:
        self._check_finite()
        if self.metrics is None:
            return
        z = reading.nodes["z"]
        row = {
            "kind": "step",
            "step": self.state.step,
            "epoch": self.epoch,
            "loss": float(nodes.loss),
            "std": z.get("std", math.nan),
            "effective_rank": z.get("effective_rank", math.nan),
            "lr": lr,
            "images_per_second": self.progress.measure_rate(),
            "reading": {"nodes": reading.nodes, "scalars": reading.scalars},
        }
        self.metrics.write(row)
        self.progress.show(row)

    def _write_epoch_row(self, loss: float | None) -> None:
        epoch = int(self.epoch) if self.epoch.is_integer() else round(self.epoch, 2)
        row: dict[str, Any] = {"kind": "epoch", "step": self.state.step, "epoch": epoch, "loss": loss}
        if self._is_evaluated():
            before = "the starting weights" if self.settings.has_start else "the untrained encoder"
            title = "Evaluating" if epoch else f"Evaluating {before}"
            with phase(title, kept=epoch == 0), self.evaluating.done():
                row |= self._evaluate(epoch)
            trim_heap()
        if self.metrics is None:
            return
        self.metrics.write(row)
        if self.settings.has_start and self.state.step > 0:
            self._compare_with_start(epoch)
        self.progress.show({**row, **row.get("z", {})})
        if self._is_evaluated() or self.reading.wait is None:  # else the next reading times this epoch too
            self.progress.skip_time()

    def _evaluate(self, epoch: float) -> dict[str, Any]:
        row = self.evaluate()
        if (quality := row.get("quality")) is None:
            return row
        row = {**row, "quality": float(quality.mean())}
        if epoch == 0:
            self.state.before = {name: row[name] for name in COMPARED if name in row}
            return row
        if warm := epoch > self.settings.schedule.warmup_epochs:  # it may fall at first
            self.state.plateau.see(quality)
        self.monitor.readings[-1].scalars.update(changes_since(self.state.before, row, self.state.step, warm))
        return row

    def _compare_with_start(self, epoch: float) -> None:
        """Show the start's figures beside this epoch's, and save its weights if it is the best so far."""
        assert self.folder is not None
        run = Run(self.folder.path)
        self.progress.compare_with(run.epochs[0])
        best = run.best_epoch
        if best is not None and best["epoch"] == epoch and self.state.step < self.total:
            save_start(self.state.bare_learner, self.folder.best)

    def _check_finite(self) -> None:
        own = torch.tensor(self.state.bad_step(), device=self.fabric.device)
        bad = [int(step) for step in self._all(own) if step >= 0]
        if bad:
            raise Diverged(min(bad), self.saved_step)

    def _check_weights(self) -> None:
        """Raise `Diverged` if a weight is not finite: even a finite loss can have an infinite gradient."""
        norms = torch._foreach_norm([w.detach() for w in self.state.bare_learner.parameters()])
        if not torch.isfinite(torch.stack(norms)).all():
            raise Diverged(self.state.step, self.saved_step)

    def _anybody(self, wish: object) -> bool:
        """Return whether ``wish`` is true on any rank. All ranks must save or stop at the same step."""
        if self.fabric.world_size == 1:
            return bool(wish)
        return bool(self._all(torch.tensor(bool(wish), device=self.fabric.device)).any())

    def _all(self, value: Tensor) -> Tensor:
        """Gather a scalar from all ranks, (world,)."""
        return all_gather_with_grad(value.reshape(1))
