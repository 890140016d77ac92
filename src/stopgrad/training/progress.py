"""The line for the training in the progress display, with the training speed."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from stopgrad._utils.progress import Phase, phase


class Progress:
    """Progress of the training: finished steps, loss, std, effective rank, kNN, quality, images per second.

    Args:
        steps: number of steps in the whole run.
        done: number of steps finished before the run was resumed.
    """

    def __init__(self, steps: int, done: int = 0):
        self._steps, self._done = steps, done
        self._phase: Phase | None = None
        self._images, self._since = 0, time.perf_counter()
        self._known: dict[str, Any] = {}
        self._start: Mapping[str, Any] = {}

    @contextmanager
    def shown(self) -> Iterator[None]:
        """While open, the display has a line for the training."""
        with phase("Training", self._steps, self._done) as self._phase:
            yield

    def end_at(self, steps: int) -> None:
        """Change the number of steps in the whole run."""
        self._steps = steps
        if self._phase is not None:
            self._phase.total = steps

    def advance(self, images: int) -> None:
        """Count one more step with this number of images."""
        self._images += images
        if self._phase is not None:
            self._phase.advance()

    def compare_with(self, row: Mapping[str, Any]) -> None:
        """Show the kNN accuracy and the quality of this row, the starting weights', beside all later ones."""
        self._start = {name: row[name] for name in ("knn", "quality") if row.get(name) is not None}

    def show(self, row: Mapping[str, Any]) -> None:
        """Show the figures of a row of the log. Figures that are not in the row stay unchanged."""
        self._known |= {name: row[name] for name in FIGURES if row.get(name) is not None}
        if self._phase is not None:
            self._phase.show("  ".join(self._text(name) for name in FIGURES if name in self._known))

    def _text(self, name: str) -> str:
        words, form = FIGURES[name]
        start = f" (start {self._start[name]:{form}})" if name in self._start else ""
        return words.format(f"{self._known[name]:{form}}") + start

    def measure_rate(self) -> float:
        """Images per second since the last call."""
        now = time.perf_counter()
        rate = self._images / max(now - self._since, 1e-9)
        self._images, self._since = 0, now
        return rate

    def skip_time(self) -> None:
        """Leave the time since the last call out of the speed: it was used for evaluation or compiling."""
        self._images, self._since = 0, time.perf_counter()


FIGURES = {
    "loss": ("loss {}", ".3f"),
    "std": ("std {}", ".2f"),
    "effective_rank": ("rank {}", ".1f"),
    "knn": ("kNN {}", ".3f"),
    "quality": ("quality {}", ".1f"),
    "images_per_second": ("{} images/s", ",.0f"),
}
"""The words of each figure, and the format of its number."""
