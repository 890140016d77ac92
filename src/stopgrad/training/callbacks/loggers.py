"""Send the settings and the rows of a run to Lightning's loggers. By default there are none."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from stopgrad.errors import UsageError
from stopgrad.training.metrics_log import scalars_of
from stopgrad.training.trainer import Callback, Interrupted, Trainer


class Loggers(Callback):
    """Calls the loggers in the first process.

    Raises:
        UsageError: if one is no logger.
    """

    def __init__(self, loggers: Sequence[Any]) -> None:
        for logger in loggers:
            if not all(
                hasattr(logger, name) for name in ("log_hyperparams", "log_metrics", "save", "finalize")
            ):
                raise UsageError(f"logger: must be one of Lightning's loggers, got {type(logger).__name__}")
        self._loggers, self._begun, self._step = loggers, list[Any](), 0

    def on_row(self, trainer: Trainer, row: dict[str, Any]) -> None:
        if not self._begun:  # MLflow refuses other settings later, as after a rescue
            self._begun = list(self._loggers)
            for logger in self._begun:
                with suppress(NotImplementedError):  # Fabric's CSVLogger has no place for them
                    logger.log_hyperparams(trainer.settings.model_dump(mode="json", exclude_none=True))
        self._step = row["step"]
        self.send(row["kind"], row)

    def send(self, kind: str, figures: Mapping[str, Any]) -> None:
        """Log the numbers among some figures, under names such as ``epoch/knn``."""
        for logger in self._begun:
            logger.log_metrics({f"{kind}/{name}": float(x) for name, x in scalars_of(figures)}, self._step)
            if kind != "step":
                logger.save()

    @contextmanager
    def opened(self) -> Iterator[None]:
        """While open, the run goes on. Then the loggers are told how it has ended, in Lightning's words."""
        status = "failed"
        try:
            yield
            status = "success"
        except Interrupted:
            status = "finished"
            raise
        finally:
            for logger in self._begun:
                logger.finalize(status)
