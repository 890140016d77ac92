"""Notice a failure during a training, and stop it or carry out a rescue (see `stopgrad.training.rescue`)."""

import logging
import shutil

from stopgrad._utils.files import whole_file
from stopgrad.config.schema import apply_changes
from stopgrad.diagnostics.diagnosis import COLLAPSES, Diagnosis
from stopgrad.stored.checkpoint import Checkpoint, load_checkpoint
from stopgrad.stored.run import RunFolder
from stopgrad.training.rescue import (
    MOST,
    Rescue,
    first_fix,
    read_rescues,
    transplant,
    write_rescues,
)
from stopgrad.training.session import Session
from stopgrad.training.trainer import Callback, Trainer

log = logging.getLogger(__name__)


class Collapsed(RuntimeError):
    """The readings show a failure, and the settings ask to stop or to rescue the run. It has been saved."""

    def __init__(self, diagnosis: Diagnosis, step: int):
        super().__init__(f"stopped after step {step}: {diagnosis.advice()}")
        self.diagnosis = diagnosis


def can_rescue(session: Session, folder: RunFolder, found: Diagnosis) -> bool:
    """Whether the run is to be rescued from this failure. All processes must call it together."""
    if session.settings.on_collapse != "rescue":
        return False
    done: int = session.fabric.broadcast(len(read_rescues(folder)[0]))
    return done < MOST and first_fix(found, session.settings) is not None


class Judge(Callback):
    """Judges the readings after each saved epoch, and does what `RunSettings.on_collapse` asks for."""

    def __init__(self, session: Session, folder: RunFolder) -> None:
        self._session, self._folder = session, folder

    def on_epoch_end(self, trainer: Trainer) -> None:
        trainer.must_save |= trainer.settings.on_collapse != "warn"

    def on_checkpoint(self, trainer: Trainer) -> None:
        """Log a warning if the readings show a failure, or raise `Collapsed`."""
        found, policy = trainer.monitor.verdict(), trainer.settings.on_collapse
        if found.verdict == "healthy":
            if policy == "rescue" and trainer.fabric.is_global_zero:
                with whole_file(self._folder.healthy) as copy:
                    shutil.copyfile(self._folder.checkpoint, copy)
            return
        if (policy == "stop" and found.verdict in COLLAPSES) or can_rescue(
            self._session, self._folder, found
        ):
            raise Collapsed(found, trainer.global_step)
        log.warning("%s", found.advice())


def rescued(
    session: Session, folder: RunFolder, found: Diagnosis, step: int
) -> tuple[Session, Checkpoint | None]:
    """Go back to the last healthy checkpoint and apply the first remedy.

    With new views it starts again, because the quality before training was measured on the old ones.

    The failed checkpoint is deleted first. If the process is then killed, the run has to start again, but
    it never mixes old weights with new settings.

    Returns:
        The new objects of the run, and the healthy checkpoint, or None to start again.
    """
    fix = first_fix(found, session.settings)
    assert fix is not None
    checkpoint = None if "views" in fix[1] else _last_healthy(folder, found)
    failed, settings = session.settings, apply_changes(session.settings, fix[1])
    session = Session.open(settings, session.fabric, session.start, session.seen_labels, session.module)
    if checkpoint is not None:
        checkpoint = transplant(checkpoint, session.learner)
    if session.fabric.is_global_zero:
        folder.checkpoint.unlink(missing_ok=True)
        if checkpoint is None:
            folder.healthy.unlink(missing_ok=True)  # it belongs to the training that is given up
        back_to = 0 if checkpoint is None else int(checkpoint["step"])
        rescue = Rescue(found.verdict, step, found.first_bad_step, back_to, fix[0].change, fix[1])
        before, first = read_rescues(folder)
        write_rescues(folder, [*before, rescue], first or failed.model_dump(mode="json"))
        log.warning("rescue: training continues from step %d with this change: %s", back_to, rescue.fix)
    session.fabric.barrier()
    return session, checkpoint


def _last_healthy(folder: RunFolder, found: Diagnosis) -> Checkpoint | None:
    """Return the last checkpoint from before the failure began, or None if there is none."""
    if not folder.healthy.is_file():
        return None
    content = load_checkpoint(folder.healthy)
    since = found.first_bad_step
    return content if since is None or content["step"] < since else None
