"""Measure the seconds that a training step takes, with real steps. Weights change, but no file is written."""

import statistics
import time
from itertools import count, pairwise

from stopgrad.methods.precision import threads_of_an_operation
from stopgrad.training.recorded import WARM_UP
from stopgrad.training.trainer import Trainer

TRIED, FEW_TRIED = 16, 3
"""Maximum number of steps, and the number after which `TRIED_SECONDS` applies."""
TRIED_SECONDS, SLOW_SECONDS = 1.5, 12.0
"""Time limits of the measurement in seconds: after `FEW_TRIED` steps, and before."""


def step_time(trainer: Trainer) -> float:
    """Return the seconds of a step. All processes must call it together."""
    trainer.state.learner.train()
    if trainer.fabric.device.type == "cuda":
        return _on_gpu(trainer)
    ended: list[float] = []
    with threads_of_an_operation(trainer.settings.threads):
        for batch in (batch for epoch in count() for batch in trainer.batches.epoch(epoch)):
            nodes, lr = trainer.take_step(batch)
            if not ended:  # one-time work, before the timing starts
                trainer.read(nodes, batch, lr)
            float(nodes.loss)  # waits for an accelerator
            ended.append(time.perf_counter())
            passed = ended[-1] - ended[0]
            enough = passed > (TRIED_SECONDS if len(ended) > FEW_TRIED else SLOW_SECONDS)
            if trainer.anybody(len(ended) > TRIED or (len(ended) > 2 and enough)):
                break
    trainer.batches.close()
    return statistics.median(after - before for before, after in pairwise(ended))


def _on_gpu(trainer: Trainer) -> float:
    """Repeat one batch, and wait only at the end: a training makes its views for many steps at once."""
    batch = next(trainer.batches.epoch(0))
    trainer.batches.close()
    with trainer.step.replaying():
        for steps in (WARM_UP + 1, TRIED):
            began = time.perf_counter()
            for _ in range(steps):
                nodes, lr = trainer.take_step(batch)
            float(nodes.loss)  # waits
        each = (time.perf_counter() - began) / TRIED
        trainer.read(nodes, batch, lr)  # it loads libraries, which would slow the first epoch
    return each
