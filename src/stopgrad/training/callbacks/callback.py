"""The base class of all callbacks."""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from stopgrad.methods.method import Nodes
    from stopgrad.training.trainer import Trainer


class Callback:
    """Code that runs during a training. Write the methods that you need; all others do nothing.

    Each gets the ``trainer``, which has:

    - ``learner``: the networks, ``encoder``, ``projector``, ``predictor`` and ``target``.
    - ``global_step`` and ``epoch``: how many are finished. ``settings``: those of the run.
    - ``log(name=number)``: adds figures to the next row of ``metrics.jsonl``, and so to the loggers.
    - ``should_stop``: set it to end the training. The run is then evaluated and exported as usual.

    Your methods find the networks in evaluation mode, and what they draw from the global random generators
    does not change the training. Of several processes, each calls them.

    Examples:
        >>> class Length(Callback):
        ...     def on_step_end(self, trainer, nodes):
        ...         trainer.log(length=nodes.z[0].norm(dim=1).mean())
    """

    def on_train_start(self, trainer: "Trainer") -> None:
        """Run before the first step, also that after a resume or a rescue."""

    def on_step_end(self, trainer: "Trainer", nodes: "Nodes") -> None:
        """Run after each step. ``nodes`` has its ``loss``, and ``h``, ``z``, ``p`` and ``t`` of each view."""

    def on_evaluation(self, trainer: "Trainer", row: dict[str, Any]) -> None:
        """Run after each evaluation, also the one before the first step. ``row`` has its measures."""

    def on_epoch_end(self, trainer: "Trainer") -> None:
        """Run after each epoch and any evaluation of it, before its row and its checkpoint are written."""

    def on_row(self, trainer: "Trainer", row: dict[str, Any]) -> None:
        """Run after a row has been written to ``metrics.jsonl``, in the first process only."""

    def on_checkpoint(self, trainer: "Trainer") -> None:
        """Run after the checkpoint of an epoch has been written."""

    def on_train_end(self, trainer: "Trainer") -> None:
        """Run after the last step, before the final evaluation. A training that fails does not get here."""

    def state_dict(self) -> dict[str, Any]:
        """Return what a resumed run needs: numbers, texts and tensors, also in lists and dictionaries."""
        return {}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Take the `state_dict` of the checkpoint from which a run resumes."""
