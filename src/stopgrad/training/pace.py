"""Measure how fast this machine trains."""

import time

from stopgrad.config.auto import work_in
from stopgrad.config.machine import speed
from stopgrad.evaluation.measures import materialise, same_in_both_modes
from stopgrad.training.fabric import Fabric
from stopgrad.training.plan import Pace
from stopgrad.training.session import Session
from stopgrad.training.setup import build_trainer
from stopgrad.training.teacher import Teaching


def work_of(fabric: Fabric, seconds: float | None) -> float:
    """Return the level of `RunSettings.work` that all processes do together in a time. All must call it."""
    return fabric.broadcast(work_in(seconds, fabric.world_size * speed(fabric.device)))


def measure_pace(session: Session) -> tuple[Pace, int]:
    """Measure the speed of this machine with some real steps; also count the encoder's weights."""
    weights = sum(w.numel() for w in session.learner.encoder.parameters())
    step = build_trainer(session, None, None, only_speed=True).pace()
    began, part = time.perf_counter(), session.dataset.val
    session.embedder.embed_evaluating(session.evaluated(), part)
    embedded = time.perf_counter()
    times = [embedded - began, 0.0]
    if (teaching := Teaching.of(session.learner)) is not None:
        teaching.features(session.embedder, part)
        times[1] = time.perf_counter() - embedded
    image, teacher = (seconds / len(part) for seconds in times)
    two = materialise(part, 2, session.settings.view_size)
    modes = 1 if same_in_both_modes(session.evaluated(), session.embedder, two) else 2
    return Pace(*session.fabric.broadcast((step, image, teacher, modes))), weights
