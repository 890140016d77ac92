"""What the page's button "Improve the encoder" does for a folder."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from stopgrad import jobs
from stopgrad.labels.objects.arrays import LabelsLike
from stopgrad.report.finetuned import headline

MINUTES = 8
"""The time limit of the fine-tuning."""
FEWEST_IMAGES = 2000
"""Size of a folder from which an adapted encoder teaches a small network."""
REFITTED = "The encoder's last layer was solved again with your labels."


class Improvement(NamedTuple):
    """Which commands may run. `finetune` comes first, while labels can still be set aside to test it.

    `refit` runs unless a network is delivered.
    """

    refits: bool
    finetunes: bool

    @classmethod
    def of(cls, is_adapted: bool, images: int, has_objects: bool) -> "Improvement | None":
        """Return the steps for a run's own folder, if any. Python objects cannot pass to a training."""
        finetunes = not has_objects and (images >= FEWEST_IMAGES or not is_adapted)
        return cls(is_adapted, finetunes) if is_adapted or finetunes else None

    @property
    def says(self) -> str:
        """The time and the steps, which the page shows before it starts."""
        if not self.finetunes:
            return "Usually less than a minute: the encoder's last layer is solved again with your labels."
        if not self.refits:
            return f"About {MINUTES} minutes: the network is trained further with your labels."
        return (
            f"About {MINUTES} minutes: a small, fast network learns your classes. If it does not match the "
            "present encoder, that one's last layer is solved again with your labels instead."
        )


def finetuned(
    run: Path, labels: LabelsLike, out: Path, data: Mapping[str, Any], device: Any
) -> tuple[bool, str]:
    """Run `finetune`. Return whether it has delivered the network, and its result in words."""
    summary = jobs.finetune(run, labels, out, data, time=60 * MINUTES, device=device, quiet=True)
    return summary["finetuned"]["delivered"] == "network", headline(summary["finetuned"])
