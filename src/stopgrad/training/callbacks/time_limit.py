"""Change the length of a training, so that it ends in time if the machine becomes slower or faster."""

import math
import time
from dataclasses import dataclass
from typing import Any

from stopgrad.methods.method import Nodes
from stopgrad.training.plan import TimeLimit
from stopgrad.training.recorded import WARM_UP
from stopgrad.training.trainer import Callback, Trainer

EVERY = 20
"""Steps between two looks at the clock within an epoch."""
SETTLING = 3.0
"""Seconds for which a GPU trains before its speed counts."""
WHY = "to keep to the time limit"


@dataclass
class KeepTime(Callback):
    """Keeps to a time limit.

    Attributes:
        longest: the steps that a resumed run had. None are added beyond them.
        began: when the timing began, and the number of steps that were finished then.
    """

    limit: TimeLimit
    longest: int | None = None
    began: tuple[float, int] = (0.0, 0)
    _first: int = 0
    _stepped: float = 0.0

    def on_train_start(self, trainer: Trainer) -> None:
        self.began, self._first = (time.monotonic(), trainer.global_step), trainer.global_step

    def on_evaluation(self, trainer: Trainer, row: dict[str, Any]) -> None:
        if trainer.global_step == 0:  # the steps begin only now
            self.on_train_start(trainer)

    def on_step_end(self, trainer: Trainer, nodes: Nodes) -> None:
        """Adapt the length, if this epoch is the last one or there is no time for another."""
        step, self._stepped = trainer.global_step, time.monotonic()
        if step == self._first + WARM_UP + 1 and trainer.fabric.device.type == "cuda":
            self.began = self._stepped, step  # compiling and recording are over
        if trainer.epoch_ended or step % EVERY or trainer.state.plateau.ending:
            return
        last = self.last_step(trainer)
        if min(last, trainer.total) <= math.ceil(trainer.epoch) * len(trainer.batches):
            trainer.end_at(last, WHY)

    def on_epoch_end(self, trainer: Trainer) -> None:
        if self.longest is not None:  # an evaluation may follow a resume at once, and is not the steps' time
            self.began = self.began[0] + time.monotonic() - self._stepped, self.began[1]
        if trainer.global_step < trainer.total and not trainer.state.plateau.ending:
            trainer.end_at(self.last_step(trainer), WHY)

    def last_step(self, trainer: Trainer) -> int:
        """Return the length of the run in steps that fits the limit. It is the same in all processes."""
        now, step, fabric = time.monotonic(), trainer.global_step, trainer.fabric
        timed, left = step - self.began[1], trainer.total - step
        if not timed or (
            self.longest is not None and timed < EVERY
        ):  # the first steps after a resume are slow
            return trainer.total
        if fabric.device.type == "cuda":  # its first epochs are too short to show its speed
            is_early = now - self.began[0] < SETTLING < self.limit.latest - now and left > 2 * timed
            if fabric.broadcast(is_early):
                return trainer.total
        fitting = self.limit.steps(now, left, (now - self.began[0]) / timed)
        if self.longest is not None:
            fitting = min(fitting, self.longest - step)
        # even if there is no time left, the learning rate needs some steps to fall, unless it is low already
        decays = trainer.settings.schedule.name != "constant"
        falling = 10 + decays * round(trainer.rate_factor * (step // 10))
        return step + fabric.broadcast(max(fitting, min(left, falling)))
