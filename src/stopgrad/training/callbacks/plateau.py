"""End a training early, see `stopgrad.training.plateau`."""

from typing import Any

from stopgrad.training.trainer import Callback, Trainer


class StopWhenFlat(Callback):
    """Begins the end of the run once the quality has stopped rising."""

    def on_evaluation(self, trainer: Trainer, row: dict[str, Any]) -> None:
        if trainer.quality is not None and trainer.epoch > trainer.settings.schedule.warmup_epochs:
            trainer.state.plateau.see(trainer.quality)  # it may fall during the warm-up

    def on_epoch_end(self, trainer: Trainer) -> None:
        plateau = trainer.state.plateau
        if (
            trainer.global_step == trainer.total
            or plateau.ending
            or not trainer.fabric.broadcast(plateau.is_flat)
        ):
            return
        epochs = plateau.end(round(trainer.epoch), decays=trainer.settings.schedule.name != "constant")
        trainer.end_at(min(trainer.total, epochs * len(trainer.batches)), "the quality has stopped rising")
